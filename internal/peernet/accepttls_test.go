package peernet_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/testkit/turntest"
	"github.com/strata-coord/strata/internal/turns"
)

// A busy listener must look like a slow one. After an alert, an agent would report rejected
// credentials, and after an early close, it would connect in plaintext.
func TestBusyListenerLetsTheDialerTimeOut(t *testing.T) {
	const member, relay = "10.0.0.1:7400", "10.0.0.2:7400"
	for _, via := range []string{"member", "forwarding relay", "feed of a relay"} {
		t.Run(via, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				n, ca, node := simnet.New(1), newAuthority(t), turns.NewNode()
				port, err := peernet.Open(n.Host("10.0.0.1"), member, peernet.Options{
					Certificates: ca.certificates("one", true), Mixed: true, Turns: node,
				})
				if err != nil {
					t.Fatal(err)
				}
				defer port.Close()
				r, err := peernet.OpenRelay(n.Host("10.0.0.2"), relay, peernet.RelayOptions{
					Certificates: ca.agent("relay"), Turns: node,
					Up: func(ctx context.Context) (net.Conn, error) { return n.Host("10.0.0.2").Dial(ctx, member) },
				})
				if err != nil {
					t.Fatal(err)
				}
				defer r.Close()
				turntest.Occupy(t, node.Handshakes)

				d := peernet.NewDialer(n.Host("10.0.0.3"),
					peernet.Options{Certificates: ca.agent("web"), Mixed: true})
				switch via {
				case "member":
					_, err = d.Dial(t.Context(), peernet.Agents, member)
				case "forwarding relay":
					_, err = d.Dial(t.Context(), peernet.Agents, relay)
				default:
					_, err = d.DialRelay(t.Context(), relay)
				}
				if !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("dial: %v, want the dialer's timeout", err)
				}
				if got := node.Handshakes.Stats(); got.Refused != 1 || got.Waiting != 0 {
					t.Errorf("Stats() = %+v, want one refusal and no waiter", got)
				}
			})
		})
	}
}

func TestMembersAndMarkedAgentsClaimPriority(t *testing.T) {
	for name, c := range map[string]struct {
		proto          peernet.Protocol
		marked, claims bool
	}{
		"member":       {proto: peernet.Hello, claims: true},
		"agent":        {proto: peernet.Agents},
		"marked agent": {proto: peernet.Agents, marked: true, claims: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				n := simnet.New(1)
				l, err := n.Host("10.0.0.1").Listen("10.0.0.1:7400")
				if err != nil {
					t.Fatal(err)
				}
				defer l.Close()
				offered := make(chan []string, 1)
				go func() {
					raw, _ := l.Accept()
					defer raw.Close()
					tls.Server(raw, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
						offered <- h.SupportedProtos
						return nil, io.EOF
					}}).Handshake()
				}()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if c.marked {
					ctx = peernet.WithPriority(ctx)
				}
				o := peernet.Options{Certificates: newAuthority(t).certificates("two", true)}
				peernet.NewDialer(n.Host("10.0.0.2"), o).Dial(ctx, c.proto, "10.0.0.1:7400")
				if got := <-offered; slices.Contains(got, turns.PriorityProtocol) != c.claims {
					t.Errorf("offered protocols = %q, want a claim: %v", got, c.claims)
				}
			})
		})
	}
}
