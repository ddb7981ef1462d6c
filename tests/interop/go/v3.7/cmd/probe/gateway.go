package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"sort"
	"strings"
)

// gatewayRequest is one request to the JSON gateway.
type gatewayRequest struct {
	path string
	body string
	// Lines of header, "Name: value".
	headers []string
	method  string
	// The text of an error says where a parser stopped, which is no promise.
	anyText bool
}

// gatewayPaths are all that etcd serves below /v3/.
var gatewayPaths = strings.Fields(`
	kv/range kv/put kv/deleterange kv/txn kv/compaction kv/lease/revoke kv/lease/timetolive kv/lease/leases watch
	lease/grant lease/revoke lease/keepalive lease/timetolive lease/leases
	cluster/member/add cluster/member/remove cluster/member/update cluster/member/list cluster/member/promote
	maintenance/alarm maintenance/status maintenance/defragment maintenance/hash maintenance/hashkv
	maintenance/snapshot maintenance/transfer-leadership maintenance/downgrade
	auth/enable auth/disable auth/status auth/authenticate
	auth/user/add auth/user/get auth/user/list auth/user/delete auth/user/changepw auth/user/grant auth/user/revoke
	auth/role/add auth/role/get auth/role/list auth/role/delete auth/role/grant auth/role/revoke
	lock/lock lock/unlock election/campaign election/proclaim election/leader election/observe election/resign
	nothing kv kv/range/ kv/rangestream kv/compact maintenance/moveleader`)

// gateway expects a new server and asks its JSON gateway for everything it has, by requests, streams and websockets.
func gateway(args arguments) error {
	for _, path := range gatewayPaths {
		if err := ask(args, gatewayRequest{method: "GET", path: "/v3/" + path}); err != nil {
			return err
		}
	}
	for _, request := range gatewayCalls {
		if err := ask(args, request); err != nil {
			return err
		}
	}
	if err := gatewayStreams(args); err != nil {
		return err
	}
	return websockets(args)
}

// betweenChanges is a request that goes through Raft and changes nothing. etcd 3.5 responds to a membership change
// before its Raft node knows that it is applied, and drops another one that arrives in that moment.
var betweenChanges = gatewayRequest{path: "/v3/maintenance/alarm"}

