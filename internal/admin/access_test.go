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

// testRequest describes a request and the connection on which it arrives.
type testRequest struct {
	method, path string
	from, to     string // the remote and the local IP address
	host         string
	header       map[string]string
	subject      string // of a verified client certificate
	secure       bool
}

func (a testRequest) status(t *testing.T, h http.Handler) (int, string) {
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
	h := FakeHandlerWith(t, Config{
		Status:  func() Status { return Status{Member: "one", Ready: true} },
		Members: func(context.Context) ([]MemberStatus, error) { return nil, nil },
		Left:    func() {},
		Node: FakeNode{OnBackup: func(w io.Writer, _ bool) error {
			_, err := io.WriteString(w, "the tree")
			return err
		}}.Open,
		Access: access, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	}, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusNoContent) // a renewal
		}
	})
	return h, &log
}

const (
	loopbackIP, remoteIP = "127.0.0.1", "10.0.0.9"
	settlePath           = "/v1/outcome?session=1&xid=1"
)

func TestWithoutUsersOnlyLoopbackIsServed(t *testing.T) {
	h, log := guardedHandler(t, &Access{Hosts: []string{"db1"}, Loopback: "all"})
	for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
		if code, text := (testRequest{method: "GET", path: path, from: remoteIP, to: "10.0.0.1",
			host: "anything.example"}).status(t, h); code != 200 {
			t.Errorf("remote GET %s = %d %s, want 200", path, code, text)
		}
	}
	for _, path := range []string{"/", "/v1/status", "/v1/backup", "/v1/members", "/commands",
		"/commands/dump", "/v1/outcome?session=1&xid=1"} {
		if code, text := (testRequest{method: "GET", path: path, from: remoteIP,
			to: "10.0.0.1"}).status(t,
			h); code != 403 || !strings.Contains(text, "--admin-users") {
			t.Errorf("remote GET %s = %d %s, want 403 that names --admin-users", path, code, text)
		}
	}
	for _, path := range []string{settlePath, "/v1/restore", "/v1/leave", "/v1/members/two?change=remove",
		"/commands/restore"} {
		if code, _ := (testRequest{method: "POST", path: path, from: remoteIP,
			to: "10.0.0.1"}).status(t,
			h); code != 403 {
			t.Errorf("remote POST %s = %d, want 403", path, code)
		}
	}
	if log.Len() != 0 {
		t.Errorf("log = %s, want no entries for rejected anonymous requests", log)
	}
	for host, want := range map[string]int{"": 200, "127.0.0.1:8080": 200, "[::1]:8080": 200,
		"localhost:8080": 200, "a.localhost": 200, "DB1:8080": 200, "page.example:8080": 403,
		"localhost.page.example": 403} {
		for path, want := range map[string]int{
			"/v1/status": want, "/metrics": 200, "/healthz": 200, "/readyz": 200,
		} {
			if code, text := (testRequest{method: "GET", path: path, from: loopbackIP,
				to: loopbackIP, host: host}).status(t, h); code != want {
				t.Errorf("GET %s with Host %q = %d %s, want %d", path, host, code, text, want)
			}
		}
	}
	if code, _ := (testRequest{method: "POST", path: settlePath, from: loopbackIP, to: loopbackIP,
		host: "localhost"}).status(t, h); code != 200 {
		t.Errorf("loopback POST = %d, want 200", code)
	}
	for _, want := range []string{"audit", "who=local", "from=127.0.0.1:5555",
		"/v1/outcome?session=1&xid=1", "status=200"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the audit log lacks %q: %s", want, log)
		}
	}
}

func TestAnonymousReadRoleAllowsOnlyReads(t *testing.T) {
	h, _ := guardedHandler(t, &Access{Strangers: Reads})
	for _, c := range []struct {
		method, path string
		want         int
	}{{"GET", "/v1/status", 200}, {"GET", settlePath, 403}, {"GET", "/v1/backup", 403}, {"POST",
		settlePath,
		403}, {"GET", "/commands/srst", 403}} {
		if code, text := (testRequest{method: c.method, path: c.path, from: remoteIP,
			to: "10.0.0.1"}).status(t, h); code != c.want {
			t.Errorf("%s %s = %d %s, want %d", c.method, c.path, code, text, c.want)
		}
	}
}

func TestCrossOriginChangesAreRejected(t *testing.T) {
	for name, access := range map[string]*Access{
		"trusted loopback": {Loopback: "all"}, "everybody trusted": {Strangers: Changes, Loopback: "all"},
	} {
		h, _ := guardedHandler(t, access)
		for _, header := range []map[string]string{{"Origin": "http://page.example"},
			{"Origin": "null"}, {"Origin": "http://localhost:3000"},
			{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}} {
			for _, x := range []struct{ method, path string }{{"POST", settlePath}, {"POST", "/v1/leave"},
				{"GET", "/v1/backup"}, {"GET", "/commands/stat_reset"},
				{"GET", "/commands/stmk?traceMask=1"}} {
				if code, _ := (testRequest{method: x.method, path: x.path, from: loopbackIP,
					to:   loopbackIP,
					host: "localhost:8080", header: header}).status(t, h); code != 403 {
					t.Errorf("%s: %s %s with %v = %d, want 403",
						name, x.method, x.path, header, code)
				}
			}
		}
		for _, header := range []map[string]string{{"Origin": "http://localhost:8080"},
			{"Sec-Fetch-Site": "same-origin"}, {"Sec-Fetch-Site": "none"}} {
			if code, text := (testRequest{method: "POST", path: settlePath, from: loopbackIP,
				to:   loopbackIP,
				host: "localhost:8080", header: header}).status(t, h); code != 200 {
				t.Errorf("%s: same-origin POST with %v = %d %s, want 200",
					name, header, code, text)
			}
		}
	}
}

