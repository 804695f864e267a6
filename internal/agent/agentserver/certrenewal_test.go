package agentserver

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/certtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	// expiringLifetime is a lifetime with which a new certificate is already reported.
	expiringLifetime = certs.ExpiryNotice / 2
	// renewalTime suffices to load a new certificate and to present it.
	renewalTime = 5 * time.Second
	// retryTime also covers the longest delay before a retry.
	retryTime = time.Minute + renewalTime

	memberAddr = "10.0.0.1:7400"
)

// logBuffer collects a log. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), s)
}

// renewalRig is a member's port, and the credentials of an agent "web" that are expiring.
type renewalRig struct {
	t   *testing.T
	net *simnet.Net
	ca  *certtest.Cert

	member              *peernet.Port
	memberDir, agentDir string
	agent               *certs.Source
	agentLog            logBuffer
	dials               atomic.Int32
}

func newRenewalRig(t *testing.T, caLifetime time.Duration) *renewalRig {
	r := &renewalRig{t: t, net: simnet.New(1)}
	r.ca = certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true, Lifetime: caLifetime})
	r.agent, r.agentDir = r.follow(certs.Agent, certtest.Spec{Name: "web", Lifetime: expiringLifetime})
	own, dir := r.follow(certs.Member, certtest.Spec{Name: "one", DNSNames: []string{certs.MemberName}})
	port, err := peernet.Open(r.net.Host("10.0.0.1"), memberAddr, peernet.Options{Certificates: own})
	r.check(err)
	t.Cleanup(func() { port.Close() })
	r.member, r.memberDir = port, dir
	return r
}

