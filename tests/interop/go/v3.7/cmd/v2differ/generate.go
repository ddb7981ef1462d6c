// Draws random requests, from few enough names that they collide.

package main

import (
	"fmt"
	"strings"
)

func (r *run) pick(choices ...string) string { return choices[r.Intn(len(choices))] }

// mostly returns usual, or with a chance of 1 in n one of the others.
func (r *run) mostly(usual string, n int, others ...string) string {
	if r.Intn(n) == 0 {
		return r.pick(others...)
	}
	return usual
}

func (r *run) key() (key string) {
	for range 1 + r.Intn(3) {
		key += "/" + r.mostly(r.pick("a", "ab", "b", "_h"), 20, "1", "a-", "%ff", "%C3%A9", "x%20y", "x+y", "a%2Fb", "%3C%00", "%2e")
	}
	return key
}

func (r *run) keyRequest() request {
	q := request{method: r.mostly(r.pick("GET", "GET", "PUT", "PUT", "PUT", "DELETE"), 10, "POST", "POST", "POST", "HEAD", "PATCH", "OPTIONS")}
	q.target = "/v2/keys" + r.mostly(r.key(), 25, "", "/", r.key()+"/", "/"+r.key(), "/a/../b", "/./a", "x")
	q.target = r.mostly(q.target, 3, r.lastPut)
	var query, body []string
	// add is likely for the methods that use the parameter, and rare for others.
	add := func(name, methods string, percent int, value string) {
		if !strings.Contains(methods, q.method) {
			percent = 1
		}
		if r.Intn(100) >= percent {
			return
		}
		pair := name + r.mostly("="+value, 40, "", "=", "=x", "=-1", "=%zz", "=%4", "=a;b", "=18446744073709551616", "=%2B1", "=1_0")
		if q.method[0] == 'P' && r.Intn(2) == 0 {
			body = append(body, pair)
		} else {
			query = append(query, pair)
		}
	}
	flag := func() string { return r.mostly("true", 5, "false", "1", "0", "T", "False") }
	value := func() string {
		return r.mostly(r.pick("v", "w"), 8, "", "a+b", "%22%5C%0A%08%26%7F", "%ff%e2%80", "%E2%80%A8", "/1/x", "a=b")
	}
	ttl := r.pick("5000", "6000", "100000", "4000000000")
	if r.Intn(10) == 0 {
		add("refresh", "PUT POST", 100, flag())
		add("ttl", "PUT POST", 80, ttl)
	} else {
		add("value", "PUT POST", 90, value())
	}
	add("value", "PUT", 5, value())
	add("ttl", "PUT POST", 15, ttl)
	add("dir", "PUT POST DELETE", 15, flag())
	add("prevExist", "PUT", 20, r.pick("true", "false"))
	add("prevValue", "PUT DELETE", 12, value())
	add("prevIndex", "PUT DELETE", 6, fmt.Sprint(max(0, r.index-r.Intn(4))))
	add("noValueOnSuccess", "PUT POST DELETE", 5, flag())
	add("recursive", "GET DELETE", 60, flag())
	add("sorted", "GET", 50, flag())
	add("quorum", "GET HEAD", 10, flag())
	add("wait", "GET", 35, flag())
	add("stream", "GET", 25, flag())
	add("waitIndex", "GET", 50, fmt.Sprint(max(0, r.index-[]int{r.Intn(60) - 10, r.Intn(1200), 998 + r.Intn(4)}[r.Intn(3)])))
	q.target += "?" + strings.Join(query, "&")
	q.body = strings.Join(body, "&")
	const form = "application/x-www-form-urlencoded"
	q.contentType = r.mostly(form, 40, "", "text/plain", strings.ToUpper(form)+"; charset=utf-8", "multipart/form-data; boundary=x", "a/", "/", "a b", "a/b/c")
	return q
}

func (r *run) badJSON() string {
	return r.pick("", "{", "null", "[]", "{}", "7", `"x"`, "{]", "[1,]", `{"a" 1}`, `{"a":1,}`, "{} x", "trux", `"\q"`, "-x", "[1 2]", "'")
}

func (r *run) list(choices ...string) string {
	return r.mostly(fmt.Sprintf("[%q]", r.pick(choices...)), 3, "[]", "null", "1", "[1]", fmt.Sprintf("[%q,%q]", r.pick(choices...), r.pick(choices...)))
}

// memberRequest never adds or removes a member, which would cost the quorum.
func (r *run) memberRequest() request {
	q := request{method: r.pick("GET", "POST", "POST", "PUT", "PUT", "DELETE", "HEAD")}
	q.target = "/v2/members" + r.pick("", "/", "/leader", "/AB", "/x/y")
	if q.method == "PUT" && r.Intn(2) == 0 {
		q.target = "/v2/members/" + r.memberID
	}
	q.target = r.mostly(q.target, 8, "/v2/machines", "/v2/machines/", "/v2/", "/v2/stats", "/v2/auth", "/v2/stats/x")
	q.contentType = r.mostly("application/json", 6, "", "Text/Plain; x", "Application/JSON; charset=utf-8")
	urls := r.mostly(fmt.Sprintf("[%q]", r.peerURL), 2, r.list("ftp://127.0.0.1:1", "http://127.0.0.1", r.peerURL+"/x", ""))
	q.body = r.mostly(fmt.Sprintf(`{%q:%s}`, r.pick("peerURLs", "peerurls"), urls), 3, r.badJSON())
	return q
}

func (r *run) authRequest() request {
	roles := []string{"app", "app", "guest", "guest", "root", "_ops"}
	kind, name, fields := "role", r.pick(roles...), ""
	add := func(field string, percent int, value string) {
		if r.Intn(100) < percent {
			fields += fmt.Sprintf(",%q:%s", field, value)
		}
	}
	if r.Intn(2) == 0 {
		kind, name = "user", r.pick("ann", "bob", "root")
		add("password", 25, r.mostly(`"pw"`, 5, `""`, "1", `"`+strings.Repeat("p", 73)+`"`))
		for _, field := range []string{"roles", "grant", "Revoke"} {
			add(field, 25, r.list(roles...))
		}
	} else {
		patterns := []string{"/*", "*", "/a", "/a*", "/a/*", "/b/*", "/ab"}
		for _, field := range []string{"permissions", "grant", "revoke"} {
			add(field, 35, r.mostly(fmt.Sprintf(`{"kv":{"read":%s,"write":%s}}`, r.list(patterns...), r.list(patterns...)), 8, "{}", "null", "[]"))
		}
	}
	if r.Intn(30) == 0 {
		return request{method: r.pick("GET", "POST"), target: "/v2/auth/enable"}
	}
	return request{
		method: r.mostly(r.pick("GET", "PUT", "PUT"), 8, "DELETE", "DELETE", "POST"),
		target: "/v2/auth/" + kind + "s" + r.mostly("/"+name, 6, "", "/", "/"+name+"/", "/x/y", "/other"),
		body:   r.mostly(fmt.Sprintf("{%q:%q%s}", kind, name, fields), 15, r.badJSON()),
	}
}
