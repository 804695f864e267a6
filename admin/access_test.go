package admin

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// asked is a request as it comes from somewhere.
type asked struct {
	method, path string
	from, to     string // addresses
	host         string
	header       map[string]string
	subject      string // of a verified client certificate
	secure       bool
}

func (a asked) status(t *testing.T, h http.Handler) (int, string) {
	t.Helper()
	r := httptest.NewRequest(a.method, a.path, strings.NewReader(""))
	r.RemoteAddr, r.Host = a.from+":5555", a.host
	r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey,
		&net.TCPAddr{IP: net.ParseIP(a.to), Port: 8080}))
	for k, v := range a.header {
		r.Header.Set(k, v)
	}
	if a.secure || a.subject != "" {
		r.TLS = &tls.ConnectionState{}
	}
	if a.subject != "" {
		name, err := asn1.Marshal(pkix.Name{CommonName: a.subject,
			Country: []string{"DE"}}.ToRDNSequence())
		if err != nil {
			t.Fatal(err)
		}
		r.TLS.VerifiedChains = [][]*x509.Certificate{{{RawSubject: name}}}
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func guardedHandler(t *testing.T, access *Access) (http.Handler, *bytes.Buffer) {
	t.Helper()
	var log bytes.Buffer
	h, err := Handler(Config{
		Status:  func() Status { return Status{Member: "one", Ready: true} },
		Outcome: func(context.Context, OutcomeQuery) (Outcome, error) { return Outcome{Fate: "never"}, nil },
		Backup: func(_ context.Context, w io.Writer, _ bool) error {
			_, err := io.WriteString(w, "the tree")
			return err
		},
		Services: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				w.WriteHeader(http.StatusNoContent) // a renewal
			}
		}),
		Access: access, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	return h, &log
}

const (
	here, other = "127.0.0.1", "10.0.0.9"
	seal        = "/v1/outcome?session=1&xid=1"
)

func TestWithoutUsersOnlyThisMachineIsServed(t *testing.T) {
	h, log := guardedHandler(t, &Access{Hosts: []string{"db1"}})
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		if code, text := (asked{method: "GET", path: path, from: other, to: "10.0.0.1",
			host: "anything.example"}).status(t, h); code != 200 {
			t.Errorf("%s from another machine: %d %s", path, code, text)
		}
	}
	for _, path := range []string{"/", "/v1/status", "/v1/backup", "/v1/members", "/commands",
		"/commands/dump", "/v1/outcome?session=1&xid=1"} {
		if code, text := (asked{method: "GET", path: path, from: other, to: "10.0.0.1"}).status(t,
			h); code != 403 || !strings.Contains(text, "--admin-users") {
			t.Errorf("%s from another machine: %d %s", path, code, text)
		}
	}
	for _, path := range []string{seal, "/v1/restore", "/v1/leave", "/v1/members/two?change=remove",
		"/commands/restore"} {
		if code, _ := (asked{method: "POST", path: path, from: other, to: "10.0.0.1"}).status(t,
			h); code != 403 {
			t.Errorf("POST %s from another machine: %d", path, code)
		}
	}
	if log.Len() != 0 {
		t.Errorf("strangers fill the log: %s", log)
	}
	for host, want := range map[string]int{"": 200, "127.0.0.1:8080": 200, "[::1]:8080": 200,
		"localhost:8080": 200, "a.localhost": 200, "DB1:8080": 200, "page.example:8080": 403,
		"localhost.page.example": 403} {
		for path, want := range map[string]int{
			"/v1/status": want, "/metrics": 200, "/healthz": 200, "/readyz": 200,
		} {
			if code, text := (asked{method: "GET", path: path, from: here,
				to: here, host: host}).status(t, h); code != want {
				t.Errorf("%s of host %q: %d %s", path, host, code, text)
			}
		}
	}
	if code, _ := (asked{method: "POST", path: seal, from: here, to: here,
		host: "localhost"}).status(t, h); code != 200 {
		t.Errorf("the operator's own change: %d", code)
	}
	for _, want := range []string{"audit", "who=local", "from=127.0.0.1:5555",
		"/v1/outcome?session=1&xid=1", "status=200"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no %q in the audit line: %s", want, log)
		}
	}
}

func TestStrangersMayLook(t *testing.T) {
	h, _ := guardedHandler(t, &Access{Strangers: Reads})
	for _, c := range []struct {
		method, path string
		want         int
	}{{"GET", "/v1/status", 200}, {"GET", seal, 200}, {"GET", "/v1/backup", 403}, {"POST", seal,
		403}, {"GET", "/commands/srst", 403}} {
		if code, text := (asked{method: c.method, path: c.path, from: other,
			to: "10.0.0.1"}).status(t, h); code != c.want {
			t.Errorf("%s %s: %d %s", c.method, c.path, code, text)
		}
	}
}

