package turns_test

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/turns"
)

// tlsFixture is a listener with one slot for handshakes.
type tlsFixture struct {
	t        *testing.T
	pool     *turns.Pool
	config   *tls.Config
	acceptor func() *turns.Acceptor // uses config as of the first call
	network  *simnet.Net
	listener net.Listener
	work     sync.WaitGroup
}

func withTLS(t *testing.T, test func(*testing.T, *tlsFixture)) {
	faketime.Test(t, func(t *testing.T) {
		ca, err := certs.NewAuthority("test", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		own, err := ca.Issue(certs.Holder{Name: "one", Member: true}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		f := &tlsFixture{
			t: t, pool: turns.NewPool(1), network: simnet.New(1),
			config: &tls.Config{Certificates: []tls.Certificate{*own}},
		}
		f.acceptor = sync.OnceValue(func() *turns.Acceptor {
			return (&turns.Node{Handshakes: f.pool}).NewAcceptor(f.config)
		})
		if f.listener, err = f.network.Host("10.0.0.1").Listen("10.0.0.1:1"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			f.listener.Close()
			f.work.Wait()
			if !f.pool.TryTake() || f.pool.TryTake() {
				t.Error("finally, the pool does not have exactly one free slot")
			}
		})
		test(t, f)
	})
}

// attempt is one connection. The server sends a byte after its handshake.
type attempt struct {
	client *tls.Conn
	server chan error // receives the result of Acceptor.Handshake
	read   chan error // receives the result of the client's first read
}

// connect starts a handshake, and returns after a second. wrap may replace the client's connection.
func (f *tlsFixture) connect(ctx context.Context, c *tls.Config, wrap func(net.Conn) net.Conn) attempt {
	raw, err := f.network.Host("10.0.0.2").Dial(ctx, "10.0.0.1:1")
	if err != nil {
		f.t.Fatal(err)
	}
	accepted, err := f.listener.Accept()
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { raw.Close(); accepted.Close() })
	if wrap != nil {
		raw = wrap(raw)
	}
	c.InsecureSkipVerify = true
	a := attempt{tls.Client(raw, c), make(chan error, 1), make(chan error, 1)}
	raw.SetDeadline(time.Now().Add(2 * time.Minute))
	accepted.SetDeadline(time.Now().Add(time.Minute))
	f.work.Go(func() {
		s, err := f.acceptor().Handshake(ctx, accepted)
		if err == nil {
			_, err = s.Write([]byte{1})
		}
		a.server <- err
		if err == nil {
			s.Read(make([]byte, 1))
		}
	})
	f.work.Go(func() {
		_, err := io.ReadFull(a.client, make([]byte, 1))
		a.read <- err
	})
	time.Sleep(time.Second)
	return a
}

func (f *tlsFixture) occupy() { f.pool.TryTake() }

func (a attempt) expectSuccess(t *testing.T) {
	t.Helper()
	if err := errors.Join(<-a.server, <-a.read); err != nil {
		t.Errorf("handshake: %v, want success", err)
	}
}

// observedSigner calls observe before it signs, which a server does in a handshake's first turn.
type observedSigner struct {
	crypto.Signer
	observe func()
}

func (s observedSigner) Sign(r io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	s.observe()
	return s.Signer.Sign(r, digest, o)
}

func TestHandshakesAlternateBetweenClassesNewestFirst(t *testing.T) {
	withTLS(t, func(t *testing.T, f *tlsFixture) {
		var order []string // guarded by the slot
		own := &f.config.Certificates[0]
		f.config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c := *own
			c.PrivateKey = observedSigner{own.PrivateKey.(crypto.Signer), func() {
				order = append(order, hello.ServerName)
			}}
			return &tls.Config{Certificates: []tls.Certificate{c}}, nil
		}
		f.occupy()
		var all []attempt
		for _, name := range []string{"a1", "a2", "a3", "p1", "p2"} {
			c := &tls.Config{ServerName: name}
			if name[0] == 'p' {
				c.NextProtos = []string{turns.PriorityProtocol}
			}
			all = append(all, f.connect(t.Context(), c, nil))
		}
		f.pool.Release()
		for _, a := range all {
			a.expectSuccess(t)
		}
		if want := []string{"a3", "p2", "a2", "p1", "a1"}; !slices.Equal(order, want) {
			t.Errorf("order of handshakes = %v, want %v", order, want)
		}
	})
}

