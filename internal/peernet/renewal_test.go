package peernet_test

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/certtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/turns"
)

const (
	// expiringLifetime is a lifetime with which a new certificate is already reported.
	expiringLifetime = certs.ExpiryNotice / 2
	// renewalTime suffices to load a new certificate and to present it.
	renewalTime = 5 * time.Second
	// retryTime also covers the longest delay before a retry.
	retryTime = time.Minute + renewalTime

	memberAddr, relayAddr = "10.0.0.1:7400", "10.0.0.2:7400"
)

// routedNetwork counts dials, and sends the nth one to the address that route returns.
type routedNetwork struct {
	peernet.Network
	route func(n int32, addr string) string // may be nil
	dials atomic.Int32
}

func (r *routedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if n := r.dials.Add(1); r.route != nil {
		addr = r.route(n, addr)
	}
	return r.Network.Dial(ctx, addr)
}

// renewalRig is a member, and an agent "web" whose certificate is expiring.
type renewalRig struct {
	t   *testing.T
	net *simnet.Net
	ca  *certtest.Cert

	member              *peernet.Port
	memberDir, agentDir string
	agent               *certs.Source
	agentNet            *routedNetwork
	agentLog            log
	renewer             *peernet.Renewer
}

func newRenewalRig(t *testing.T, caLifetime time.Duration) *renewalRig {
	r := &renewalRig{t: t, net: simnet.New(1)}
	r.ca = certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true, Lifetime: caLifetime})
	r.member, r.memberDir = r.openMember("10.0.0.1")
	r.agent, r.agentDir = r.follow(certs.Agent, certtest.Spec{Name: "web", Lifetime: expiringLifetime})
	r.agentNet = &routedNetwork{Network: r.net.Host("10.0.0.9")}
	r.renewer = peernet.NewRenewer(r.agentNet, r.agent, slog.New(slog.NewTextHandler(&r.agentLog, nil)))
	t.Cleanup(r.renewer.Close)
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

func (r *renewalRig) openMember(ip string) (_ *peernet.Port, dir string) {
	own, dir := r.follow(certs.Member, certtest.Spec{Name: ip, DNSNames: []string{certs.MemberName}})
	p, err := peernet.Open(r.net.Host(ip), ip+":7400", peernet.Options{Certificates: own})
	r.check(err)
	r.t.Cleanup(func() { p.Close() })
	return p, dir
}

// dial opens a stream of the agent that the Renewer tracks.
func (r *renewalRig) dial(proto peernet.Protocol, addr string) net.Conn {
	r.t.Helper()
	open := peernet.DialAgent
	if proto == peernet.Feeds {
		open = peernet.DialRelay
	}
	c, err := r.renewer.Track(proto, func(ctx context.Context, addr string) (net.Conn, error) {
		return open(ctx, r.agentNet, addr, r.agent)
	})(r.t.Context(), addr)
	r.check(err)
	r.t.Cleanup(func() { c.Close() })
	return c
}

// renew installs a new certificate and key for the agent.
func (r *renewalRig) renew(issuer *certtest.Cert, name string) *certtest.Cert {
	c := certtest.Issue(r.t, issuer, certtest.Spec{Name: name})
	c.Install(r.t, r.agentDir)
	return c
}

// wantReported waits, and then checks how many connections a listener reports.
func (r *renewalRig) wantReported(wait time.Duration, report func() certs.Expiring, want int) {
	r.t.Helper()
	time.Sleep(wait)
	got := 0
	for _, c := range report().First {
		got += c.Connections
	}
	if got != want {
		r.t.Errorf("reported connections = %d, want %d: %+v", got, want, report())
	}
}

func TestRenewalEndsReportOfOnlyTheAgentsOwnStreams(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		first := r.dial(peernet.Agents, memberAddr)
		r.dial(peernet.Agents, memberAddr)
		r.dial(peernet.Agents, memberAddr).Close()
		// Another agent has a copy of the same certificate, and does not renew it.
		twin, err := peernet.DialAgent(t.Context(), r.agentNet.Network, memberAddr, r.agent)
		r.check(err)
		defer twin.Close()
		r.wantReported(renewalTime, r.member.ExpiringAgents, 4) // the member has not read the close

		r.agentNet.dials.Store(0)
		r.renew(r.ca, "web")
		r.wantReported(retryTime, r.member.ExpiringAgents, 2)
		if n := r.agentNet.dials.Load(); n != 2 {
			t.Errorf("dials = %d, want one for each of 2 open streams", n)
		}
		accepted := acceptAndExchange(t, r.member, peernet.Agents, first)

		// A second renewal can begin the report again.
		certtest.Issue(t, r.ca, certtest.Spec{Name: "web", Lifetime: time.Hour}).Install(t, r.agentDir)
		r.wantReported(renewalTime, r.member.ExpiringAgents, 4)
		accepted.Close()
		r.wantReported(0, r.member.ExpiringAgents, 3)
	})
}

func TestRenewalReachesRelayAndMemberThatRelayHasLeft(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		own, _ := r.follow(certs.Relay, certtest.Spec{Name: "relay", DNSNames: []string{"relay"}})
		other, _ := r.openMember("10.0.0.3")
		// The relay moves to the other member after the agent's first stream.
		host := &routedNetwork{Network: r.net.Host("10.0.0.2"), route: func(n int32, addr string) string {
			if n > 1 {
				return other.Addr().String()
			}
			return addr
		}}
		relay, err := peernet.OpenRelay(host.Network, relayAddr, peernet.RelayOptions{
			Certificates: own,
			Up:           func(ctx context.Context) (net.Conn, error) { return host.Dial(ctx, memberAddr) },
		})
		r.check(err)
		defer relay.Close()
		r.agentNet.route = func(int32, string) string { return relayAddr }
		r.dial(peernet.Agents, "relay:7400")
		r.dial(peernet.Agents, "relay:7400")
		r.dial(peernet.Feeds, "relay:7400")
		r.wantReported(renewalTime, r.member.ExpiringAgents, 1)
		r.wantReported(0, other.ExpiringAgents, 1)
		r.wantReported(0, relay.ExpiringAgents, 1)

		r.renew(r.ca, "web")
		r.wantReported(retryTime, r.member.ExpiringAgents, 0)
		r.wantReported(0, other.ExpiringAgents, 0)
		r.wantReported(0, relay.ExpiringAgents, 0)
	})
}

