package discoverydns_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

const holdTime, maxHeld = 2 * time.Second, 4096

// outage is the state of a cluster as its agent sees it.
type outage int32

const (
	available outage = iota
	refusing         // reads fail immediately
	silent           // reads block
)

// flakyNode is a discovery.Reader whose reads can fail.
type flakyNode struct {
	tree  tree
	state atomic.Int32 // an outage
}

func (n *flakyNode) Tier() tiers.Tier { return flakyTier{n.tree.tier, n} }

type flakyTier struct {
	tiers.Tier
	node *flakyNode
}

func (f flakyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	for outage(f.node.state.Load()) == silent {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return tiers.View{}, ctx.Err()
		}
	}
	if outage(f.node.state.Load()) == refusing {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return f.Tier.Read(ctx, q)
}

// heldSite is a server, without a catalog at first, for the services "api" and "db".
type heldSite struct {
	server   *discoverydns.Server
	node     *flakyNode
	services *catalog.Catalog
	network  string // of the queries that expect sends
}

func withHeldSite(t *testing.T, f func(*testing.T, heldSite)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x, _ := openCatalog(t)
		x.put("api", "", "api/10.0.0.1:1", "", "db", "", "db/10.0.0.2:1", "")
		node := &flakyNode{tree: x}
		services, err := catalog.Open(catalog.Config{Node: node})
		if err != nil {
			t.Fatal(err)
		}
		defer services.Close()
		s, err := discoverydns.New(discoverydns.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		synctest.Wait()
		f(t, heldSite{s, node, services, "udp"})
	})
}

// expect queries the address of a name, and checks the response and how long it takes.
func (h heldSite) expect(t *testing.T, name, want string, earliest, latest time.Duration) {
	t.Helper()
	start := time.Now()
	got := formatResponse(queryOver(t, h.network, h.server, question(name, dns.TypeA)))
	if took := time.Since(start); got != want || took < earliest || took > latest {
		t.Errorf("A %s = %q after %v, want %q after %v to %v", name, got, took, want, earliest, latest)
	}
}

func TestQueryIsHeldUntilServicesAreSet(t *testing.T) {
	withHeldSite(t, func(t *testing.T, h heldSite) {
		h.expect(t, "example.com.", "REFUSED", 0, 0)
		h.expect(t, "services.strata.", "", 0, 0)
		h.expect(t, "api.services.strata.", "SERVFAIL", holdTime, holdTime)

		time.AfterFunc(time.Second, func() { h.server.SetServices(h.services) })
		h.expect(t, "api.services.strata.", "A 10.0.0.1", time.Second, time.Second)
		h.expect(t, "none.services.strata.", "NXDOMAIN", 0, 0)
		h.server.SetServices(h.services) // has no effect
	})
}

func TestQueryForUnreadServiceIsHeldDuringOutage(t *testing.T) {
	for name, state := range map[string]outage{"refusing": refusing, "silent": silent} {
		t.Run(name, func(t *testing.T) {
			withHeldSite(t, func(t *testing.T, h heldSite) {
				h.network = "tcp"
				h.server.SetServices(h.services)
				h.expect(t, "api.services.strata.", "A 10.0.0.1", 0, 0)
				h.node.state.Store(int32(state))
				h.expect(t, "api.services.strata.", "A 10.0.0.1", 0, 0)
				h.expect(t, "none.services.strata.", "NXDOMAIN", 0, 0)
				h.expect(t, "db.services.strata.", "SERVFAIL", holdTime, holdTime)

				time.AfterFunc(time.Second, func() { h.node.state.Store(int32(available)) })
				h.expect(t, "db.services.strata.", "A 10.0.0.2", time.Second, 1200*time.Millisecond)
			})
		})
	}
}

func TestUDPQueryFailsAsSoonAsItsReadDoes(t *testing.T) {
	withHeldSite(t, func(t *testing.T, h heldSite) {
		h.server.SetServices(h.services)
		h.node.state.Store(int32(refusing))
		h.expect(t, "db.services.strata.", "SERVFAIL", 0, 0)
		h.node.state.Store(int32(silent))
		h.expect(t, "api.services.strata.", "SERVFAIL", holdTime, holdTime)
	})
}

func TestHeldQueriesAreLimitedAndDoNotAffectOthers(t *testing.T) {
	withHeldSite(t, func(t *testing.T, h heldSite) {
		h.network = "tcp"
		h.server.SetServices(h.services)
		h.expect(t, "api.services.strata.", "A 10.0.0.1", 0, 0)
		h.node.state.Store(int32(refusing))
		var held sync.WaitGroup
		for range maxHeld {
			held.Go(func() { h.expect(t, "db.services.strata.", "SERVFAIL", holdTime, holdTime) })
		}
		synctest.Wait()

		for range 20 {
			h.expect(t, "db.services.strata.", "SERVFAIL", 0, 0)
			h.expect(t, "api.services.strata.", "A 10.0.0.1", 0, 0)
			h.expect(t, "none.services.strata.", "NXDOMAIN", 0, 0)
		}
		held.Wait()
		h.expect(t, "db.services.strata.", "SERVFAIL", holdTime, holdTime)
	})
}

