//go:build integration || long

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
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// backgroundCommand is a running command. Its stop function returns the exit code.
type backgroundCommand struct {
	t     *testing.T
	lines *bufio.Scanner
	stop  func() int
}

func startCommand(t *testing.T, args ...string) *backgroundCommand {
	t.Helper()
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	exited := make(chan int, 1)
	go func() {
		exited <- execute(ctx, newRoot(), args, w, w)
		w.Close()
	}()
	lines := bufio.NewScanner(r)
	return &backgroundCommand{t, lines, func() int {
		cancel()
		for lines.Scan() { // discard the remaining output
		}
		return <-exited
	}}
}

// expectLine checks that the next line of output starts with want.
func (b *backgroundCommand) expectLine(want string) {
	b.t.Helper()
	if !b.lines.Scan() || !strings.HasPrefix(b.lines.Text(), want) {
		b.t.Errorf("next line = %q, want prefix %q", b.lines.Text(), want)
	}
}

func TestServicesCommandsRegisterListAndDrain(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("USER", "ops")
	var unhealthy atomic.Bool
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if unhealthy.Load() {
			http.Error(w, "the disk is full", http.StatusInternalServerError)
		}
	}))
	defer backend.Close()
	addr := backend.Listener.Addr().String()
	expect := func(code int, want string, args ...string) {
		t.Helper()
		got, out, errs := runWithStdin("", append([]string{"services"}, args...)...)
		if output := out + errs; got != code || !strings.Contains(output, want) {
			t.Errorf("%q: exit %d\n%s\nwant %d with %q", args, got, output, code, want)
		}
	}
	expect(0, "no services are registered")
	expect(0, `{"services":[]}`, "-o", "json")
	expect(3, "api has no instances", "api")
	expect(3, `did you mean "strata services"?`, "list")
	watch := startCommand(t, "services", "api", "-w")
	register := startCommand(t, "services", "register", "api", addr, "--id", "a", "--zone", "b",
		"--check-http", "/healthz", "--check-every", "100ms", "--check-timeout", "1m")
	register.expectLine("registered a at /services/api")
	watch.expectLine("passing a address=" + addr + " zone=b")
	expect(0, "SERVICE  INSTANCES  READY\napi      1          1\n")
	expect(0, "ID  ADDRESS ", "api")
	expect(0, `"instances":[{"id":"a","address":"`+addr+`","state":"passing","ready":true,`, "api",
		"-o", "json")
	expect(0, "a is draining", "drain", "api", "a", "--why", "a new disk")
	watch.expectLine(`draining a address=` + addr + ` zone=b why="ops: a new disk"`)
	expect(0, "ops: a new disk", "api")
	expect(0, "a is no longer drained", "drain", "api", "a", "--undo")
	watch.expectLine("passing a ")
	expect(3, "api has no instance b", "drain", "api", "b")
	for id, data := range map[string]string{"c": `{"address":"c","port":1}`, "d": "http/json"} {
		if code, _, errs := runWithStdin("", "set", "/services/web/"+id, data); code != 0 {
			t.Fatal(errs)
		}
	}
	expect(0, "c is draining", "drain", "web", "c")
	expect(0, "c   c:1      draining", "web")
	expect(0, "d is draining", "drain", "web", "d")
	expect(0, "e is draining", "drain", "web", "e", "--force", "--why", "not yet")
	expect(0, "after the instance has been unregistered for an hour", "drain", "web", "c")
	expect(0, "ends only when you lift it", "drain", "web", "c", "--force")
	expect(0, "ends only when you lift it", "drain", "web", "c")
	expect(0, "true    ops  not yet", "drains", "web")
	expect(0, "false   ops", "drains", "web")
	expect(0, `"policy":"fail-open","drains":[{"id":"c",`, "drains", "web", "-o", "json")
	// A caller that may write the instance, but not the service, cannot store a durable drain.
	for _, args := range [][]string{
		{"set", "/services/locked/f", `{"addr":"f:1"}`},
		{"acl", "set", "/services/locked", "world:anyone:r"},
	} {
		if code, _, errs := runWithStdin("", args...); code != 0 {
			t.Fatal(errs)
		}
	}
	expect(1, "f is draining: it receives no new calls, but the change is not durable", "drain", "locked", "f")
	expect(0, "f   f:1      draining", "locked")
	expect(0, "fail-closed", "policy", "web", "fail-closed")
	expect(0, "fail-closed", "policy", "web")
	expect(1, "still has registered instances", "remove", "web")
	expect(1, "is still registered", "rm", "web", "c")
	expect(1, "the ID is empty", "rm", "web", "")
	expect(0, "fail-closed", "policy", "planned", "fail-closed")
	expect(0, "removed service planned", "remove", "planned")
	expect(0, "fail-open", "policy", "planned")
	expect(3, "service planned does not exist", "remove", "planned")
	unhealthy.Store(true)
	register.expectLine("strata: not registered a at /services/api: check http://" + addr +
		"/healthz: status 500")
	watch.expectLine("gone a")
	unhealthy.Store(false)
	register.expectLine("registered a at /services/api")
	watch.expectLine("passing a ")
	if code := register.stop(); code != 0 {
		t.Errorf("register: exit %d, want 0", code)
	}
	watch.expectLine("draining a ")
	watch.expectLine("gone a")
	expect(0, "b is draining", "drain", "other", "b", "--force", "--why", "a new disk")
	register = startCommand(t, "services", "register", "other", addr, "--id", "b")
	var output string
	for range 2 { // the warning and the confirmation, in either order
		register.lines.Scan()
		output += register.lines.Text()
	}
	if !strings.Contains(output, "starts drained") || !strings.Contains(output, "a new disk") {
		t.Errorf("register of a drained ID printed %q, want a warning with the reason", output)
	}
	register.stop()

	register = startCommand(t, "services", "register", "shared", addr)
	register.expectLine("registered " + addr)
	successor := startCommand(t, "services", "register", "shared", addr)
	successor.expectLine("registered " + addr)
	output = ""
	for range 2 { // the warning and the state, in either order
		register.lines.Scan()
		output += register.lines.Text()
	}
	if !strings.Contains(output, "until the ID is free") || !strings.Contains(output, "not registered") {
		t.Errorf("replaced register printed %q, want a warning and its state", output)
	}
	successor.stop()
	register.expectLine("registered " + addr)
	if code := register.stop(); code != 0 {
		t.Errorf("register after its return: exit %d, want 0", code)
	}

	if code := watch.stop(); code != 0 {
		t.Errorf("watch: exit %d, want 0", code)
	}
	a, err := http.Get("http://" + m.addrs["admin"] + "/v1/services/api")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if body, err := io.ReadAll(a.Body); err != nil || !strings.Contains(string(body), `"rule":"live"`) {
		t.Errorf("GET /v1/services/api = %s, %v, want a live service", body, err)
	}
}

