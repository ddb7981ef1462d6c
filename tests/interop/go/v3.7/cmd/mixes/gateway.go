package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

var posted = keyspace{"/posted/", 10 * kib}

// gateway is JSON clients on HTTP/1.1. Each lists, puts, reads its put back and leaves its connection open. They do not retry.
type gateway struct {
	clients, keys int
	pace          pace
}

func (j gateway) label() string {
	return fmt.Sprintf("json(%dx%dKB%s)", j.clients, j.keys*listed.size/1000, j.pace.suffix())
}

func (j gateway) details() string {
	return fmt.Sprintf("%d HTTP/1.1 connections each list %d keys, put %d KiB, get it and stay open; reading: %s",
		j.clients, j.keys, posted.size/kib, j.pace)
}

func (j gateway) schedule(g *group) {
	for n := range j.clients {
		dial := g.dialer(j.pace, (j.keys*listed.size+posted.size)*3/2)
		transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }}
		g.closers = append(g.closers, transport.CloseIdleConnections)
		client := jsonClient{http.Client{Transport: transport}, "http://" + g.server.address}
		g.addReader(j.pace, func(ctx context.Context) error {
			kvs, err := client.post(ctx, "/v3/kv/range", fields{"key": []byte(listed.key(0)), "range_end": []byte(listed.key(j.keys))})
			if err == nil {
				err = listed.checkList(kvs, j.keys)
			}
			if err != nil {
				return wrap("list", err)
			}
			key := []byte(posted.key(n))
			if _, err := client.post(ctx, "/v3/kv/put", fields{"key": key, "value": posted.value(n)}); err != nil {
				return wrap("put", err)
			}
			if kvs, err = client.post(ctx, "/v3/kv/range", fields{"key": key}); err != nil {
				return wrap("get", err)
			}
			if len(kvs) != 1 {
				return fmt.Errorf("get: got %d keys instead of 1", len(kvs))
			}
			return wrap("get", posted.checkKV(kvs[0], n))
		})
	}
}

type fields map[string][]byte

type jsonClient struct {
	http http.Client
	url  string
}

// post returns the keys and values of the response, if it has any.
func (c jsonClient) post(ctx context.Context, path string, message fields) ([]*mvccpb.KeyValue, error) {
	body, err := json.Marshal(message)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("HTTP %d: %s", response.StatusCode, bytes.TrimSpace(body))
	}
	var decoded struct{ Kvs []struct{ Key, Value []byte } }
	if err := json.Unmarshal(body, &decoded); err != nil {
		return nil, err
	}
	var kvs []*mvccpb.KeyValue
	for _, kv := range decoded.Kvs {
		kvs = append(kvs, &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value})
	}
	return kvs, nil
}
