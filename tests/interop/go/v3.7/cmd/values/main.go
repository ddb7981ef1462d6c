// Command values is the oracle for oxetcd's parsers of flag values and configuration files.
//
//	values FILE
//
// Each line of FILE names a parser and has its input in hexadecimal. Each line of the output is the result in JSON.
package main

import (
	"encoding/csv"
	"encoding/hex"
	"encoding/json"
	"errors"
	"log"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
)

func parse(parser, text string) (any, error) {
	switch parser {
	case "int":
		return strconv.ParseInt(text, 0, 64)
	case "uint":
		return strconv.ParseUint(text, 0, 64)
	case "hex":
		return strconv.ParseInt(text, 16, 64)
	case "bool":
		return strconv.ParseBool(text)
	case "duration":
		duration, err := time.ParseDuration(text)
		return []any{int64(duration), duration.String()}, err
	case "quote":
		return strconv.Quote(text), nil
	case "unquote":
		plain, err := strconv.Unquote(`"` + text + `"`)
		return hex.EncodeToString([]byte(plain)), err
	case "unescape":
		plain, err := url.PathUnescape(text)
		if err != nil {
			return nil, nil
		}
		return hex.EncodeToString([]byte(plain)), nil
	case "csv":
		fields, err := csv.NewReader(strings.NewReader(text)).Read()
		if cause := errors.Unwrap(err); cause != nil {
			err = cause
		}
		return fields, err
	case "config":
		path := os.Args[1] + ".yml"
		must(os.WriteFile(path, []byte(text), 0o600))
		defer os.Remove(path)
		c, err := embed.ConfigFromFile(path)
		if err != nil {
			return nil, err
		}
		names := append([]string{}, c.PeerTLSInfo.AllowedCNs...)
		return []any{c.Name, c.MaxWalFiles, c.QuotaBackendBytes, c.PreVote, c.CorruptCheckTime, names}, nil
	}
	return nil, errors.New("unknown parser")
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	cases, err := os.ReadFile(os.Args[1])
	must(err)
	out := json.NewEncoder(os.Stdout)
	for line := range strings.Lines(string(cases)) {
		parser, encoded, _ := strings.Cut(strings.TrimSpace(line), " ")
		input, err := hex.DecodeString(encoded)
		must(err)
		if value, err := parse(parser, string(input)); err != nil {
			must(out.Encode(map[string]any{"Err": err.Error()}))
		} else {
			must(out.Encode(map[string]any{"Ok": value}))
		}
	}
}
