// Command chains generates random certificate chains and prints each, as a line of JSON, with the verdicts of Go's
// crypto/x509 on it as a client's and as a server's.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"log"
	"math/rand"
	"os"
)

// A verdict is empty if Go accepts the chain.
type sample struct {
	Traits                       []string
	Trusted, Chain, Key, Host    string
	ClientVerdict, ServerVerdict string
}

var random *rand.Rand

func main() {
	seed := flag.Int64("seed", 1, "seed of the choices")
	count := flag.Int("count", 100, "number of chains")
	flag.Parse()
	random = rand.New(rand.NewSource(*seed))
	stranger, _ := new(pki).issue("stranger", newKey(), nil, true)
	_, unrelated := new(pki).issue("unrelated", newKey(), nil, true)
	for range *count {
		p := newPKI(stranger, unrelated)
		s := p.files()
		s.ClientVerdict = s.verdict(x509.ExtKeyUsageClientAuth, "")
		s.ServerVerdict = s.verdict(x509.ExtKeyUsageServerAuth, p.host)
		if err := json.NewEncoder(os.Stdout).Encode(s); err != nil {
			log.Fatal(err)
		}
	}
}

func (s sample) verdict(usage x509.ExtKeyUsage, host string) string {
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	// etcd takes a CA under any label.
	for block, rest := pem.Decode([]byte(s.Trusted)); block != nil; block, rest = pem.Decode(rest) {
		if root, err := x509.ParseCertificate(block.Bytes); err == nil {
			roots.AddCert(root)
		}
	}
	pair, err := tls.X509KeyPair([]byte(s.Chain), []byte(s.Key))
	if err != nil {
		return err.Error()
	}
	var leaf *x509.Certificate
	for _, der := range pair.Certificate {
		switch parsed, err := x509.ParseCertificate(der); {
		case err != nil:
			return err.Error()
		case leaf == nil:
			leaf = parsed
		default:
			intermediates.AddCert(parsed)
		}
	}
	options := x509.VerifyOptions{Roots: roots, Intermediates: intermediates, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}}
	if _, err := leaf.Verify(options); err != nil {
		return err.Error()
	}
	return ""
}

func encode(label string, blocks ...[]byte) (text string) {
	for _, block := range blocks {
		text += string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: block}))
	}
	return text
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func pick[T any](choices ...T) T { return choices[random.Intn(len(choices))] }

func oneIn(n int) bool { return random.Intn(n) == 0 }

// some returns each choice with a chance of one in n.
func some[T any](n int, choices ...T) (chosen []T) {
	for _, choice := range choices {
		if oneIn(n) {
			chosen = append(chosen, choice)
		}
	}
	return chosen
}
