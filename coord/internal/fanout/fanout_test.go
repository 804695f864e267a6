package fanout

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// peers is a set of ports on a simulated network, of which the first sends queries.
type peers struct {
	t      *testing.T
	net    *simnet.Net
	list   []membership.Peer
	sender Sender
}

func newPeers(t *testing.T) *peers {
	p := &peers{t: t, net: simnet.New(1)}
	p.sender = Sender{Self: "self", Local: replying(),
		Members: func() []membership.Peer { return slices.Clone(p.list) }}
	p.sender.Port = p.add("self", "10.0.0.1", nil)
	return p
}

// add starts a member. If handle is nil, it does not know the method.
func (p *peers) add(name, host string, handle peernet.Handler) *peernet.Port {
	port, err := peernet.Open(p.net.Host(host), host+":7000", peernet.Options{})
	if err != nil {
		p.t.Fatal(err)
	}
	methods := make(map[byte]peernet.Method)
	if handle != nil {
		methods[peerrpc.MethodQuery] = peernet.Method{Handle: handle}
	}
	server := peernet.Serve(port.Listener(peernet.Hello), methods, nil)
	p.t.Cleanup(func() {
		p.net.Thaw(host)
		server.Close()
		port.Close()
	})
	p.list = append(p.list, membership.Peer{
		Name: name, Address: host + ":7000", State: membership.StateAlive,
	})
	return port
}

// wantReasons broadcasts a query, and checks each response as "member:reason" and the duration.
func (p *peers) wantReasons(members []string, within time.Duration, want ...string) {
	p.t.Helper()
	begun := time.Now()
	responses, err := p.sender.Broadcast(p.t.Context(),
		&clusterquery.Request{Kind: "ping", Args: []byte("0"), Members: members})
	var got []string
	for _, r := range responses {
		got = append(got, r.Member+":"+string(r.Reason))
	}
	if err != nil || !slices.Equal(got, want) {
		p.t.Errorf("Broadcast = %+v, %v, want %q", responses, err, want)
	}
	if took := time.Since(begun); took > within {
		p.t.Errorf("Broadcast took %v, want at most %v", took, within)
	}
}

func replying() *Responder {
	s, r := clusterquery.NewService(), new(Responder)
	clusterquery.Handle(s, "ping",
		func(context.Context, []tiers.Identity, int) (int, error) { return 1, nil })
	r.Attach(s)
	return r
}

func TestBroadcastGivesReasonForEachMissingReply(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.add("healthy", "10.0.0.2", replying().Handle)
		p.add("rejecting", "10.0.0.3", nil)
		p.add("embedded", "10.0.0.4", new(Responder).Handle)
		p.add("stopped", "10.0.0.5", nil).Close()
		p.add("partitioned", "10.0.0.6", replying().Handle)
		p.add("dead", "10.0.0.7", replying().Handle)
		p.list[len(p.list)-1].State = "dead"
		p.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.6", "10.0.0.7"})
		p.add("large", "10.0.0.8", func(context.Context, net.Addr, []byte) ([]byte, error) {
			return append(slices.Repeat([]byte(" "), maxResponse), "{}"...), nil
		})
		p.wantReasons(nil, peerrpc.Timeout, "self:", "healthy:", "rejecting:failed",
			"embedded:no-server", "stopped:down", "partitioned:timeout", "dead:down", "large:failed")
		p.wantReasons([]string{"healthy", "unknown"}, time.Second, "healthy:")
	})
}

func TestBroadcastWaitsForSlowLinksUntilOneDeadline(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.net.SetDelay(900*time.Millisecond, 900*time.Millisecond)
		p.add("distant", "10.0.0.2", replying().Handle)
		stall := func(ctx context.Context, _ net.Addr, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		p.add("stalled1", "10.0.0.3", stall)
		p.add("stalled2", "10.0.0.4", stall)
		p.wantReasons(nil, clusterquery.Timeout,
			"self:", "distant:", "stalled1:timeout", "stalled2:timeout")
	})
}

// measure makes all members voters, to which the sender has measured the given round trips.
func (p *peers) measure(roundTrips map[string]time.Duration) {
	for i := range p.list {
		p.list[i].Role = string(membership.Voter)
	}
	p.sender.RoundTrips = roundTrips
}

func TestUnresponsiveMemberDelaysBroadcastOnlyBriefly(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := newPeers(t)
		p.add("crashed", "10.0.0.2", replying().Handle)
		p.add("paused", "10.0.0.3", replying().Handle)
		p.add("unreachable", "10.0.0.4", replying().Handle) // its pings have already failed
		p.measure(map[string]time.Duration{"crashed": time.Millisecond, "paused": time.Millisecond})
		p.add("dead", "10.0.0.5", replying().Handle) // it is not pinged
		p.list[len(p.list)-1].State = "dead"
		p.net.Down("10.0.0.2")
		p.net.Freeze("10.0.0.3")
		p.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.4", "10.0.0.5"})
		p.wantReasons(nil, 1300*time.Millisecond,
			"self:", "crashed:timeout", "paused:timeout", "unreachable:timeout", "dead:down")
	})
}

func TestBroadcastWaitsForMemberThatIsOrMayBeDistant(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const oneWay = 950 * time.Millisecond
		p := newPeers(t)
		p.net.SetDelay(oneWay, oneWay)
		p.add("measured", "10.0.0.2", replying().Handle)
		p.measure(map[string]time.Duration{"measured": 2 * oneWay})
		p.add("replica", "10.0.0.3", replying().Handle)
		p.list[0].Role, p.list[2].Role = string(membership.Replica), string(membership.Replica)
		p.wantReasons(nil, clusterquery.Timeout, "self:", "measured:", "replica:")
	})
}
