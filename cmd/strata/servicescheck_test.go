package main

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestUnusedCheckOptionFailsCheckButNotStart(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "strata.yaml", `services:
  - {name: web, address: "127.0.0.1:1", check-failures: 2}
  - {name: db, address: "127.0.0.1:1", check-tcp: true, check-ca: missing.pem}
  - {name: valid, address: "127.0.0.1:1"}
`)
	for _, command := range []string{"serve", "agent"} {
		code, _, stderr := runStrata(command, "--config", "strata.yaml", "--check")
		for _, want := range []string{
			"strata.yaml: services: line 2: --check-failures has no effect",
			"strata.yaml: services: line 3: --check-ca has no effect",
		} {
			if code != 1 || !strings.Contains(stderr, want) {
				t.Errorf("%s --check: exit %d, %q; want exit 1 and %q", command, code, stderr, want)
			}
		}
	}

	m := startMember(t, "one", t.TempDir(), "--config", "strata.yaml")
	polltest.Until(t, "only the faulty entries are failing", 50*time.Millisecond, 20*time.Second, func() bool {
		out := expectCommand(t, "status --admin "+m.addrs["admin"], 0, "")
		return strings.Count(out, " is failing: ") == 2 && strings.Count(out, "has no effect") == 2
	})
}

func TestFaultyCheckCAFailsCheckAndStart(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1", 0, "")
	write(t, "partial.pem", readText(t, "one/ca.pem")+"-----BEGIN CERTIFICATE-----\nMIIB")
	for _, ca := range []string{"missing.pem", "partial.pem"} {
		write(t, "strata.yaml", "services: [{name: web, address: 'a:1', check-tls: true, check-ca: "+ca+"}]")
		for _, line := range []string{
			"serve --config strata.yaml --check",
			"agent --config strata.yaml --check",
			"agent --config strata.yaml --members 127.0.0.1:1 --zk-listen= --admin-listen=",
		} {
			expectFailure(t, []string{"line 1: --check-ca " + ca}, splitCommand(line)...)
		}
	}
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// rotatingServer serves HTTPS and the gRPC health service at addr, with a replaceable certificate.
type rotatingServer struct {
	addr        string
	certificate atomic.Pointer[tls.Certificate]
}

// startRotatingServer creates the CAs old and new in the working directory, and starts a server
// with a certificate from old.
func startRotatingServer(t *testing.T) *rotatingServer {
	s := new(rotatingServer)
	expectCommand(t, "ca --dir old --member web=127.0.0.1", 0, "")
	expectCommand(t, "ca --dir new --member web=127.0.0.1", 0, "")
	s.use(t, "old")

	rpc := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(rpc, health.NewServer())
	web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			rpc.ServeHTTP(w, r)
		}
	}))
	web.EnableHTTP2 = true
	web.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	web.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{Certificates: []tls.Certificate{*s.certificate.Load()}, NextProtos: []string{"h2"}}, nil
	}}
	web.StartTLS()
	t.Cleanup(web.Close)
	s.addr = web.Listener.Addr().String()
	return s
}

func (s *rotatingServer) use(t *testing.T, ca string) {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(ca+"/web/cert.pem", ca+"/web/key.pem")
	if err != nil {
		t.Fatal(err)
	}
	s.certificate.Store(&pair)
}

func TestCheckCAOfEntriesReloads(t *testing.T) {
	t.Chdir(t.TempDir())
	server := startRotatingServer(t)
	write(t, "ca.pem", readText(t, "old/web/ca.pem"))
	entry := func(name, check string) string {
		return "  - {name: " + name + ", address: '" + server.addr + "', " + check +
			", check-ca: ca.pem, check-every: 50ms, check-timeout: 1m}\n"
	}
	file := "services:\n" + entry("https", "check-https: /") + entry("tls", "check-tls: true") +
		entry("grpc", "check-grpc: true, check-tls: true")
	write(t, "strata.yaml", file)
	m := startMember(t, "one", t.TempDir(), "--config", "strata.yaml")
	await := func(what string, failing, warnings int) {
		t.Helper()
		polltest.Until(t, what, 50*time.Millisecond, 20*time.Second, func() bool {
			out := expectCommand(t, "status --admin "+m.addrs["admin"], 0, "")
			return strings.Count(out, " is failing: ") == failing && strings.Count(out, "failed to reload") == warnings
		})
	}
	await("the checks pass", 0, 0)

	server.use(t, "new")
	await("the checks refuse a certificate of another CA", 3, 0)
	write(t, "ca.pem", readText(t, "new/web/ca.pem"))
	await("the checks trust the new CA", 0, 0)

	write(t, "ca.pem", "{truncated")
	await("the status warns about the file, whose previous content stays in use", 0, 1)
	expectCommand(t, "status --admin "+m.addrs["admin"], 0, `load ["ca.pem"]: the file contains no PEM certificate`)
	write(t, "strata.yaml", file+entry("added", "check-tls: true"))
	polltest.Until(t, "an edit applies despite the faulty CA file", 50*time.Millisecond, 20*time.Second, func() bool {
		code, out, _ := runStrata("ls", "/services/added", "--members", m.addrs["members"])
		return code == 0 && strings.Contains(out, server.addr)
	})

	expectCommand(t, "ca --dir new --member other=127.0.0.1", 0, "")
	expectCommand(t, "ca --dir new --revoke web", 0, "")
	write(t, "ca.pem", readText(t, "new/other/ca.pem"))
	await("the checks honor a new revocation", 4, 0)
}
