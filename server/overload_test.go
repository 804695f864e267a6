package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/turntest"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

func turnsOf(node tiers.Provider) *turns.Node { return turns.Of(tally.Below(node.Tier())) }

func TestEveryListenerTakesTurnsFromItsNode(t *testing.T) {
	t.Parallel()
	ca, err := certs.NewAuthority("test", certs.Year)
	if err != nil {
		t.Fatal(err)
	}
	own, cfg := issueFiles(t, ca, certs.Holder{Name: "one", Member: true}, certs.Year), memberConfig(t)
	cfg.TLS = coord.TLS{Cert: own.Cert, Key: own.Key, CA: own.CA}
	member := openNode(t, cfg)
	relay, err := agent.Open(t.Context(), agent.Config{
		Members: []string{member.Addr().String()}, Listen: "127.0.0.1:0",
		TLS: issueFiles(t, ca, certs.Holder{Name: "relay"}, certs.Year),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { relay.Close() })
	for name, c := range map[string]struct {
		node     Node
		peer     net.Addr
		preamble []byte
	}{
		"member": {member, member.Addr(), nil},
		"relay":  {relay, relay.Addr(), []byte{byte(peernet.Feeds)}},
	} {
		srv := start(t, c.node, Config{
			ZKTLSListen: "127.0.0.1:0", ZK: ZKConfig{CertFile: own.Cert, KeyFile: own.Key},
			AdminListen: "127.0.0.1:0", Admin: AdminConfig{CertFile: own.Cert, KeyFile: own.Key},
		})
		release := turntest.Occupy(t, turnsOf(c.node).Handshakes)
		results := make(chan error, 3)
		for _, addr := range []net.Addr{c.peer, srv.zkTLSListener.Addr(), srv.Addrs().Admin} {
			raw, err := net.Dial("tcp", addr.String())
			if err != nil {
				t.Fatal(err)
			}
			defer raw.Close()
			if addr == c.peer {
				raw.Write(c.preamble)
			}
			go func() { results <- tls.Client(raw, &tls.Config{InsecureSkipVerify: true}).Handshake() }()
		}
		polltest.UntilNoError(t, name+"'s handshakes", time.Millisecond, time.Minute, func() error {
			if got := srv.throttledWork()[1]; got.Kind != "handshake" || got.Delayed < 1+3 {
				return fmt.Errorf("status = %+v, want three more delayed handshakes", got)
			}
			return nil
		})
		release()
		if err := errors.Join(<-results, <-results, <-results); err != nil {
			t.Errorf("%s: handshakes after the wait: %v", name, err)
		}
	}
}

func TestOnlySubtreeReadsWaitAtABusyMember(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		member, client := c.Node(0), c.Agent(c.AddAgent())
		srv := start(t, member, Config{})
		paths := []string{"/a", "/config/a", "/services/a"}
		for _, path := range paths {
			if _, err := member.Put(t.Context(), path, []byte("value")); err != nil {
				t.Fatal(err)
			}
		}
		held, err := lock.New(client, "/locks/a").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		pool := turnsOf(member).SubtreeReads
		release := turntest.Occupy(t, pool)

		var waiting int
		results := make(chan error, 100)
		for _, node := range []data.Tree{member, client} {
			for _, path := range paths {
				for _, q := range []tiers.Query{{Fresh: true}, {Prefix: true}, {}} {
					q.Path, q.Want = path, tiers.WantSubtree
					waiting++
					go func() {
						v, err := node.Tier().Read(t.Context(), q)
						if err == nil && !slices.Equal(v.Children, []string{path}) {
							err = fmt.Errorf("paths = %q, want only %s", v.Children, path)
						}
						results <- err
					}()
				}
				// An abandoned read must leave the queue.
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if _, err := data.GetSubtree(ctx, node, path); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("GetSubtree(%s) = %v, want a timeout", path, err)
				}
				cancel()
				if _, _, err := member.Get(t.Context(), path); err != nil {
					t.Errorf("Get(%s): %v", path, err)
				}
				ordered := node.Tier().Follow(t.Context(), tiers.Query{Path: path, Want: tiers.WantSubtree}, nil)
				if _, err := ordered.Wait(t.Context()); err != nil {
					t.Errorf("ordered read of %s: %v", path, err)
				}
			}
		}
		time.Sleep(15 * time.Second)
		if got := pool.Stats().Waiting; got != waiting {
			t.Errorf("%d reads are waiting, want %d", got, waiting)
		}
		if err := context.Cause(held.Context()); err != nil {
			t.Errorf("the lock was lost: %v", err)
		}
		checkStatus := func(overloaded bool) {
			t.Helper()
			if s := member.Status(); s.Overloaded != overloaded || !s.Ready {
				t.Errorf("Overloaded, Ready = %v, %v; want %v, true", s.Overloaded, s.Ready, overloaded)
			}
			body := get(t, srv, "/v1/status")
			if want := fmt.Sprintf("%d subtree reads are waiting", waiting); strings.Contains(body, want) != overloaded {
				t.Errorf("status = %s, want the warning %q: %v", body, want, overloaded)
			}
		}
		checkStatus(true)
		want := fmt.Sprintf(`strata_throttled_work_total{kind="subtree_read",outcome="delayed"} %d`,
			1+waiting+2*len(paths))
		if body := get(t, srv, "/metrics"); !strings.Contains(body, want) {
			t.Errorf("the metrics lack %s", want)
		}

		release()
		for range waiting {
			if err := <-results; err != nil {
				t.Errorf("subtree read after the wait: %v", err)
			}
		}
		time.Sleep(5 * time.Second) // the handler caches the status
		checkStatus(false)
	})
}

// get returns the body of the admin handler's response.
func get(t *testing.T, srv *Server, path string) string {
	w := httptest.NewRecorder()
	local := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, local)
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	r.RemoteAddr = "127.0.0.1:1"
	srv.AdminHandler().ServeHTTP(w, r)
	return w.Body.String()
}
