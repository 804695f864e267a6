//go:build integration || long

package ownport

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/e2e/ports"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestClusterSharesPortsWithHTTPServers(t *testing.T) {
	key := writeFile(t, []byte(coord.NewKey()))
	memberTLS, agentTLS := newCertificates(t)
	for _, tc := range []struct {
		name   string
		member coord.Config
		agent  agent.TLS
	}{
		{"plaintext", coord.Config{}, agent.TLS{}},
		{"TLS", coord.Config{KeyFile: key, TLS: memberTLS}, agentTLS},
		{"fleet with TLS", coord.Config{Role: coord.Auto, KeyFile: key, TLS: memberTLS}, agentTLS},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			addrs := []string{must(ports.Free()), must(ports.Free()), must(ports.Free())}
			var nodes []*coord.Node
			for i, addr := range addrs {
				cfg := tc.member
				cfg.Name, cfg.Dir, cfg.Bind = fmt.Sprint("m", i), t.TempDir(), addr
				cfg.Join, cfg.BootstrapExpect = addrs, len(addrs)
				node := must(Open(ctx, startService(t, addr), cfg))
				defer node.Abort() // without a handover, which would wait for the other members
				nodes = append(nodes, node)
			}
			client := must(agent.Open(ctx,
				agent.Config{Members: addrs, TLS: tc.agent, Network: new(Tunnel)}))
			defer client.Close()

			// One route uses Raft, and the other gossip.
			for _, path := range []string{"/greeting", "/services/greeting"} {
				must(client.Put(ctx, path, []byte("hello")))
				for _, node := range nodes {
					awaitZnode(ctx, t, node, path)
				}
			}
			for _, addr := range addrs {
				response := must(http.Get("http://" + addr + "/hello"))
				body := must(io.ReadAll(response.Body))
				response.Body.Close()
				if string(body) != "hello" {
					t.Errorf("GET /hello at %s = %q, want hello", addr, body)
				}
			}

			if tc.member.Role == coord.Auto {
				return // the instances may not all vote yet
			}
			if err := nodes[0].Close(); err != nil {
				t.Fatal(err)
			}
			must(client.Put(ctx, "/later", nil))
			awaitZnode(ctx, t, nodes[1], "/later")
			if conn, err := new(Tunnel).Dial(ctx, addrs[0]); err == nil {
				conn.Close()
				t.Error("Dial to a closed member succeeded, want an error")
			}
		})
	}
}

func TestOpenRequiresKeyOnReachableAddress(t *testing.T) {
	cfg := coord.Config{Name: "one", Dir: t.TempDir(), Bind: ":8080"}
	if _, err := Open(t.Context(), http.NewServeMux(), cfg); !errors.Is(err, coord.ErrNoKey) {
		t.Errorf("Open() = %v, want ErrNoKey", err)
	}
}

// startService runs an HTTP server on addr until the test ends.
func startService(t *testing.T, addr string) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/hello", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") })
	server, l := &http.Server{Handler: mux}, must(net.Listen("tcp", addr))
	done := make(chan error)
	go func() { done <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Close()
		<-done
	})
	return mux
}

func awaitZnode(ctx context.Context, t *testing.T, client strata.Client, path string) {
	t.Helper()
	for event, err := range data.Watch(ctx, client, path) {
		if err != nil {
			t.Fatal(err)
		}
		if event.Kind == data.Present {
			return
		}
	}
	t.Fatalf("wait for %s: %v", path, ctx.Err())
}

// newCertificates creates the files that "strata ca" would.
func newCertificates(t *testing.T) (coord.TLS, agent.TLS) {
	writePEM := func(kind string, der []byte) string {
		return writeFile(t, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	var ca *x509.Certificate // the first certificate signs itself and the others
	var caKey ed25519.PrivateKey
	issue := func(name string, hosts ...string) (certFile, keyFile string) {
		public, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, DNSNames: hosts, BasicConstraintsValid: true,
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		}
		if ca == nil {
			c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign
			ca, caKey = c, private
		}
		return writePEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, c, ca, public, caKey))),
			writePEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private)))
	}
	caFile, _ := issue("ca")
	member, client := coord.TLS{CA: caFile}, agent.TLS{CA: caFile}
	member.Cert, member.Key = issue("member", "member.strata.internal")
	client.Cert, client.Key = issue("web")
	return member, client
}

func writeFile(t *testing.T, content []byte) string {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