func (r *renewalRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// follow installs a certificate in a new directory, and loads it.
func (r *renewalRig) follow(role certs.Role, s certtest.Spec) (_ *certs.Source, dir string) {
	dir = r.t.TempDir()
	certtest.Issue(r.t, r.ca, s).Install(r.t, dir)
	certtest.Write(r.t, dir+"/ca.pem", certtest.PEM(r.ca))
	source, err := certs.Follow(certs.Files{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"},
		role, slog.New(slog.DiscardHandler))
	r.check(err)
	return source, dir
}

// serve serves agents at the member. maxTxn is as in Config.
func (r *renewalRig) serve(maxTxn int) {
	tree := memtier.New(memtier.Options{})
	sessions := memtier.NewSessions(tree, time.Second, time.Minute)
	s := Serve(r.member.Listener(peernet.Agents), Config{
		Member: "one", Tier: tree, Sessions: sessions, MaxTxn: maxTxn,
		Routes: func() []string { return []string{"/"} },
		Ready:  func() error { return nil },
		Who:    func(net.Conn) (Agent, error) { return Agent{}, nil },
	})
	r.t.Cleanup(func() {
		s.Close()
		sessions.Stop()
		tree.Close()
	})
}

func (r *renewalRig) dial(ctx context.Context, addr string) (net.Conn, error) {
	r.dials.Add(1)
	return peernet.DialAgent(ctx, r.net.Host("10.0.0.9"), addr, r.agent)
}

// open opens a client of the agent.
func (r *renewalRig) open() *agentclient.Client {
	c := agentclient.Open(agentclient.Config{
		Members: []string{memberAddr}, Dial: r.dial, Logger: slog.New(slog.NewTextHandler(&r.agentLog, nil)),
	})
	r.t.Cleanup(func() { c.Close() })
	return c
}

// connect is like open, but waits until the member serves the client.
func (r *renewalRig) connect() *agentclient.Client {
	c := r.open()
	r.check(c.Ready(r.t.Context()))
	return c
}

// connectByHand returns a function that sends a chain on a new connection of the agent.
func (r *renewalRig) connectByHand() func(chain ...[]byte) protocol.RenewalResult {
	c, err := r.dial(r.t.Context(), memberAddr)
	r.check(err)
	l := protocol.NewLink(c, protocol.ClientBuffer)
	r.t.Cleanup(func() { l.Fail(net.ErrClosed) })
	request := func(kind protocol.Kind, record, response any) {
		l.Send(protocol.Message{Kind: kind, Number: 1, Body: func() []any { return []any{record} }})
		f, err := l.Read()
		for err == nil && f.Kind != protocol.KindResponse {
			f, err = l.Read()
		}
		r.check(err)
		r.check(wire.Unmarshal(f.Body, response))
	}
	request(protocol.KindHello, &protocol.Hello{DelaysReceipts: true}, new(protocol.Welcome))
	return func(chain ...[]byte) (result protocol.RenewalResult) {
		request(protocol.KindRenew, &protocol.Renewal{Chain: chain}, &result)
		return result
	}
}

// renew installs a new certificate and key for the agent.
func (r *renewalRig) renew(issuer *certtest.Cert, name string) *certtest.Cert {
	c := certtest.Issue(r.t, issuer, certtest.Spec{Name: name})
	c.Install(r.t, r.agentDir)
	return c
}

// revoke revokes the key of c at the member.
func (r *renewalRig) revoke(c *x509.Certificate) {
	block := &pem.Block{Type: "REVOKED PUBLIC KEY", Bytes: c.RawSubjectPublicKeyInfo}
	certtest.Write(r.t, r.memberDir+"/ca.pem", append(certtest.PEM(r.ca), pem.EncodeToMemory(block)...))
}

// wantReported waits, and then checks how many connections the member reports.
func (r *renewalRig) wantReported(wait time.Duration, want int) {
	r.t.Helper()
	time.Sleep(wait)
	got := 0
	for _, c := range r.member.ExpiringAgents().First {
		got += c.Connections
	}
	if got != want {
		r.t.Errorf("reported connections = %d, want %d", got, want)
	}
}

func (r *renewalRig) wantDials(want int32) {
	r.t.Helper()
	if got := r.dials.Load(); got != want {
		r.t.Errorf("dials = %d, want %d", got, want)
	}
}

func (r *renewalRig) wantLogged(text string, want int) {
	r.t.Helper()
	if got := r.agentLog.count(text); got != want {
		r.t.Errorf("the agent logged %q %d times, want %d", text, got, want)
	}
}

func TestRenewalEndsReportOfOnlyItsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		r.serve(0)
		c := r.connect()
		r.connectByHand() // has the same certificate, and does not renew it
		r.wantReported(renewalTime, 2)
		r.wantLogged("new certificate", 0)

		r.renew(r.ca, "web")
		r.wantReported(renewalTime, 1)

		// A second renewal can begin the report again.
		certtest.Issue(t, r.ca, certtest.Spec{Name: "web", Lifetime: time.Hour}).Install(t, r.agentDir)
		r.wantReported(renewalTime, 2)
		r.wantDials(2)
		c.Close()
		r.wantReported(renewalTime, 1)
	})
}

func TestReportStaysUntilMemberAcceptsRenewal(t *testing.T) {
	for _, fault := range []string{"unknown CA", "unknown CA with the same name", "revoked"} {
		t.Run(fault, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				r := newRenewalRig(t, 0)
				r.serve(0)
				r.connect()
				issuer := map[string]*certtest.Cert{
					"unknown CA":                    certtest.Issue(t, nil, certtest.Spec{Name: "new", CA: true}),
					"unknown CA with the same name": certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true}),
					"revoked":                       r.ca,
				}[fault]
				certtest.Write(t, r.agentDir+"/ca.pem", certtest.PEM(r.ca, issuer))
				renewed := r.renew(issuer, "web")
				if fault == "revoked" {
					r.revoke(renewed.Certificate)
				}
				r.wantReported(renewalTime, 1)
				r.wantLogged("level=WARN", 1)
				r.wantReported(3*time.Minute, 1)
				r.wantLogged("level=WARN", 1)

				certtest.Write(t, r.memberDir+"/ca.pem", certtest.PEM(r.ca, issuer))
				r.wantReported(retryTime, 0)
				r.wantDials(1)
			})
		})
	}
}

