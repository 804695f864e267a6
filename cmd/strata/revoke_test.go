//go:build integration || long

package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/certs"
)

func TestRevocationClosesOpenConnections(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	ca := "ca --dir " + dir
	expectCommand(t, ca+" --member one=127.0.0.1 --agent relay=127.0.0.1 --agent web", 0, "")
	write(t, file("token"), "token-of-16-letters")
	write(t, file("tokens"), "batch: token-of-16-letters")
	write(t, file("users"), `web: {role: read, certificate: "CN=web"}`)
	cert, key, roots := file("one/cert.pem"), file("one/key.pem"), file("one/ca.pem")
	m := startMember(t, "one", t.TempDir(), "--member-tls-cert", cert,
		"--key-file", file("one/strata.key"), "--agent-tokens", file("tokens"),
		"--zk-listen", "127.0.0.1:0", "--zk-port-unification", "--admin-users", file("users"),
		"--tls-cert", cert, "--tls-key", key, "--tls-ca", roots,
		"--admin-tls-cert", cert, "--admin-tls-key", key, "--admin-tls-ca", roots)
	relay, stop := startAgent(t, "--members", m.addrs["members"], "--listen", "127.0.0.1:0",
		"--member-tls-cert", file("relay/cert.pem"))
	defer stop()

	web := agent.TLS{Cert: file("web/cert.pem"), Key: file("web/key.pem"), CA: roots}
	var agents []*agent.Agent
	for _, addr := range []string{m.addrs["members"], relay["agents"]} {
		for _, credentials := range []agent.TLS{web, {Token: file("token"), CA: roots}} {
			a, err := agent.Open(t.Context(), agent.Config{Members: []string{addr},
				TLS: credentials})
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			agents = append(agents, a)
		}
	}
	pair, err := certs.Files{Cert: web.Cert, Key: web.Key, CA: roots}.Read(certs.Agent)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair.Own}, RootCAs: pair.CA}
	client, _, err := zk.Connect([]string{m.addrs["clients"]}, time.Minute,
		zk.WithLogger(slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)),
		zk.WithDialer(func(network, addr string, _ time.Duration) (net.Conn, error) {
			return tls.Dial(network, addr, config)
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, _, err := client.Get("/"); err != nil {
		t.Fatal(err)
	}
	stream, err := tls.Dial("tcp", m.addrs["admin"], config)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	io.WriteString(stream,
		"GET /v1/services/api HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n")
	if status, err := bufio.NewReader(stream).ReadString('\n'); status != "HTTP/1.1 200 OK\r\n" {
		t.Fatal(status, err)
	}

	direct := " --members " + m.addrs["members"] + " --member-tls-ca " + roots
	tokenWatch := startWatchCommand(t, "watch /v"+direct+" --member-token-file "+file("token"))
	certWatch := startWatchCommand(t, "watch /v"+direct+" --member-tls-cert "+web.Cert)
	tokenWatch("complete")
	certWatch("complete")

	// The open connections use the certificate from before the first renewal.
	expectCommand(t, ca+" --renew", 0, "")
	expectCommand(t, ca+" --revoke web", 0, "revoked")
	expectCommand(t, ca+" --renew", 0, "")
	write(t, file("tokens"), "# none\n")

	deadline := time.Now().Add(30 * time.Second)
	await := func(name string, closed func() bool) {
		t.Helper()
		for ; !closed(); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s is still connected", name)
			}
		}
	}
	for _, a := range agents {
		await("an agent", func() bool { return a.Member() == "" })
	}
	await("the ZooKeeper client", func() bool { return client.State() != zk.StateHasSession })
	stream.SetReadDeadline(deadline)
	if _, err := io.Copy(io.Discard, stream); os.IsTimeout(err) {
		t.Error("the admin client is still connected")
	}
	tokenWatch("rejected this agent")
	certWatch("may be revoked")
	_, _, stderr := runWithStdin("", splitCommand("ls /"+direct+" --member-tls-cert "+web.Cert)...)
	if strings.Count(stderr, "may be revoked") != 1 {
		t.Errorf("stderr = %q, want revocation named once", stderr)
	}
	ls := "ls / --members " + relay["agents"] + " --member-tls-ca " + roots
	expectCommand(t, ls+" --member-token-file "+file("token"), 1, "rejected")
	expectCommand(t, ls+" --member-tls-cert "+web.Cert, 1, "")

	expectCommand(t, ca+" --agent web", 1, "revoked")
	os.RemoveAll(file("web"))
	expectCommand(t, ca+" --agent web", 0, "created")
	expectCommand(t, ls+" --member-tls-cert "+web.Cert, 0, "zookeeper")
}

// startWatchCommand runs a command until the test ends. The returned function waits for a line of
// stdout or stderr that contains want.
func startWatchCommand(t *testing.T, args string) func(want string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		execute(ctx, newRoot(), splitCommand(args), w, w)
	}()
	t.Cleanup(func() {
		cancel()
		io.Copy(io.Discard, r)
	})
	lines := bufio.NewScanner(r)
	return func(want string) {
		t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), want) {
				return
			}
		}
		t.Fatalf("%s: no output contains %q", args, want)
	}
}