func TestRenewalFindsMemberAmongSeveralAtOneAddress(t *testing.T) {
	members := []string{memberAddr, "10.0.0.2:7400", "10.0.0.3:7400"}
	for name, route := range map[string]func(int32, string) string{
		"load balancer": func(n int32, _ string) string { return members[int(n-1)%len(members)] },
		"changed host name": func(n int32, addr string) string {
			if n == 1 || addr == memberAddr {
				return memberAddr
			}
			return members[1]
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				r := newRenewalRig(t, 0)
				r.openMember("10.0.0.2")
				r.openMember("10.0.0.3")
				r.agentNet.route = route
				addr := "members:7400"
				if name == "load balancer" {
					addr = memberAddr // the balancer's address is also the peer's
				}
				r.dial(peernet.Agents, addr)
				r.renew(r.ca, "web")
				r.wantReported(renewalTime, r.member.ExpiringAgents, 0)
			})
		})
	}
}

func TestReportStaysUntilMemberAcceptsRenewal(t *testing.T) {
	for _, fault := range []string{"unknown CA", "unknown CA with the same name", "revoked"} {
		t.Run(fault, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				r := newRenewalRig(t, 0)
				c := r.dial(peernet.Agents, memberAddr)
				issuer := map[string]*certtest.Cert{
					"unknown CA":                    certtest.Issue(t, nil, certtest.Spec{Name: "new", CA: true}),
					"unknown CA with the same name": certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true}),
					"revoked":                       r.ca,
				}[fault]
				certtest.Write(t, r.agentDir+"/ca.pem", certtest.PEM(r.ca, issuer))
				renewed := r.renew(issuer, "web")
				if fault == "revoked" {
					revocation := &pem.Block{Type: "REVOKED PUBLIC KEY", Bytes: renewed.RawSubjectPublicKeyInfo}
					certtest.Write(t, r.memberDir+"/ca.pem", append(certtest.PEM(r.ca), pem.EncodeToMemory(revocation)...))
				}
				r.wantReported(3*time.Minute, r.member.ExpiringAgents, 1)
				if n := r.agentLog.count("level=WARN"); n != 1 {
					t.Errorf("the agent logged %d warnings, want 1", n)
				}
				if n := r.agentNet.dials.Load(); n > 10 {
					t.Errorf("dials in 3 minutes = %d, want at most 10", n)
				}

				certtest.Write(t, r.memberDir+"/ca.pem", certtest.PEM(r.ca, issuer))
				r.wantReported(retryTime, r.member.ExpiringAgents, 0)
				acceptAndExchange(t, r.member, peernet.Agents, c)
			})
		})
	}
}

func TestRenewalWithOtherSubjectKeepsReportAndIdentity(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		c := r.dial(peernet.Agents, memberAddr)
		r.renew(r.ca, "admin")
		r.wantReported(retryTime, r.member.ExpiringAgents, 1)
		if n := r.agentLog.count("another subject"); n != 1 {
			t.Errorf("the agent logged the other subject %d times, want 1", n)
		}
		subject, _, err := peernet.AgentOf(acceptAndExchange(t, r.member, peernet.Agents, c))
		if err != nil || subject != "CN=web" {
			t.Errorf("AgentOf() = %q, %v; want CN=web", subject, err)
		}
	})
}

func TestReportOfCAEndsOnceMemberLoadsExtendedCA(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, expiringLifetime)
		r.dial(peernet.Agents, memberAddr)
		extended := certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true, Key: r.ca.Key})
		r.renew(extended, "web")
		r.wantReported(renewalTime, r.member.ExpiringAgents, 1)
		certtest.Write(t, r.memberDir+"/ca.pem", certtest.PEM(extended))
		r.wantReported(renewalTime, r.member.ExpiringAgents, 0)
	})
}

// An older member would log a renewal as a failed authentication.
func TestOlderMemberReceivesNoRenewal(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		l, err := r.net.Host("10.0.0.2").Listen("10.0.0.2:7400")
		r.check(err)
		defer l.Close()
		go func() {
			if c, err := l.Accept(); err == nil {
				defer c.Close()
				s := tls.Server(c, r.member.Certificates().Server())
				s.Write([]byte{0, 0}) // accepts the agent
				io.Copy(io.Discard, s)
			}
		}()
		c := r.dial(peernet.Agents, "10.0.0.2:7400")
		r.renew(r.ca, "web")
		time.Sleep(retryTime)
		if n := r.agentNet.dials.Load(); n != 1 {
			t.Errorf("dials = %d, want only the stream's", n)
		}
		c.Close()
		time.Sleep(time.Second)
	})
}

func TestOlderAgentWithPriorityIsAcceptedAndReported(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRenewalRig(t, 0)
		c, err := r.agentNet.Dial(t.Context(), memberAddr)
		r.check(err)
		defer c.Close()
		config, _ := r.agent.Client()
		config.NextProtos = []string{turns.PriorityProtocol}
		_, err = io.Copy(tls.Client(c, config), strings.NewReader("A"))
		r.check(err)
		r.wantReported(renewalTime, r.member.ExpiringAgents, 1)
	})
}
