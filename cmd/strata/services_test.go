package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// begun is a command that runs until stop, which returns its exit code.
type begun struct {
	t     *testing.T
	lines *bufio.Scanner
	stop  func() int
}

func begin(t *testing.T, args ...string) *begun {
	t.Helper()
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() {
		ended <- execute(ctx, newRoot(), args, w, w)
		w.Close()
	}()
	lines := bufio.NewScanner(r)
	return &begun{t, lines, func() int {
		cancel()
		for lines.Scan() { // it may still say something
		}
		return <-ended
	}}
}

// says waits for a line that begins so.
func (b *begun) says(want string) {
	b.t.Helper()
	if !b.lines.Scan() || !strings.HasPrefix(b.lines.Text(), want) {
		b.t.Errorf("%q, want %q", b.lines.Text(), want)
	}
}

// An operator's day: a program without a library is registered by its health, shown, taken out of
// use and given back.
func TestServicesCommands(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("USER", "ops")
	var ill atomic.Bool
	program := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if ill.Load() {
			http.Error(w, "the disk is full", http.StatusInternalServerError)
		}
	}))
	defer program.Close()
	addr := program.Listener.Addr().String()
	is := func(code int, want string, args ...string) {
		t.Helper()
		got, out, errs := command("", append([]string{"services"}, args...)...)
		if said := out + errs; got != code || !strings.Contains(said, want) {
			t.Errorf("%q: exit %d\n%s\nwant %d with %q", args, got, said, code, want)
		}
	}
	is(0, "no services are registered")
	is(0, `{"services":[]}`, "-o", "json")
	is(3, "api has no instances", "api")
	is(3, `did you mean "strata services"?`, "list")
	watch := begin(t, "services", "api", "-w")
	register := begin(t, "services", "register", "api", addr, "--id", "a", "--zone", "b",
		"--check-http", "/healthz", "--check-every", "100ms", "--check-timeout", "1m")
	register.says("registered a at /services/api")
	watch.says("passing a address=" + addr + " zone=b")
	is(0, "SERVICE  INSTANCES  READY\napi      1          1\n")
	is(0, "ID  ADDRESS ", "api")
	is(0, `"instances":[{"id":"a","address":"`+addr+`","state":"passing","ready":true,`, "api", "-o", "json")
	is(0, "a is draining", "drain", "api", "a", "--why", "a new disk")
	watch.says(`draining a address=` + addr + ` zone=b why="ops: a new disk"`)
	is(0, "ops: a new disk", "api")
	is(0, "a is no longer drained", "drain", "api", "a", "--undo")
	watch.says("passing a ")
	is(3, "api has no instance b", "drain", "api", "b")
	for id, data := range map[string]string{"c": `{"address":"c","port":1}`, "d": "http/json"} {
		if code, _, errs := command("", "set", "/services/web/"+id, data); code != 0 {
			t.Fatal(errs)
		}
	}
	is(0, "c is draining", "drain", "web", "c")
	is(0, "c   c:1      draining", "web")
	is(0, "d is draining", "drain", "web", "d")
	is(0, "e is draining", "drain", "web", "e", "--force", "--why", "not yet")
	is(0, "ops  not yet", "drains", "web")
	is(0, `"policy":"fail-open","drains":[{"id":"c",`, "drains", "web", "-o", "json")
	is(0, "fail-closed", "policy", "web", "fail-closed")
	is(0, "fail-closed", "policy", "web")
	is(1, "still has registered instances", "remove", "web")
	is(1, "is still registered", "rm", "web", "c")
	is(1, "the ID is empty", "rm", "web", "")
	is(0, "fail-closed", "policy", "planned", "fail-closed")
	is(0, "removed service planned", "remove", "planned")
	is(0, "fail-open", "policy", "planned")
	is(3, "service planned does not exist", "remove", "planned")
	ill.Store(true)
	register.says("strata: not registered a at /services/api: check http://" + addr +
		"/healthz: status 500")
	watch.says("gone a")
	ill.Store(false)
	register.says("registered a at /services/api")
	watch.says("passing a ")
	if code := register.stop(); code != 0 {
		t.Errorf("register: exit %d", code)
	}
	watch.says("draining a ")
	watch.says("gone a")
	if code := watch.stop(); code != 0 {
		t.Errorf("watch: exit %d", code)
	}
	a, err := http.Get("http://" + m.addrs["admin"] + "/v1/services/api")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if body, err := io.ReadAll(a.Body); err != nil || !strings.Contains(string(body), `"rule":"live"`) {
		t.Errorf("over HTTP: %s, %v", body, err)
	}
}

func TestServicesMistakes(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"services a b":                  "want one of drain, drains",
		"services -w":                   "requires the NAME",
		"services a//b":                 "invalid service name",
		"services -o xml":               "want text or json",
		"services register api":         "missing argument",
		"services register api :80":     "want HOST:PORT",
		"services register api [::]:80": "not a wildcard",
		"services register api a:1 --check-tcp --check-tls":             "mutually exclusive",
		"services register api a:1 --check-http http://b/":              "take a URL path",
		"services register api a:1 --check-tcp --check-every 0s":        "must be positive",
		"services register api a:1 --check-tcp --check-port admin":      "there is no --port admin=PORT",
		"services register api a:1 --check-tls --check-ca /none/ca.pem": "--check-ca",
		"services register api a:1 --port admin=x":                      `"admin=x": want NAME=NUMBER`,
		"services register api a:1 --check-every 5":                     "want a duration with a unit",
		"services register api a:1 --check-tcp --check-service x":       "requires --check-grpc",
		"services policy api closed":                                    "want fail-open or fail-closed",
		"services drain api":                                            "missing argument",
		"register api a:1":                                              "strata services register",
	} {
		code, _, errs := command("", strings.Fields(args)...)
		if code != 1 || !strings.Contains(errs, want) || strings.Count(errs, "\n") != 1 {
			t.Errorf("%s: exit %d, %s; want %q", args, code, errs, want)
		}
	}
}