func TestRenewalWithOtherSubjectKeepsReport(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		r.serve(0)
		r.connect()
		r.renew(r.ca, "admin")
		r.wantReported(retryTime, 1)
		r.wantLogged("restart the agent", 1)
		r.wantDials(1)
	})
}

func TestOnlyRevocationOfHandshakeCertificateClosesRenewedConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		r.serve(0)
		r.connect()
		original, err := x509.ParseCertificate(r.agent.Chain()[0])
		r.check(err)
		renewed := r.renew(r.ca, "web")
		r.wantReported(renewalTime, 0)

		r.revoke(renewed.Certificate)
		time.Sleep(renewalTime)
		r.wantDials(1)
		r.revoke(original)
		time.Sleep(renewalTime)
		r.wantDials(2)
	})
}

func TestUnusableChainKeepsReportAndConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		r.serve(0)
		send := r.connectByHand()
		issue := func(s certtest.Spec) []byte {
			s.Name = "web"
			return certtest.Issue(t, r.ca, s).Raw
		}
		intermediate := certtest.Issue(t, r.ca, certtest.Spec{Name: "intermediate", CA: true})
		leaf := certtest.Issue(t, intermediate, certtest.Spec{Name: "web"})
		hugeKey := &rsa.PublicKey{N: new(big.Int).SetBit(big.NewInt(1), 8192, 1), E: 65537}
		huge, err := x509.CreateCertificate(rand.Reader, leaf.Certificate, r.ca.Certificate, hugeKey, r.ca.Key)
		r.check(err)
		expired := issue(certtest.Spec{Lifetime: time.Second})
		time.Sleep(renewalTime)

		for name, tc := range map[string]struct {
			chain  [][]byte
			reason string
		}{
			"empty":           {nil, "empty"},
			"malformed":       {[][]byte{[]byte("text")}, "malformed"},
			"too long":        {[][]byte{make([]byte, protocol.MaxRenewal)}, "too long"},
			"expired":         {[][]byte{expired}, "valid only from"},
			"not yet valid":   {[][]byte{issue(certtest.Spec{Delay: time.Hour})}, "valid only from"},
			"no intermediate": {[][]byte{leaf.Raw}, "another CA"},
			"huge key":        {[][]byte{huge}, "8192 bits"},
			"only for servers": {
				[][]byte{issue(certtest.Spec{Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})}, "usage",
			},
		} {
			if got := send(tc.chain...); !strings.Contains(got.Rejection, tc.reason) || got.OtherSubject {
				t.Errorf("%s: result = %+v, want a rejection with %q", name, got, tc.reason)
			}
			r.wantReported(0, 1)
		}
		if got := send(leaf.Raw, intermediate.Raw); got.Rejection != "" {
			t.Errorf("complete chain: rejection = %q, want none", got.Rejection)
		}
		r.wantReported(0, 0)
	})
}

func TestChainAboveFrameLimitKeepsConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		r.serve(1)
		if got := r.connectByHand()(bytes.Repeat([]byte{1}, protocol.MaxRenewal/2)); !strings.Contains(got.Rejection, "too long") {
			t.Errorf("rejection = %q, want a chain that is too long", got.Rejection)
		}
		r.wantReported(renewalTime, 1)
	})
}

func TestReportOfCAEndsOnceMemberLoadsExtendedCA(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, expiringLifetime)
		r.serve(0)
		r.connect()
		extended := certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true, Key: r.ca.Key})
		r.renew(extended, "web")
		r.wantReported(renewalTime, 1)
		certtest.Write(t, r.memberDir+"/ca.pem", certtest.PEM(extended))
		r.wantReported(renewalTime, 0)
	})
}
