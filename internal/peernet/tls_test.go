package peernet_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
)

// authority issues certificates for a test.
type authority struct {
	t *testing.T
	*certs.Authority
}

func newAuthority(t *testing.T) authority {
	t.Helper()
	a, err := certs.NewAuthority("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return authority{t, a}
}

func (a authority) issue(name string, member bool) tls.Certificate {
	a.t.Helper()
	c, err := a.Issue(certs.Holder{Name: name, Member: member}, time.Hour)
	if err != nil {
		a.t.Fatal(err)
	}
	return *c
}

func (a authority) pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.Cert)
	return pool
}

func (a authority) certificates(name string, member bool) *certs.Source {
	return certs.Fixed(&certs.Pair{Own: a.issue(name, member), CA: a.pool()})
}

func (a authority) agent(name string) *certs.Source { return a.certificates(name, false) }

// token is an agent that has one.
func (a authority) token(token string) *certs.Source {
	return certs.Fixed(&certs.Pair{CA: a.pool(), Token: token})
}

// log is what a Port logs.
type log struct {
	mu    sync.Mutex
	text  bytes.Buffer
	lines chan struct{} // one for each that was written, as far as there is room
}

func (l *log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.lines <- struct{}{}:
	default:
	}
	return l.text.Write(b)
}

func (l *log) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), s)
}