var gatewayCalls = []gatewayRequest{
	// The examples of etcd's own documentation.
	{path: "/v3/kv/put", body: `{"key": "Zm9v", "value": "YmFy"}`},
	{path: "/v3/kv/range", body: `{"key": "Zm9v"}`},
	{path: "/v3/kv/range", body: `{"key": "Zm9v", "range_end": "Zm9w"}`},
	{path: "/v3/kv/txn", body: `{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"2"}],
		"success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}}]}`},
	{path: "/v3/kv/txn", body: `{"compare":[{"version":"4","result":"EQUAL","target":"VERSION","key":"Zm9v"}],
		"success":[{"requestRange":{"key":"Zm9v"}}]}`},
	{path: "/v3beta/kv/range", body: `{"key": "Zm9v"}`},
	{path: "/v3alpha/kv/range", body: `{"key": "Zm9v"}`},
	// Spellings. Writes must work on etcd 3.5 too; json_gateway.rs has the other forms of base64.
	{path: "/v3/kv/range", body: ``},
	{path: "/v3/kv/range", body: ` `},
	{path: "/v3/kv/range", body: `{}`},
	{path: "/v3/kv/put", body: `{"key":"Zm9v","value":"+/8=","prev_kv":true}`},
	{path: "/v3/kv/put", body: `{"key":"Zm9v","value":"\u0041A==","prevKv":true}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","limit":1,"revision":"2"}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","limit":1.0,"revision":2e0}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","limit":"1.0","revision":"20e-1"}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","limit":null,"sort_order":"DESCEND","sort_target":2}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","sort_order":"nothing","sort_target":null}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","sort_order":77}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","unknown":[1,{"a":null}],"keys_only":true}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"} {"key":"YmFy"}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"} x`},
	{path: "/v3/kv/range", body: `{"key":"AA","range_end":"AA","count_only":true}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Content-Type: text/plain"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Metadata-Token: wrong", "Token: wrong"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Metadata-Hasleader: true"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Timeout: 5S"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Timeout: 123456789012u"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Timeout: 5"}, anyText: true},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Timeout: 5x"}, anyText: true},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"Grpc-Timeout: 0S"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, method: "PUT"},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{
		"Content-Type: application/x-www-form-urlencoded", "X-HTTP-Method-Override: GET"}},
	{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, headers: []string{"X-HTTP-Method-Override: GET"}},
	// What is no request. The forms that only etcd 3.5 accepts are in json_gateway.rs.
	{path: "/v3/kv/range", body: `{"key":"Zm9v"`, anyText: true},
	{path: "/v3/kv/range", body: `{"key":Zm9v}`, anyText: true},
	{path: "/v3/kv/range", body: `{"key":"Zm9v!"}`, anyText: true},
	{path: "/v3/kv/range", body: `{"key":7}`, anyText: true},
	{path: "/v3/kv/range", body: `{"key":["Zm9v"]}`, anyText: true},
	{path: "/v3/kv/range", body: `{"limit":1.5}`, anyText: true},
	{path: "/v3/kv/range", body: `{"limit":"one"}`, anyText: true},
	{path: "/v3/kv/range", body: `{"limit":9223372036854775808}`, anyText: true},
	{path: "/v3/kv/range", body: `{"serializable":"true"}`, anyText: true},
	{path: "/v3/kv/range", body: `{"sort_order":true}`, anyText: true},
	{path: "/v3/kv/range", body: `[]`, anyText: true},
	{path: "/v3/kv/range", body: `7`, anyText: true},
	{path: "/v3/kv/txn", body: `{"success":{}}`, anyText: true},
	// Errors of the server.
	{path: "/v3/kv/put", body: `{}`},
	{path: "/v3/kv/range", body: `{"key":"Zm9v","revision":1000}`},
	{path: "/v3/kv/put", body: `{"key":"Zm9v","lease":77}`},
	{path: "/v3/kv/put", body: `{"key":"Zm9v","value":"` + strings.Repeat("AAAA", 1<<19) + `"}`},
	{path: "/v3/kv/put", body: `{"key":"Zm9v","value":"` + strings.Repeat("AAAA", 1<<20) + `"}`},
	{path: "/v3/kv/txn", body: `{"success":[{}]}`},
	{path: "/v3/maintenance/transfer-leadership", body: `{"targetID":"99"}`},
	{path: "/v3/cluster/member/remove", body: `{"ID":"99"}`},
	{path: "/v3/cluster/member/promote", body: `{"ID":99}`},
	betweenChanges,
	{path: "/v3/cluster/member/update", body: `{"ID":99,"peerURLs":["http://127.0.0.1:1"]}`},
	// The other answers.
	{path: "/v3/kv/txn", body: `{"success":[{"request_txn":{"success":[{"request_range":{"key":"Zm9v"}}]}},
		{"request_delete_range":{"key":"YmFy"}},{"request_put":{"key":"YmFy"}}]}`},
	{path: "/v3/kv/deleterange", body: `{"key":"YmFy","prev_kv":true}`},
	{path: "/v3/kv/compaction", body: `{"revision":3,"physical":true}`},
	{path: "/v3/kv/compaction", body: `{"revision":3}`},
	{path: "/v3/lease/grant", body: `{"TTL":100,"ID":"7587848"}`},
	{path: "/v3/lease/grant", body: `{"TTL":100,"ID":"7587848"}`},
	{path: "/v3/kv/put", body: `{"key":"bGVhc2Vk","lease":"7587848"}`},
	{path: "/v3/lease/timetolive", body: `{"ID":7587848,"keys":true}`},
	{path: "/v3/kv/lease/timetolive", body: `{"ID":7587849}`},
	{path: "/v3/lease/leases"},
	{path: "/v3/kv/lease/leases", body: `{}`},
	{path: "/v3/lease/keepalive", body: `{"ID":7587848}`},
	{path: "/v3/lease/keepalive", body: `{"ID":7587848}{"ID":"1"} {"ID":7587848}`},
	{path: "/v3/lease/keepalive"},
	{path: "/v3/lease/revoke", body: `{"ID":7587848}`},
	{path: "/v3/kv/lease/revoke", body: `{"ID":7587848}`},
	{path: "/v3/cluster/member/list", body: `{"linearizable":true}`},
	{path: "/v3/cluster/member/add", body: `{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}`},
	betweenChanges,
	// An ID is a hash of the URLs and the second, so with equal URLs the error would depend on the clock.
	{path: "/v3/cluster/member/add", body: `{"peerURLs":["http://127.0.0.1:1","http://127.0.0.1:2"]}`},
	{path: "/v3/maintenance/alarm", body: `{"action":"ACTIVATE","memberID":"5","alarm":"CORRUPT"}`},
	{path: "/v3/maintenance/alarm"},
	{path: "/v3/maintenance/alarm", body: `{"action":2,"memberID":5,"alarm":2}`},
	{path: "/v3/maintenance/status"},
	{path: "/v3/maintenance/defragment"},
	{path: "/v3/maintenance/hash"},
	{path: "/v3/maintenance/hashkv"},
	{path: "/v3/maintenance/downgrade", body: `{"action":"VALIDATE","version":"3.6"}`},
	{path: "/v3/maintenance/downgrade", body: `{"action":"CANCEL"}`},
	{path: "/v3/lock/lock", body: `{"name":"bG9jaw=="}`},
	// The grant and the put must finish before the deadline, or the later revisions differ.
	{path: "/v3/lock/lock", body: `{"name":"bG9jaw=="}`, headers: []string{"Grpc-Timeout: 3000m"}},
	{path: "/v3/lock/lock", body: `{"name":"bG9jaw==","lease":"9"}`},
	{path: "/v3/lock/unlock", body: `{"key":"bG9jaw=="}`},
	{path: "/v3/election/leader", body: `{"name":"ZWxlY3Rpb24="}`},
	{path: "/v3/election/campaign", body: `{"name":"ZWxlY3Rpb24=","value":"bWU="}`},
	{path: "/v3/election/leader", body: `{"name":"ZWxlY3Rpb24="}`},
	{path: "/v3/election/proclaim", body: `{"value":"eW91"}`},
	{path: "/v3/election/resign"},
}

// ask sends one request and prints what came back.
func ask(args arguments, request gatewayRequest) error {
	method := request.method
	if method == "" {
		method = "POST"
	}
	shown := request.body
	if len(shown) > 200 {
		shown = fmt.Sprintf("%d bytes", len(shown))
	}
	fmt.Printf("== %s %s %s %v\n", method, request.path, strings.Join(strings.Fields(shown), " "), request.headers)
	ctx, cancel := requestContext()
	defer cancel()
	response, err := send(ctx, args, request, method)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	fmt.Println(response.StatusCode)
	printHeaders(response.Header)
	for _, line := range strings.SplitAfter(string(body), "\n") {
		fmt.Print(canonical(line, request.anyText))
	}
	fmt.Println()
	return nil
}

func send(ctx context.Context, args arguments, request gatewayRequest, method string) (*http.Response, error) {
	url := "http://" + args.endpoint + request.path
	message, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(request.body))
	if err != nil {
		return nil, err
	}
	for _, header := range request.headers {
		name, value, _ := strings.Cut(header, ": ")
		message.Header.Set(name, value)
	}
	return http.DefaultClient.Do(message)
}

// canonical writes a line of JSON with its fields in order and without what two servers cannot have in common. Anything
// else stays as it is.
func canonical(line string, anyText bool) string {
	decoder := json.NewDecoder(strings.NewReader(line))
	decoder.UseNumber()
	var value any
	if decoder.Decode(&value) != nil {
		return line
	}
	rest := line[decoder.InputOffset():]
	scrubValue(value, anyText)
	text, err := json.Marshal(value)
	if err != nil {
		return line
	}
	return string(text) + rest
}

// ownValues are fields that depend on the server's ids, clock and files.
var ownValues = regexp.MustCompile(
	`^(cluster_id|member_id|raft_term|leader|raftIndex|raftTerm|raftAppliedIndex|dbSize|dbSizeInUse|hash|lease|TTL)$`)

// ownKey ends in a lease that the server has chosen.
var ownKey = regexp.MustCompile(`^(bG9jay|ZWxlY3Rpb24v)`)

func scrubValue(value any, anyText bool) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			scrubValue(element, anyText)
		}
	case map[string]any:
		if text, isText := value["error"].(string); isText && anyText && text == value["message"] {
			value["error"] = "any"
		}
		for name, field := range value {
			text, isText := field.(string)
			_, isNumber := field.(json.Number)
			switch {
			case ownValues.MatchString(name) && (isText || isNumber):
				value[name] = "own"
			case name == "ID" && len(text) > 10:
				value[name] = "own"
			case name == "message" && anyText:
				value[name] = "any"
			case name == "key" && ownKey.MatchString(text):
				value[name] = text[:6]
			case name == "peerURLs" || name == "clientURLs":
				value[name] = len(field.([]any))
			case name == "members":
				// They come in the order of their ids.
				members := field.([]any)
				sort.Slice(members, func(i, j int) bool { return nameOf(members[i]) < nameOf(members[j]) })
				scrubValue(field, anyText)
			default:
				scrubValue(field, anyText)
			}
		}
	}
}

func nameOf(member any) string {
	return fmt.Sprint(member.(map[string]any)["name"])
}

// gatewayStreams tries calls whose answers come one by one.
func gatewayStreams(args arguments) error {
	ctx, cancel := requestContext()
	defer cancel()
	watch, err := send(ctx, args, gatewayRequest{path: "/v3/watch", body: `{"create_request":{"key":"d2F0Y2hlZA==",
		"filters":["NODELETE"],"prev_kv":true}}{"create_request":{"key":"b3RoZXI=","watch_id":"7"}}`}, "POST")
	if err != nil {
		return err
	}
	defer watch.Body.Close()
	lines := bufio.NewReader(watch.Body)
	fmt.Println("== watch")
	fmt.Println(watch.StatusCode, watch.TransferEncoding)
	printHeaders(watch.Header)
	printLines(lines, 2)
	put := gatewayRequest{path: "/v3/kv/put", body: `{"key":"d2F0Y2hlZA==","value":"MQ=="}`}
	if err := ask(args, put); err != nil {
		return err
	}
	fmt.Println("== event of the watch")
	printLines(lines, 1)
	cancel()

	snapshot, cancelSnapshot := requestContext()
	defer cancelSnapshot()
	response, err := send(snapshot, args, gatewayRequest{path: "/v3/maintenance/snapshot"}, "POST")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	fmt.Println("== snapshot")
	fmt.Println(response.StatusCode, response.TransferEncoding)
	printHeaders(response.Header)
	decoder := json.NewDecoder(response.Body)
	var image bytes.Buffer
	last := map[string]json.RawMessage{}
	for {
		var line struct{ Result map[string]json.RawMessage }
		if err := decoder.Decode(&line); err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		last = line.Result
		var blob []byte
		if err := json.Unmarshal(last["blob"], &blob); err != nil {
			return err
		}
		image.Write(blob)
	}
	fmt.Println("whole pages and a digest:", image.Len() > 4096 && image.Len()%4096 == 32, len(last), string(last["version"]))

	observe, cancelObserve := requestContext()
	defer cancelObserve()
	response, err = send(observe, args, gatewayRequest{path: "/v3/election/observe", body: `{"name":"ZWxlY3Rpb24="}`}, "POST")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	fmt.Println("== observe")
	fmt.Println(response.StatusCode)
	printLines(bufio.NewReader(response.Body), 1)
	return ask(args, gatewayRequest{path: "/v3/election/observe", body: `{"name":7}`, anyText: true})
}

func printLines(lines *bufio.Reader, count int) {
	for range count {
		line, err := lines.ReadString('\n')
		if err != nil {
			fmt.Println("error:", err)
			return
		}
		fmt.Print(canonical(line, false))
	}
}