func TestHandshakeWithoutTurnSendsNothing(t *testing.T) {
	for _, end := range []string{"the client leaves", "the context ends", "the deadline passes"} {
		t.Run(end, func(t *testing.T) {
			withTLS(t, func(t *testing.T, f *tlsFixture) {
				f.occupy()
				defer f.pool.Release()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				a := f.connect(ctx, new(tls.Config), nil)
				begun, want := time.Now(), time.Second
				switch end {
				case "the client leaves":
					a.client.NetConn().Close()
				case "the context ends":
					cancel()
				default:
					want = time.Minute
				}
				if err := <-a.server; !errors.Is(err, turns.ErrBusy) || time.Since(begun) > want {
					t.Errorf("Handshake() = %v after %v, want ErrBusy within %v", err, time.Since(begun), want)
				}
				if got, want := f.pool.Stats(), (turns.Stats{Delayed: 1, Refused: 1}); got != want {
					t.Errorf("Stats() = %+v, want %+v", got, want)
				}
				if err := <-a.read; end != "the client leaves" && !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("the client's error = %v, want its own timeout", err)
				}
			})
		})
	}
}

// stalledConn blocks its second write until resume is closed.
type stalledConn struct {
	net.Conn
	writes int
	resume chan struct{}
}

func (c *stalledConn) Write(b []byte) (int, error) {
	c.writes++
	if c.writes == 2 {
		<-c.resume
	}
	return c.Conn.Write(b)
}

func TestBlockedHandshakeHoldsNoTurn(t *testing.T) {
	for _, blocker := range []string{
		"client", "GetConfigForClient", "GetCertificate", "VerifyPeerCertificate", "VerifyConnection",
	} {
		t.Run(blocker, func(t *testing.T) {
			withTLS(t, func(t *testing.T, f *tlsFixture) {
				resume, blocked := make(chan struct{}), make(chan struct{}, 1)
				block := func(name string) error {
					if name == blocker {
						blocked <- struct{}{}
						<-resume
					}
					return nil
				}
				own := f.config.Certificates
				f.config = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
					if blocker == "client" { // a callback would take the next turn too
						return &tls.Config{Certificates: own}, nil
					}
					return &tls.Config{
						ClientAuth: tls.RequireAnyClientCert,
						GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
							return &own[0], block("GetCertificate")
						},
						VerifyPeerCertificate: func([][]byte, [][]*x509.Certificate) error {
							return block("VerifyPeerCertificate")
						},
						VerifyConnection: func(tls.ConnectionState) error { return block("VerifyConnection") },
					}, block("GetConfigForClient")
				}}
				a := f.connect(t.Context(), &tls.Config{Certificates: own}, func(c net.Conn) net.Conn {
					if blocker != "client" {
						return c
					}
					blocked <- struct{}{}
					return &stalledConn{Conn: c, resume: resume}
				})
				<-blocked
				if !f.pool.TryTake() {
					t.Fatal("the blocked handshake holds the slot")
				}
				close(resume)
				time.Sleep(time.Second)
				if len(a.server) > 0 {
					t.Error("the handshake has ended without another turn")
				}
				f.pool.Release()
				a.expectSuccess(t)
				a.client.Write([]byte{1}) // a later read must leave the slot free
				time.Sleep(time.Second)
			})
		})
	}
}

func TestAcceptorKeepsTheBehaviorOfItsConfiguration(t *testing.T) {
	rejected := errors.New("rejected")
	for name, c := range map[string]struct {
		configure func(*tls.Config)
		version   uint16
		want      error
	}{
		"TLS 1.2": {version: tls.VersionTLS12, configure: func(*tls.Config) {}},
		"TLS 1.3 with a retried hello": {configure: func(c *tls.Config) {
			c.CurvePreferences = []tls.CurveID{tls.CurveP384}
		}},
		"GetConfigForClient fails": {want: rejected, configure: func(c *tls.Config) {
			c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, rejected }
		}},
		"VerifyConnection fails": {want: rejected, configure: func(c *tls.Config) {
			c.VerifyConnection = func(tls.ConnectionState) error { return rejected }
		}},
		"VerifyPeerCertificate fails": {want: rejected, configure: func(c *tls.Config) {
			c.ClientAuth = tls.RequestClientCert
			c.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return rejected }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withTLS(t, func(t *testing.T, f *tlsFixture) {
				c.configure(f.config)
				cache := tls.NewLRUClientSessionCache(1)
				for _, resumed := range []bool{false, true} {
					f.occupy()
					a := f.connect(t.Context(), &tls.Config{
						MaxVersion: c.version, ServerName: "one", ClientSessionCache: cache,
					}, nil)
					f.pool.Release()
					if err := <-a.server; !errors.Is(err, c.want) {
						t.Fatalf("Handshake() = %v, want %v", err, c.want)
					}
					if <-a.read == nil && a.client.ConnectionState().DidResume != resumed {
						t.Errorf("DidResume = %v, want %v", !resumed, resumed)
					}
				}
			})
		})
	}
}