func openWith(t *testing.T, o peernet.Options) (*peernet.Port, *log) {
	t.Helper()
	l := &log{lines: make(chan struct{}, 1)}
	o.Logger = slog.New(slog.NewTextHandler(l, nil))
	p, err := peernet.Open(peernet.System(), "127.0.0.1:0", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p, l
}

// speaks sends a word each way, and returns the accepted side.
func speaks(t *testing.T, p *peernet.Port, proto peernet.Protocol, c net.Conn) net.Conn {
	t.Helper()
	t.Cleanup(func() { c.Close() })
	s, err := p.Listener(proto).Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	for _, way := range [][2]net.Conn{{c, s}, {s, c}} {
		if _, err := way[0].Write([]byte("word")); err != nil {
			t.Fatal(err)
		}
		var b [4]byte
		if _, err := io.ReadFull(way[1], b[:]); err != nil || string(b[:]) != "word" {
			t.Fatalf("%q, %v", b, err)
		}
	}
	return s
}

// TestAgents: who gets a stream of an agent, and what the others are told.
func TestAgents(t *testing.T) {
	a, other := newAuthority(t), newAuthority(t)
	keys := peernet.Keys{bytes.Repeat([]byte{1}, 32)}
	member := a.certificates("one", true)
	old, err := a.Issue(certs.Holder{Name: "web"}, -time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	tokens := func(token string) (string, bool) { return "web", token == "right" }
	for name, c := range map[string]struct {
		port  peernet.Options
		agent *certs.Source
		id    string // of the accepted side
		why   string // the dialer is told; empty: it gets a stream
		quiet bool   // the dialer finds out by itself
	}{
		"plain":                      {port: peernet.Options{}},
		"TLS":                        {port: peernet.Options{Certificates: member}, agent: a.agent("web"), id: "CN=web"},
		"TLS with a key":             {port: peernet.Options{Certificates: member, Keys: keys}, agent: a.agent("web"), id: "CN=web"},
		"plain to a key":             {port: peernet.Options{Keys: keys}, why: "no certificates"},
		"TLS to a key":               {port: peernet.Options{Keys: keys}, agent: a.agent("web"), why: "no certificates"},
		"TLS to plain":               {port: peernet.Options{}, agent: a.agent("web"), why: "no certificates"},
		"plain to TLS":               {port: peernet.Options{Certificates: member}, why: "only over TLS"},
		"plain to a key and TLS":     {port: peernet.Options{Certificates: member, Keys: keys, Mixed: true}, why: "only over TLS"},
		"plain where both are taken": {port: peernet.Options{Certificates: member, Mixed: true}},
		"a certificate of another CA": {
			port:  peernet.Options{Certificates: member},
			agent: certs.Fixed(&certs.Pair{Own: other.issue("web", false), CA: a.pool()}),
			why:   "the peer rejected this certificate",
		},
		"no certificate": {port: peernet.Options{Certificates: member}, agent: a.token(""), why: "present a certificate or a token"},
		"an expired certificate": {
			port: peernet.Options{Certificates: member}, agent: certs.Fixed(&certs.Pair{Own: *old, CA: a.pool()}), why: "renew it", quiet: true,
		},
		"another CA": {port: peernet.Options{Certificates: member}, agent: other.agent("web"), why: "was signed by another CA"},
		"a token": {
			port: peernet.Options{Certificates: member, Keys: keys, AgentByToken: tokens}, agent: a.token("right"), id: "CN=web",
		},
		"a wrong token":         {port: peernet.Options{Certificates: member, AgentByToken: tokens}, agent: a.token("wrong"), why: "does not recognize the agent's token"},
		"a token for nobody":    {port: peernet.Options{Certificates: member}, agent: a.token("right"), why: "does not recognize the agent's token"},
		"a token to no TLS":     {port: peernet.Options{AgentByToken: tokens}, agent: a.token("right"), why: "no certificates"},
		"a token to a stranger": {port: peernet.Options{Certificates: member}, agent: other.token("right"), why: "was signed by another CA"},
		"an agent that listens": {
			port:  peernet.Options{Certificates: a.certificates("web", false)},
			agent: a.agent("web"), why: certs.MemberName,
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, log := openWith(t, c.port)
			stream, err := peernet.DialAgent(t.Context(), peernet.System(), p.Addr().String(), c.agent)
			if c.why != "" {
				if err == nil || !strings.Contains(err.Error(), c.why) {
					t.Errorf("%v", err)
				}
				want := 0
				if !c.quiet {
					<-log.lines
					want = 1
				}
				if p.Close(); log.count("level=WARN") != want {
					t.Errorf("log: %s", log.text.String())
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			s := speaks(t, p, peernet.Agents, stream)
			if id, anybody, err := peernet.AgentOf(s); err != nil || id != c.id || anybody != (c.id == "") {
				t.Errorf("it is %q, %v, %v; want %q", id, anybody, err, c.id)
			}
		})
	}
}

// TestMembersByTLS: which members speak with each other, and whether inside TLS.
func TestMembersByTLS(t *testing.T) {
	a := newAuthority(t)
	keys := peernet.Keys{bytes.Repeat([]byte{1}, 32)}
	const none, mixed, only = "no certificates", "both", "only over TLS"
	of := func(kind string, keys peernet.Keys) peernet.Options {
		o := peernet.Options{Keys: keys, Mixed: kind == mixed}
		if kind != none {
			o.Certificates = a.certificates(kind, true)
		}
		return o
	}
	for _, keys := range []peernet.Keys{nil, keys} {
		for _, dialer := range []string{none, mixed, only} {
			for _, listener := range []string{none, mixed, only} {
				p, _ := openWith(t, of(listener, keys))
				q, _ := openWith(t, of(dialer, keys))
				c, err := q.Dial(t.Context(), peernet.Strong, p.Addr().String())
				if dialer == only && listener == none {
					if !errors.Is(err, peernet.ErrNoTLS) {
						t.Errorf("%s to %s: %v", dialer, listener, err)
					}
					continue
				}
				if dialer == none && listener == only && keys != nil {
					if !errors.Is(err, peernet.ErrCertificate) {
						t.Errorf("%s to %s: %v", dialer, listener, err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("%s to %s: %v", dialer, listener, err)
				}
				if dialer == none && listener == only {
					if n, err := c.Read(make([]byte, 1)); err == nil {
						t.Errorf("%s to %s: heard %d bytes", dialer, listener, n)
					}
					c.Close()
					continue
				}
				s := speaks(t, p, peernet.Strong, c)
				inside := dialer != none && listener != none
				if (peernet.PeerCertificate(s) != nil) != inside || (peernet.PeerCertificate(c) != nil) != inside {
					t.Errorf("%s to %s: TLS is not %v", dialer, listener, inside)
				}
			}
		}
	}
}

// TestAgentsAreNoMembers: an agent's certificate opens no members' stream, with the key or without.
func TestAgentsAreNoMembers(t *testing.T) {
	a := newAuthority(t)
	keys := peernet.Keys{bytes.Repeat([]byte{1}, 32)}
	for _, keys := range []peernet.Keys{nil, keys} {
		p, log := openWith(t, peernet.Options{Certificates: a.certificates("one", true), Keys: keys})
		q, _ := openWith(t, peernet.Options{Certificates: a.certificates("web", false), Keys: keys})
		for _, proto := range []peernet.Protocol{peernet.Raft, peernet.Gossip, peernet.Strong, peernet.Records, peernet.Sessions, peernet.Hello} {
			c, err := q.Dial(t.Context(), proto, p.Addr().String())
			if err != nil {
				continue
			}
			if n, err := c.Read(make([]byte, 1)); err == nil {
				t.Errorf("%v: heard %d bytes", proto, n)
			}
			c.Close()
		}
		if n := log.count("is not a member certificate"); n != 1 {
			t.Errorf("told %d times: %s", n, log.text.String())
		}
		if _, err := p.Dial(t.Context(), peernet.Strong, q.Addr().String()); !errors.Is(err, peernet.ErrCertificate) {
			t.Errorf("a member dials an agent: %v", err)
		}
	}
}
