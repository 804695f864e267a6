package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// shortLifetime is a lifetime with which a new certificate is already expiring.
const shortLifetime = 48 * time.Hour

// issueFiles writes a certificate for 127.0.0.1, its key and its CA to files.
func issueFiles(t *testing.T, ca *certs.Authority, h certs.Holder, lifetime time.Duration) agent.TLS {
	t.Helper()
	h.Hosts = []string{"127.0.0.1"}
	c, err := ca.Issue(h, lifetime)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	save := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		write(t, path, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
		return path
	}
	return agent.TLS{
		Cert: save("CERTIFICATE", c.Leaf.Raw), Key: save("PRIVATE KEY", key),
		CA: save("CERTIFICATE", ca.Cert.Raw),
	}
}

// wantExpiring waits until the status of s lists exactly the given clients, each formatted as
// "LISTENER SUBJECT HOST".
func wantExpiring(t *testing.T, s *Server, want ...string) {
	t.Helper()
	polltest.UntilNoError(t, "expiring certificates", 20*time.Millisecond, time.Minute, func() error {
		var got []string
		for _, e := range s.status().ExpiringCertificates {
			for _, c := range e.First {
				host, _, _ := strings.Cut(c.Address, ":")
				got = append(got, e.Listener+" "+c.Subject+" "+host)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func TestStatusListsExpiringCertificatesOfEveryListener(t *testing.T) {
	t.Parallel()
	ca, err := certs.NewAuthority("test", certs.Year)
	if err != nil {
		t.Fatal(err)
	}
	own, cfg := issueFiles(t, ca, certs.Holder{Name: "one", Member: true}, certs.Year), memberConfig(t)
	cfg.TLS = coord.TLS{Cert: own.Cert, Key: own.Key, CA: own.CA}
	node := openNode(t, cfg)
	member := start(t, node, Config{
		ZKTLSListen: "127.0.0.1:0", ZK: ZKConfig{CertFile: own.Cert, KeyFile: own.Key, CAFile: own.CA},
		AdminListen: "127.0.0.1:0", SuperUsers: []tiers.Identity{{Scheme: "x509", ID: "CN=operator"}},
		Admin: AdminConfig{CertFile: own.Cert, KeyFile: own.Key, CAFile: own.CA},
	})
	openAgent := func(name string, lifetime time.Duration, upstream net.Addr, listen string) *agent.Agent {
		a, err := agent.Open(t.Context(), agent.Config{
			Members: []string{upstream.String()}, Listen: listen, Mirror: []string{"/config"},
			TLS: issueFiles(t, ca, certs.Holder{Name: name}, lifetime),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { a.Close() })
		return a
	}
	dial := func(name string, lifetime time.Duration, addr net.Addr) net.Conn {
		cert, err := ca.Issue(certs.Holder{Name: name}, lifetime)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(ca.Cert)
		c, err := tls.Dial("tcp", addr.String(),
			&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{*cert}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	relayNode := openAgent("relay", certs.Year, node.Addr(), "127.0.0.1:0")
	relay := start(t, relayNode, Config{})

	connectAll := func(lifetime time.Duration) (disconnect func()) {
		direct := openAgent("direct", lifetime, node.Addr(), "")
		relayed := openAgent("relayed", lifetime, relayNode.Addr(), "")
		zk, err := zkclient.Dial(t.Context(), func(context.Context, string) (net.Conn, error) {
			return dial("app", lifetime, member.zkTLSListener.Addr()), nil
		}, "", zkclient.Session{Timeout: 40 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		operator := dial("operator", lifetime, member.Addrs().Admin)
		// A request turns the connection into an idle one, which has a longer timeout.
		fmt.Fprint(operator, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		return func() {
			operator.Close()
			zk.Close()
			relayed.Close()
			direct.Close()
		}
	}
	disconnect := connectAll(shortLifetime)
	wantExpiring(t, member, "admin CN=operator 127.0.0.1", "agent CN=direct 127.0.0.1",
		"agent CN=relayed via relay 127.0.0.1", "zookeeper CN=app 127.0.0.1")
	wantExpiring(t, relay, "agent CN=relayed 127.0.0.1")

	disconnect()
	defer connectAll(certs.Year)()
	wantExpiring(t, member)
	wantExpiring(t, relay)
}

func TestRenewedAgentsLeaveStatusAndKeepConnections(t *testing.T) {
	t.Parallel()
	ca, err := certs.NewAuthority("test", certs.Year)
	if err != nil {
		t.Fatal(err)
	}
	own, cfg := issueFiles(t, ca, certs.Holder{Name: "one", Member: true}, certs.Year), memberConfig(t)
	cfg.TLS = coord.TLS{Cert: own.Cert, Key: own.Key, CA: own.CA}
	node := openNode(t, cfg)
	member := start(t, node, Config{})
	files := make(map[string]agent.TLS)
	for _, name := range []string{"embedded", "relay", "relayed"} {
		files[name] = issueFiles(t, ca, certs.Holder{Name: name}, shortLifetime)
	}
	openAgent := func(name string, upstream net.Addr, listen string) *agent.Agent {
		a, err := agent.Open(t.Context(), agent.Config{
			Members: []string{upstream.String()}, Listen: listen, Mirror: []string{"/config"}, TLS: files[name],
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { a.Close() })
		return a
	}
	relayNode := openAgent("relay", node.Addr(), "127.0.0.1:0")
	relay, relayed := start(t, relayNode, Config{}), openAgent("relayed", relayNode.Addr(), "")
	f := files["embedded"]
	embedded := openNode(t, coord.Config{
		Role: coord.Agent, Join: []string{node.Addr().String()}, TLS: coord.TLS{Cert: f.Cert, Key: f.Key, CA: f.CA},
	})
	wantExpiring(t, member, "agent CN=embedded 127.0.0.1", "agent CN=relay 127.0.0.1",
		"agent CN=relayed via relay 127.0.0.1")
	wantExpiring(t, relay, "agent CN=relayed 127.0.0.1")
	reconnects := func() int {
		return int(relayNode.Stats().Reconnects + relayed.Stats().Reconnects + embedded.Stats().Reconnects)
	}
	before := reconnects()

	for name, old := range files {
		renewed := issueFiles(t, ca, certs.Holder{Name: name}, certs.Year)
		if err := errors.Join(os.Rename(renewed.Key, old.Key), os.Rename(renewed.Cert, old.Cert)); err != nil {
			t.Fatal(err)
		}
	}
	wantExpiring(t, member)
	wantExpiring(t, relay)
	if got := reconnects(); got != before {
		t.Errorf("reconnects after the renewal = %d, want %d", got, before)
	}
}
