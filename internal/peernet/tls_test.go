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

// token returns the credentials of an agent that authenticates with a token.
func (a authority) token(token string) *certs.Source {
	return certs.Fixed(&certs.Pair{CA: a.pool(), Token: token})
}

// log collects a Port's log output.
type log struct {
	mu    sync.Mutex
	text  bytes.Buffer
	lines chan struct{} // signaled after each write, unless a signal is pending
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

// acceptAndExchange accepts the other end of c, sends data in both directions, and returns that
// end.
func acceptAndExchange(t *testing.T, p *peernet.Port, proto peernet.Protocol, c net.Conn) net.Conn {
	t.Helper()
	t.Cleanup(func() { c.Close() })
	s, err := p.Listener(proto).Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	for _, ends := range [][2]net.Conn{{c, s}, {s, c}} {
		if _, err := ends[0].Write([]byte("word")); err != nil {
			t.Fatal(err)
		}
		var b [4]byte
		if _, err := io.ReadFull(ends[1], b[:]); err != nil || string(b[:]) != "word" {
			t.Fatalf("read = %q, %v; want word", b, err)
		}
	}
	return s
}

func TestAgentAuthenticationAcceptsOrExplainsRejection(t *testing.T) {
	a, other := newAuthority(t), newAuthority(t)
	keys := peernet.Keys{bytes.Repeat([]byte{1}, 32)}
	member := a.certificates("one", true)
	old, err := a.Issue(certs.Holder{Name: "web"}, -time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	tokens := func(token string) (string, bool) { return "web", token == "right" }
	for name, c := range map[string]struct {
		port    peernet.Options
		agent   *certs.Source
		id      string // the identity that the member sees
		wantErr string // empty if the dial succeeds
		quiet   bool   // the dialer fails locally, so the member logs nothing
	}{
		"plain": {port: peernet.Options{}},
		"TLS": {port: peernet.Options{Certificates: member},
			agent: a.agent("web"), id: "CN=web"},
		"TLS with a key": {port: peernet.Options{Certificates: member, Keys: keys},
			agent: a.agent("web"), id: "CN=web"},
		"plain to a key": {port: peernet.Options{Keys: keys}, wantErr: "no certificates"},
		"TLS to a key": {port: peernet.Options{Keys: keys}, agent: a.agent("web"),
			wantErr: "no certificates"},
		"TLS to plain": {port: peernet.Options{}, agent: a.agent("web"),
			wantErr: "no certificates"},
		"plain to TLS": {port: peernet.Options{Certificates: member}, wantErr: "only over TLS"},
		"plain to a key and TLS": {port: peernet.Options{Certificates: member, Keys: keys,
			Mixed: true}, wantErr: "only over TLS"},
		"plain to mixed": {port: peernet.Options{Certificates: member, Mixed: true}},
		"a certificate of another CA": {
			port:    peernet.Options{Certificates: member},
			agent:   certs.Fixed(&certs.Pair{Own: other.issue("web", false), CA: a.pool()}),
			wantErr: "the peer rejected this certificate",
		},
		"no certificate": {port: peernet.Options{Certificates: member}, agent: a.token(""),
			wantErr: "present a certificate or a token"},
		"an expired certificate": {
			port:  peernet.Options{Certificates: member},
			agent: certs.Fixed(&certs.Pair{Own: *old, CA: a.pool()}), wantErr: "renew it", quiet: true,
		},
		"another CA": {port: peernet.Options{Certificates: member}, agent: other.agent("web"),
			wantErr: "was signed by another CA"},
		"a token": {
			port:  peernet.Options{Certificates: member, Keys: keys, AgentByToken: tokens},
			agent: a.token("right"), id: "CN=web",
		},
		"a wrong token": {port: peernet.Options{Certificates: member, AgentByToken: tokens},
			agent: a.token("wrong"), wantErr: "does not recognize the agent's token"},
		"tokens disabled": {port: peernet.Options{Certificates: member},
			agent: a.token("right"), wantErr: "does not recognize the agent's token"},
		"a token to no TLS": {port: peernet.Options{AgentByToken: tokens},
			agent: a.token("right"), wantErr: "no certificates"},
		"a token, another CA": {port: peernet.Options{Certificates: member},
			agent: other.token("right"), wantErr: "was signed by another CA"},
		"the listener is an agent": {
			port:  peernet.Options{Certificates: a.certificates("web", false)},
			agent: a.agent("web"), wantErr: certs.MemberName,
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, log := openWith(t, c.port)
			stream, err := peernet.DialAgent(t.Context(), peernet.System(), p.Addr().String(), c.agent)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("DialAgent() = %v, want an error containing %q", err, c.wantErr)
				}
				want := 0
				if !c.quiet {
					<-log.lines
					want = 1
				}
				if p.Close(); log.count("level=WARN") != want {
					t.Errorf("log = %s, want %d warnings", log.text.String(), want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			s := acceptAndExchange(t, p, peernet.Agents, stream)
			if id, anonymous, err := peernet.AgentOf(s); err != nil || id != c.id ||
				anonymous != (c.id == "") {
				t.Errorf("AgentOf() = %q, anonymous %v, %v; want %q", id, anonymous, err, c.id)
			}
		})
	}
}

// Checks for each pair of modes whether the members connect, and whether they use TLS.
func TestMemberTLSModesInteroperate(t *testing.T) {
	a := newAuthority(t)
	keys := peernet.Keys{bytes.Repeat([]byte{1}, 32)}
	const none, mixed, only = "no certificates", "both", "only over TLS"
	options := func(kind string, keys peernet.Keys) peernet.Options {
		o := peernet.Options{Keys: keys, Mixed: kind == mixed}
		if kind != none {
			o.Certificates = a.certificates(kind, true)
		}
		return o
	}
	for _, keys := range []peernet.Keys{nil, keys} {
		for _, dialer := range []string{none, mixed, only} {
			for _, listener := range []string{none, mixed, only} {
				p, _ := openWith(t, options(listener, keys))
				q, _ := openWith(t, options(dialer, keys))
				c, err := q.Dial(t.Context(), peernet.Strong, p.Addr().String())
				if dialer == only && listener == none {
					if !errors.Is(err, peernet.ErrNoTLS) {
						t.Errorf("dial from %q to %q = %v, want ErrNoTLS", dialer, listener, err)
					}
					continue
				}
				if dialer == none && listener == only && keys != nil {
					if !errors.Is(err, peernet.ErrCertificate) {
						t.Errorf("dial from %q to %q = %v, want ErrCertificate", dialer, listener, err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("dial from %q to %q = %v, want nil", dialer, listener, err)
				}
				if dialer == none && listener == only {
					if n, err := c.Read(make([]byte, 1)); err == nil {
						t.Errorf("dial from %q to %q: read %d bytes, want the stream closed",
							dialer, listener, n)
					}
					c.Close()
					continue
				}
				s := acceptAndExchange(t, p, peernet.Strong, c)
				wantTLS := dialer != none && listener != none
				if (peernet.PeerCertificate(s) != nil) != wantTLS ||
					(peernet.PeerCertificate(c) != nil) != wantTLS {
					t.Errorf("dial from %q to %q: the peer certificates do not match TLS = %v",
						dialer, listener, wantTLS)
				}
			}
		}
	}
}

// The cluster key makes no difference.
func TestAgentCertificateCannotOpenMemberStreams(t *testing.T) {
	a := newAuthority(t)
	keys := peernet.Keys{bytes.Repeat([]byte{1}, 32)}
	for _, keys := range []peernet.Keys{nil, keys} {
		p, log := openWith(t, peernet.Options{Certificates: a.certificates("one", true), Keys: keys})
		q, _ := openWith(t, peernet.Options{Certificates: a.certificates("web", false), Keys: keys})
		for _, proto := range []peernet.Protocol{peernet.Raft, peernet.Gossip, peernet.Strong,
			peernet.Records, peernet.Sessions, peernet.Hello} {
			c, err := q.Dial(t.Context(), proto, p.Addr().String())
			if err != nil {
				continue
			}
			if n, err := c.Read(make([]byte, 1)); err == nil {
				t.Errorf("%v: read %d bytes, want the stream closed", proto, n)
			}
			c.Close()
		}
		if n := log.count("is not a member certificate"); n != 1 {
			t.Errorf("the rejection was logged %d times, want once: %s", n, log.text.String())
		}
		if _, err := p.Dial(t.Context(), peernet.Strong, q.Addr().String()); !errors.Is(err,
			peernet.ErrCertificate) {
			t.Errorf("a member's Dial to an agent = %v, want ErrCertificate", err)
		}
	}
}