func TestCloseFailsHeldQuery(t *testing.T) {
	withHeldSite(t, func(t *testing.T, h heldSite) {
		time.AfterFunc(time.Second, func() { h.server.Close() })
		h.expect(t, "api.services.strata.", "SERVFAIL", time.Second, time.Second)
	})
}

// dial connects to the server as a TCP client.
func (h heldSite) dial(t *testing.T) *dns.Conn {
	near, far := net.Pipe()
	var served sync.WaitGroup
	served.Go(func() { h.server.ServeStream(far) })
	t.Cleanup(func() {
		near.Close()
		served.Wait()
	})
	return &dns.Conn{Conn: near}
}

func TestHeldQueriesDoNotDelayOthersOnTheirTCPConnection(t *testing.T) {
	withHeldSite(t, func(t *testing.T, h heldSite) {
		const pipelined = 100
		conn, start := h.dial(t), time.Now()
		send := func(name string) {
			if err := conn.WriteMsg(question(name, dns.TypeA)); err != nil {
				t.Fatalf("send the query for %s: %v", name, err)
			}
		}
		receive := func(want string, after time.Duration) {
			t.Helper()
			m, err := conn.ReadMsg()
			if took := time.Since(start); err != nil || formatResponse(m) != want || took != after {
				t.Fatalf("response = %v, %v after %v, want %s after %v", m, err, took, want, after)
			}
		}

		for range pipelined {
			send("api.services.strata.")
		}
		send("example.com.")
		receive("REFUSED", 0)
		for range pipelined {
			receive("SERVFAIL", holdTime)
		}
		if got := h.server.Answers(); got["SERVFAIL"] != pipelined || got["REFUSED"] != 1 {
			t.Errorf("Answers() = %v, want %d SERVFAIL and 1 REFUSED", got, pipelined)
		}

		send("api.services.strata.")
		h.server.SetServices(h.services)
		receive("A 10.0.0.1", holdTime)
		if _, err := conn.ReadMsg(); !errors.Is(err, io.EOF) || time.Since(start) != holdTime+10*time.Second {
			t.Errorf("idle connection: %v after %v, want EOF after 12s", err, time.Since(start))
		}
	})
}

func TestCloseDisconnectsTCPClientWithoutSERVFAIL(t *testing.T) {
	withHeldSite(t, func(t *testing.T, h heldSite) {
		conn, start := h.dial(t), time.Now()
		if err := conn.WriteMsg(question("api.services.strata.", dns.TypeA)); err != nil {
			t.Fatal(err)
		}
		h.server.Close()
		if m, err := conn.ReadMsg(); !errors.Is(err, io.EOF) || time.Since(start) > 0 {
			t.Errorf("response = %v, %v after %v, want EOF immediately", m, err, time.Since(start))
		}
	})
}

func TestHeldQueryIsAnsweredAfterTCPClientHalfCloses(t *testing.T) {
	t.Parallel()
	x, services := openCatalog(t)
	x.put("api", "", "api/10.0.0.1:1", "")
	s := listen(t, nil)
	conn := dialServer(t, s, "tcp")
	if err := conn.WriteMsg(question("api.services.strata.", dns.TypeA)); err != nil {
		t.Fatal(err)
	}
	if err := conn.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	s.SetServices(services)
	if m, err := conn.ReadMsg(); err != nil || formatResponse(m) != "A 10.0.0.1" {
		t.Errorf("response = %v, %v, want the address", m, err)
	}
}

func dialServer(t *testing.T, s *discoverydns.Server, network string) *dns.Conn {
	t.Helper()
	conn, err := dns.Dial(network, s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestMalformedQueriesAreRejectedAlikeOverUDPAndTCP(t *testing.T) {
	t.Parallel()
	s := listen(t, nil)
	pack := func(change func(*dns.Msg)) []byte {
		q := question("api.services.strata.", dns.TypeA)
		change(q)
		data, err := q.Pack()
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	valid := pack(func(*dns.Msg) {})
	ignored := [][]byte{valid[:5], pack(func(q *dns.Msg) { q.Response = true })}
	for name, c := range map[string]struct {
		data []byte
		want int
	}{
		"truncated name": {valid[:20], dns.RcodeFormatError},
		"only a header":  {valid[:12], dns.RcodeFormatError},
		"no question":    {pack(func(q *dns.Msg) { q.Question = nil }), dns.RcodeFormatError},
		"two questions": {pack(func(q *dns.Msg) { q.Question = append(q.Question, q.Question[0]) }),
			dns.RcodeFormatError},
		"update": {pack(func(q *dns.Msg) { q.Opcode = dns.OpcodeUpdate }), dns.RcodeNotImplemented},
	} {
		for _, network := range []string{"udp", "tcp"} {
			conn := dialServer(t, s, network)
			for _, data := range append(ignored, c.data) {
				if _, err := conn.Write(data); err != nil {
					t.Fatal(err)
				}
			}
			m, err := conn.ReadMsg()
			if err != nil || m.Rcode != c.want || m.Id != binary.BigEndian.Uint16(c.data) {
				t.Errorf("%s over %s: response = %v, %v, want %s", name, network, m, err,
					dns.RcodeToString[c.want])
			}
		}
	}
}
