package peernet_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
)

// relay starts a relay whose upstream address is up().
func relay(t *testing.T, own *certs.Source, up func() string) *peernet.Relay {
	t.Helper()
	r, err := peernet.OpenRelay(peernet.System(), "127.0.0.1:0", peernet.RelayOptions{
		Certificates: own,
		Up: func(ctx context.Context) (net.Conn,
			error) {
			return peernet.System().Dial(ctx, up())
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// Members identify a relayed agent by its own credentials.
func TestRelayForwardsOnlyAuthenticatedAgents(t *testing.T) {
	a := newAuthority(t)
	host, err := a.Issue(certs.Holder{Name: "relay", Hosts: []string{"127.0.0.1"}}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	own := certs.Fixed(&certs.Pair{Own: *host, CA: a.pool()})
	secure, _ := openWith(t, peernet.Options{
		Certificates: a.certificates("one", true), Keys: peernet.Keys{bytes.Repeat([]byte{1}, 32)},
		AgentByToken: func(token string) (string, bool) { return "batch", token == "right" },
	})
	plain, _ := openWith(t, peernet.Options{})
	at := func(p *peernet.Port) func() string { return func() string { return p.Addr().String() } }
	near := relay(t, own, at(secure))
	far := relay(t, own, func() string { return near.Addr().String() })
	open := relay(t, nil, at(plain))
	var looped *peernet.Relay
	looped = relay(t, own, func() string { return looped.Addr().String() })

	dial := func(r *peernet.Relay, own *certs.Source) (net.Conn, error) {
		return peernet.DialAgent(t.Context(), peernet.System(), r.Addr().String(), own)
	}
	for name, c := range map[string]struct {
		relay   *peernet.Relay
		port    *peernet.Port
		agent   *certs.Source
		id      string
		wantErr string // empty if the dial succeeds
	}{
		"a certificate": {relay: near, port: secure, agent: a.agent("web"), id: "CN=web"},
		"two relays":    {relay: far, port: secure, agent: a.agent("web"), id: "CN=web"},
		"a token":       {relay: near, port: secure, agent: a.token("right"), id: "CN=batch"},
		"plain":         {relay: open, port: plain},
		"a wrong token": {relay: near, agent: a.token("wrong"),
			wantErr: "does not recognize the agent's token"},
		"plain to TLS": {relay: near, wantErr: "this relay accepts agents only over TLS"},
		"TLS to plain": {relay: open, agent: a.agent("web"), wantErr: "no certificates"},
		"relay loop": {relay: looped, agent: a.agent("web"),
			wantErr: "the relay reaches no member now"},
	} {
		t.Run(name, func(t *testing.T) {
			stream, err := dial(c.relay, c.agent)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("DialAgent() = %v, want an error containing %q", err, c.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			s := acceptAndExchange(t, c.port, peernet.Agents, stream)
			id, anonymous, err := peernet.AgentOf(s)
			if err != nil || id != c.id || anonymous != (c.id == "") || !peernet.Relayed(s) {
				t.Errorf("AgentOf() = %q, anonymous %v, %v with Relayed() = %v; want %q, relayed",
					id, anonymous, err, peernet.Relayed(s), c.id)
			}
			if peernet.Relayed(stream) {
				t.Error("Relayed() = true at the agent's end, want false")
			}
		})
	}

	var plainLooped *peernet.Relay
	plainLooped = relay(t, nil, func() string { return plainLooped.Addr().String() })
	for r, own := range map[*peernet.Relay]*certs.Source{looped: a.agent("web"), plainLooped: nil} {
		if _, err := dial(r, own); !errors.Is(err, peernet.ErrNoWayUp) {
			t.Errorf("dial through a relay loop = %v, want ErrNoWayUp", err)
		}
	}

	// A relay does not forward member protocols.
	member := peernet.NewDialer(peernet.System(), peernet.Options{})
	if c, err := member.Dial(t.Context(), peernet.Raft, open.Addr().String()); err == nil {
		var b [1]byte
		if _, err := c.Read(b[:]); err == nil {
			t.Error("the relay forwarded a member's stream, want it closed")
		}
		c.Close()
	}
}

func TestRelayFeedRequiresCertificatesOnBothEnds(t *testing.T) {
	a := newAuthority(t)
	issue := func(name string, hosts ...string) *certs.Source {
		c, err := a.Issue(certs.Holder{Name: name, Hosts: hosts}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return certs.Fixed(&certs.Pair{Own: *c, CA: a.pool()})
	}
	nowhere := func() string { return "" }
	right, wrong := relay(t, issue("relay", "127.0.0.1"), nowhere),
		relay(t, issue("other", "10.0.0.1"), nowhere)
	dial := func(r *peernet.Relay, own *certs.Source) (net.Conn, error) {
		return peernet.DialRelay(t.Context(), peernet.System(), r.Addr().String(), own)
	}
	c, err := dial(right, a.agent("web"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s, err := right.Feeds().Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if id, _, err := peernet.AgentOf(s); err != nil || id != "CN=web" {
		t.Errorf("AgentOf() = %q, %v; want CN=web", id, err)
	}
	if _, err := dial(wrong, a.agent("web")); !errors.Is(err, peernet.ErrCertificate) ||
		!strings.Contains(err.Error(), "is not valid for 127.0.0.1") {
		t.Errorf("DialRelay with a certificate for another host = %v, want ErrCertificate", err)
	}
	if _, err := dial(right, a.token("right")); err == nil ||
		!strings.Contains(err.Error(), "present a certificate") {
		t.Errorf("DialRelay with only a token = %v, want an error that requires a certificate", err)
	}

}