func TestAForeignPageChangesNothing(t *testing.T) {
	for name, access := range map[string]*Access{"guarded": {}, "left to the program": nil} {
		h, _ := guardedHandler(t, access)
		for _, header := range []map[string]string{{"Origin": "http://page.example"},
			{"Origin": "null"}, {"Origin": "http://localhost:3000"},
			{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}} {
			for _, x := range []struct{ method, path string }{{"POST", seal}, {"POST", "/v1/leave"},
				{"GET", "/v1/backup"}, {"GET", "/commands/stat_reset"},
				{"GET", "/commands/stmk?traceMask=1"}} {
				if code, _ := (asked{method: x.method, path: x.path, from: here, to: here,
					host: "localhost:8080", header: header}).status(t, h); code != 403 {
					t.Errorf("%s: %s %s with %v: %d", name, x.method, x.path, header, code)
				}
			}
		}
		for _, header := range []map[string]string{{"Origin": "http://localhost:8080"},
			{"Sec-Fetch-Site": "same-origin"}, {"Sec-Fetch-Site": "none"}} {
			if code, text := (asked{method: "POST", path: seal, from: here, to: here,
				host: "localhost:8080", header: header}).status(t, h); code != 200 {
				t.Errorf("%s: with %v: %d %s", name, header, code, text)
			}
		}
	}
}

func TestUsers(t *testing.T) {
	h, log := guardedHandler(t, &Access{Users: func() []User {
		return []User{{Name: "watcher", Role: Reads, Token: "token-of-watcher"},
			{Name: "saver", Role: BacksUp, Token: "token-of-saver"}, {Name: "boss", Role: Changes,
				Subject: "CN=boss,C=DE"}, {Name: "program", Role: Registers,
				Token: "token-of-program"}}
	}})
	bearer := func(token string) map[string]string { return map[string]string{"Authorization": "Bearer " + token} }
	for _, c := range []struct {
		name string
		asked
		want int
	}{
		{"no credentials", asked{method: "GET", path: "/v1/status", secure: true}, 401},
		{"a wrong token", asked{method: "GET", path: "/v1/status", secure: true,
			header: bearer("token")}, 401},
		{"an empty token", asked{method: "GET", path: "/v1/status", secure: true,
			header: bearer("")}, 401},
		{"another scheme", asked{method: "GET", path: "/v1/status", secure: true,
			header: map[string]string{"Authorization": "Basic token-of-watcher"}}, 401},
		{"a reader", asked{method: "GET", path: "/v1/status", secure: true,
			header: bearer("token-of-watcher")}, 200},
		{"a reader looks", asked{method: "GET", path: seal, secure: true,
			header: bearer("token-of-watcher")}, 200},
		{"in the clear", asked{method: "GET", path: "/v1/status",
			header: bearer("token-of-watcher")}, 403},
		{"a reader saves", asked{method: "GET", path: "/v1/backup", secure: true,
			header: bearer("token-of-watcher")}, 403},
		{"the read role cannot compare members", asked{method: "GET", path: "/v1/verify", secure: true,
			header: bearer("token-of-watcher")}, 403},
		{"a reader saves by a command", asked{method: "GET", path: "/commands/snap", secure: true,
			header: bearer("token-of-watcher")}, 403},
		{"a reader seals", asked{method: "POST", path: seal, secure: true,
			header: bearer("token-of-watcher")}, 403},
		{"a saver saves", asked{method: "GET", path: "/v1/backup", secure: true,
			header: bearer("token-of-saver")}, 200},
		{"a saver seals", asked{method: "POST", path: seal, secure: true,
			header: bearer("token-of-saver")}, 403},
		{"a certificate", asked{method: "POST", path: seal, subject: "boss"}, 200},
		{"a stranger's certificate", asked{method: "POST", path: seal, subject: "eve"}, 401},
		{"a probe", asked{method: "GET", path: "/readyz"}, 200},
		{"a reader finds services", asked{method: "GET", path: "/v1/services/api", secure: true,
			header: bearer("token-of-watcher")}, 200},
		{"a reader registers", asked{method: "PUT", path: "/v1/services/api/a", secure: true,
			header: bearer("token-of-watcher")}, 403},
		{"a saver registers", asked{method: "PUT", path: "/v1/services/api/a", secure: true,
			header: bearer("token-of-saver")}, 403},
		{"a program registers", asked{method: "PUT", path: "/v1/services/api/a", secure: true,
			header: bearer("token-of-program")}, 204},
		{"a program looks", asked{method: "GET", path: "/v1/status", secure: true,
			header: bearer("token-of-program")}, 200},
		{"a program saves", asked{method: "GET", path: "/v1/backup", secure: true,
			header: bearer("token-of-program")}, 403},
		{"a program seals", asked{method: "POST", path: seal, secure: true,
			header: bearer("token-of-program")}, 403},
		{"an operator unregisters", asked{method: "DELETE", path: "/v1/services/api/a",
			subject: "boss"}, 200},
	} {
		c.from, c.to = other, "10.0.0.1"
		if code, text := c.status(t, h); code != c.want {
			t.Errorf("%s: %d %s, want %d", c.name, code, text, c.want)
		}
	}
	if code, _ := (asked{method: "GET", path: "/v1/status", from: here, to: here}).status(t,
		h); code != 401 {
		t.Errorf("over loopback without credentials: %d", code)
	}
	if code, _ := (asked{method: "GET", path: "/v1/status", from: here, to: here,
		header: bearer("token-of-watcher")}).status(t, h); code != 200 {
		t.Errorf("over loopback with a token: %d", code)
	}
	for _, want := range []string{"who=boss", "who=watcher", "status=403"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no %q in the audit lines: %s", want, log)
		}
	}
	if strings.Contains(log.String(), "status=204") ||
		!strings.Contains(log.String(), "DELETE /v1/services/api/a") {
		t.Errorf("a renewal is in the log, or a removal is not: %s", log)
	}
	if strings.Contains(log.String(), "token-of") {
		t.Errorf("a token is in the log: %s", log)
	}
}