func TestServicesCommandsRejectInvalidArguments(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"services a b":             "want one of drain, drains",
		"services -w":              "requires the NAME",
		"services a//b":            "invalid service name",
		"services -o xml":          "want text or json",
		"services register api":    "missing argument",
		"services register api :0": "specify the address that callers connect to",
		"services register api a:1 --check-failures 2":                  "requires a check",
		"services register api a:1 --check-tcp --check-ca ca.pem":       "--check-ca has no effect",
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
		code, _, errs := runWithStdin("", splitCommand(args)...)
		if code != 1 || !strings.Contains(errs, want) || strings.Count(errs, "\n") != 1 {
			t.Errorf("%s: exit %d, %s; want %q", args, code, errs, want)
		}
	}
}

func TestServicesRegisterReloadsCheckCA(t *testing.T) {
	t.Chdir(t.TempDir())
	server := startRotatingServer(t)
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	write(t, "ca.pem", readText(t, "new/web/ca.pem"))
	register := startCommand(t, "services", "register", "web", server.addr,
		"--check-https", "/", "--check-ca", "ca.pem", "--check-every", "50ms", "--check-timeout", "1m")
	defer register.stop()

	register.expectLine("strata: not registered")
	write(t, "ca.pem", readText(t, "old/web/ca.pem"))
	polltest.Until(t, "the instance is registered", 50*time.Millisecond, 20*time.Second, func() bool {
		_, out, _ := runStrata("ls", "/services/web")
		return strings.Contains(out, server.addr)
	})
}

func TestServicesRegisterResolvesWildcardAsGoDoes(t *testing.T) {
	members := startMember(t, "one", t.TempDir()).addrs["members"]
	a, err := agent.Open(t.Context(), agent.Config{Members: []string{members}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	reg, err := discovery.Register(t.Context(), a, "/services/go", discovery.Instance{Addr: ":80"})
	if err != nil {
		t.Fatal(err)
	}
	defer reg.Close()
	id := strings.TrimSpace(expectCommand(t, "ls /services/go --members "+members, 0, ":80"))

	register := startCommand(t, "services", "register", "web", ":80", "--members", members)
	defer register.stop()
	register.expectLine("registered " + id + " at /services/web")
}