func TestRolesAuthorizeEndpoints(t *testing.T) {
	h, log := guardedHandler(t, &Access{Users: func() []User {
		return []User{{Name: "watcher", Role: Reads, Token: "token-of-watcher"},
			{Name: "saver", Role: BacksUp, Token: "token-of-saver"}, {Name: "boss", Role: Changes,
				Subject: "CN=boss,C=DE"}, {Name: "program", Role: Registers,
				Token: "token-of-program"}}
	}})
	for _, c := range []struct {
		name string
		testRequest
		want int
	}{
		{"no credentials", testRequest{method: "GET", path: "/v1/status", secure: true}, 401},
		{"a wrong token", testRequest{method: "GET", path: "/v1/status", secure: true,
			header: bearer("token")}, 401},
		{"an empty token", testRequest{method: "GET", path: "/v1/status", secure: true,
			header: bearer("")}, 401},
		{"another scheme", testRequest{method: "GET", path: "/v1/status", secure: true,
			header: map[string]string{"Authorization": "Basic token-of-watcher"}}, 401},
		{"read role: status",
			testRequest{method: "GET", path: "/v1/status", secure: true,
				header: bearer("token-of-watcher")}, 200},
		{"read role: outcome",
			testRequest{method: "GET", path: settlePath, secure: true,
				header: bearer("token-of-watcher")}, 200},
		{"token without TLS",
			testRequest{method: "GET", path: "/v1/status",
				header: bearer("token-of-watcher")}, 403},
		{"read role: backup",
			testRequest{method: "GET", path: "/v1/backup", secure: true,
				header: bearer("token-of-watcher")}, 403},
		{"the read role cannot compare members",
			testRequest{method: "GET", path: "/v1/verify", secure: true,
				header: bearer("token-of-watcher")}, 403},
		{"read role: snapshot command",
			testRequest{method: "GET", path: "/commands/snap", secure: true,
				header: bearer("token-of-watcher")}, 403},
		{"read role: settle an outcome",
			testRequest{method: "POST", path: settlePath, secure: true,
				header: bearer("token-of-watcher")}, 403},
		{"backup role: backup",
			testRequest{method: "GET", path: "/v1/backup", secure: true,
				header: bearer("token-of-saver")}, 200},
		{"backup role: settle an outcome",
			testRequest{method: "POST", path: settlePath, secure: true,
				header: bearer("token-of-saver")}, 403},
		{"a certificate", testRequest{method: "POST", path: settlePath, subject: "boss"}, 200},
		{"certificate of an unknown user",
			testRequest{method: "POST", path: settlePath, subject: "eve"}, 401},
		{"a probe", testRequest{method: "GET", path: "/readyz"}, 200},
		{"read role: get a service",
			testRequest{method: "GET", path: "/v1/services/api", secure: true,
				header: bearer("token-of-watcher")}, 200},
		{"read role: register",
			testRequest{method: "PUT", path: "/v1/services/api/a", secure: true,
				header: bearer("token-of-watcher")}, 403},
		{"backup role: register",
			testRequest{method: "PUT", path: "/v1/services/api/a", secure: true,
				header: bearer("token-of-saver")}, 403},
		{"register role: register",
			testRequest{method: "PUT", path: "/v1/services/api/a", secure: true,
				header: bearer("token-of-program")}, 204},
		{"register role: status",
			testRequest{method: "GET", path: "/v1/status", secure: true,
				header: bearer("token-of-program")}, 200},
		{"register role: backup",
			testRequest{method: "GET", path: "/v1/backup", secure: true,
				header: bearer("token-of-program")}, 403},
		{"register role: settle an outcome",
			testRequest{method: "POST", path: settlePath, secure: true,
				header: bearer("token-of-program")}, 403},
		{"change role: unregister",
			testRequest{method: "DELETE", path: "/v1/services/api/a",
				subject: "boss"}, 200},
	} {
		c.from, c.to = remoteIP, "10.0.0.1"
		if code, text := c.status(t, h); code != c.want {
			t.Errorf("%s: %d %s, want %d", c.name, code, text, c.want)
		}
	}
	if code, _ := (testRequest{method: "GET", path: "/v1/status", from: loopbackIP,
		to: loopbackIP}).status(t,
		h); code != 401 {
		t.Errorf("loopback GET without credentials = %d, want 401", code)
	}
	if code, _ := (testRequest{method: "GET", path: "/v1/status", from: loopbackIP, to: loopbackIP,
		header: bearer("token-of-watcher")}).status(t, h); code != 200 {
		t.Errorf("loopback GET with a token = %d, want 200", code)
	}
	for _, want := range []string{"who=boss", "who=watcher", "status=403"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the audit log lacks %q: %s", want, log)
		}
	}
	if strings.Contains(log.String(), "status=204") ||
		!strings.Contains(log.String(), "DELETE /v1/services/api/a") {
		t.Errorf("audit log = %s, want the removal but not the renewal", log)
	}
	if strings.Contains(log.String(), "token-of") {
		t.Errorf("a token is in the log: %s", log)
	}
}

func TestCertificateMatchesOnlySubjectAsACLsNameIt(t *testing.T) {
	name := pkix.RDNSequence{
		{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "org"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "ops"}},
	}
	der, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodGet, "/v1/status", nil)
	r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{RawSubject: der}}}}
	for subject, want := range map[string]bool{"CN=ops,DC=org": true, name.String(): false} {
		if _, found := identify(r, []User{{Name: "ops", Subject: subject}}); found != want {
			t.Errorf("user with the subject %q is found = %v, want %v", subject, found, want)
		}
	}
}
