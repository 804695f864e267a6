package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/eventual"
)

const (
	methodHello    byte = 1  // a greeting; a greeting back
	methodPromise  byte = 2  // a greeting; empty: promised
	methodReconfig byte = 3  // a reconfigCall for the leader; a reconfigAnswer
	methodNotice   byte = 4  // a removalNotice; empty: noted
	methodMember   byte = 5  // a memberCall for the leader; a reconfigAnswer
	methodUpgrade  byte = 6  // an upgradeCall for the leader; a reconfigAnswer
	methodSettings byte = 8  // an offer; an offer back
	methodRoutes   byte = 9  // a routesCall for the leader; a reconfigAnswer
	methodSurvey   byte = 10 // a surveyCall; RouteEffects
	// Of instances of a fleet, also without a vote. All in JSON.
	methodCard byte = 11 // a card; a card back
	methodVow  byte = 12 // a vowCall; a vowAnswer
	methodVote byte = 13 // a voteCall; empty: it will take the vote

	helloTimeout = 2 * time.Second
)

// ErrNameTaken: another member of the cluster has this one's name.
var ErrNameTaken = errors.New("member name is taken")

// greeting is what members tell each other before and while they form a cluster.
type greeting struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
	Fresh    bool   // it has never belonged to a cluster
	Promised string // whom it follows into a new cluster; empty: nobody yet
	Known    []acquaintance
	Cluster  string // of the replicated tree that it belongs to, or joins; empty: none yet

	release release // of the greeter; it follows as a value of its own
	// objection is the reason why the member refuses to bootstrap a cluster, if any. It follows
	// release in a response. Releases up to 0.2.0 neither send nor read it.
	objection string
}

func (x *greeting) peerIdentity() peernet.Identity {
	return peernet.Identity{Cluster: x.Cluster, Name: x.Name, Dir: x.Identity, Fresh: x.Fresh}
}

// acquaintance is a member that the greeter sees alive.
type acquaintance struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
}

// greeter introduces members to each other, and decides whom this one speaks with.
type greeter struct {
	self      string
	log       *slog.Logger
	port      *peernet.Port
	program   release
	belonging *belonging
	roster    *roster
	joinAddrs []string // Config.Join without this member's own addresses
	notices   *notices // of those that this member asks
	refused   *notices // of those that ask it
	server    *peernet.Server
	serving   chan struct{}          // closed by serve
	objection atomic.Pointer[string] // set by formation.checkBootstrap
}

// serve answers other members: greetings, and what more has.
func (g *greeter) serve(more map[byte]peernet.Method) {
	methods := maps.Clone(more)
	methods[methodHello] = peernet.Method{Handle: g.handle}
	g.server = peernet.Serve(g.port.Listener(peernet.Hello), methods, g.log)
	close(g.serving)
}

// handle answers a greeting.
func (g *greeter) handle(_ context.Context, from net.Addr, body []byte) ([]byte, error) {
	x, err := decodeGreeting(body)
	if err != nil {
		return nil, err
	}
	g.heed(&x, from)
	me := g.me()
	return wire.Marshal(&me, &me.release, me.objection)
}

func decodeGreeting(body []byte) (x greeting, err error) {
	if err = wire.Unmarshal(body, &x, &x.release); err != nil {
		err = fmt.Errorf("malformed greeting: %w", err)
	}
	return x, err
}

// ask greets one address.
func (g *greeter) ask(
	ctx context.Context, method byte, addr string, me greeting,
) (greeting, error) {
	body, err := wire.Marshal(&me, &me.release)
	if err != nil {
		return greeting{}, err
	}
	b, err := g.call(ctx, method, addr, body)
	if err != nil {
		return greeting{}, err
	}
	var x greeting
	if err := wire.Unmarshal(b, &x, &x.release, &x.objection); err != nil {
		return greeting{}, fmt.Errorf("malformed greeting from %s: %w", addr, err)
	}
	return x, nil
}

func (g *greeter) call(ctx context.Context, method byte, addr string, body []byte) ([]byte, error) {
	return callOnce(ctx, g.port, method, addr, body)
}

// callOnce asks one address something that is answered at once.
func callOnce(
	ctx context.Context, port *peernet.Port, method byte, addr string, body []byte,
) ([]byte, error) {
	return dialAndCall(ctx, method, body, func(ctx context.Context) (net.Conn, error) {
		return port.Dial(ctx, peernet.Hello, addr)
	})
}

// callMember is like call, but verifies that addr belongs to the named member of this cluster.
func (g *greeter) callMember(
	ctx context.Context, method byte, name, addr string, body []byte,
) ([]byte, error) {
	return dialAndCall(ctx, method, body, func(ctx context.Context) (net.Conn, error) {
		return g.port.DialMember(ctx, peernet.Hello, name, addr)
	})
}

// invite dials a member by name. If the member is empty, the handshake makes it join this cluster.
func (g *greeter) invite(ctx context.Context, name, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, peernet.DialTimeout)
	defer cancel()
	c, err := g.port.DialMember(ctx, peernet.Hello, name, addr)
	if err != nil {
		return err
	}
	return c.Close()
}

func dialAndCall(
	ctx context.Context, method byte, body []byte, dial func(context.Context) (net.Conn, error),
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	c := peernet.NewClient(dial)
	defer c.Close()
	return c.Call(ctx, method, body)
}

// askAll greets many addresses at once; those that don't answer are absent.
func (g *greeter) askAll(ctx context.Context, addrs []string, me greeting) map[string]greeting {
	var mu sync.Mutex
	var work sync.WaitGroup
	heard := make(map[string]greeting)
	for _, a := range addrs {
		work.Go(func() {
			if x, err := g.ask(ctx, methodHello, a, me); err == nil {
				mu.Lock()
				heard[a] = x
				mu.Unlock()
			}
		})
	}
	work.Wait()
	return heard
}

// introduction is this member's greeting when it asks.
func (g *greeter) introduction() greeting {
	b := g.belonging
	x := greeting{
		Name: g.self, Identity: b.identity, Fresh: b.fresh(), Cluster: b.name(), release: g.program,
	}
	if t := b.tier.Load(); t != nil {
		x.release.Level = max(x.release.Level, t.Level())
	}
	return x
}

// me is this member's greeting when it is asked.
func (g *greeter) me() greeting {
	x := g.introduction()
	x.Promised = g.belonging.dir.Meta().Promised
	x.objection = errStillChecking.Error()
	if objection := g.objection.Load(); objection != nil {
		x.objection = *objection
	}
	for _, m := range g.roster.gossip.Load().Members() {
		if m.State == eventual.Alive {
			x.Known = append(x.Known, acquaintance{Name: m.Name, Identity: m.Identity})
		}
	}
	return x
}

// heed notes the sender of a greeting.
func (g *greeter) heed(x *greeting, from net.Addr) {
	// A greeting is sent to an address, so it is no reason to join the sender's cluster. Older
	// releases have no other way to announce their cluster to a wiped member.
	if x.release.Identifies && g.belonging.undecided() {
		return
	}
	err := g.belonging.stranger(x)
	if x.Cluster == "" || !errors.Is(err, ErrOtherCluster) {
		return // without a cluster, it may be new and not know that yet: it is starting
	}
	if g.refused.news(fmt.Sprintf("%s %x", x.Name, x.Identity), err.Error(), true) {
		g.log.Info("refuses a member of another cluster", "member", x.Name, "from", from)
	}
}

// vet returns an error unless this member may gossip with the member at addr. An empty member is
// invited only if the cluster knows its name, because it may merely have inherited the address.
func (g *greeter) vet(ctx context.Context, addr string) error {
	x, err := g.ask(ctx, methodHello, addr, g.introduction())
	if err != nil {
		return err
	}
	if x.Cluster != "" && g.belonging.undecided() {
		// One address must not decide: the others may belong to a different cluster.
		g.belonging.joinReported(g.askAll(ctx, g.joinAddrs, g.introduction()))
	}
	undecided := x.Fresh && x.Cluster == "" && x.Promised == ""
	switch {
	case !undecided || g.belonging.cluster() == "":
		return g.belonging.stranger(&x)
	case g.belonging.hasMember(x.Name):
		return g.invite(ctx, x.Name, addr)
	}
	return errUninvited
}

// mayJoin is vet for gossip, which looks for members at addresses. What keeps it is said.
func (g *greeter) mayJoin(ctx context.Context, addr string) error {
	err := g.vet(ctx, addr)
	g.notices.note(addr, err)
	if errors.Is(err, ErrOtherCluster) {
		return fmt.Errorf("%w: %w", eventual.ErrStranger, err)
	}
	return err
}

// accept tells why a member that gossip tells of is kept out; nil: it is not. It does not block.
func (g *greeter) accept(m eventual.Member) error {
	var meta memberMeta
	var program release
	if err := wire.Unmarshal(m.Meta, &meta, &program); err != nil {
		return fmt.Errorf("malformed metadata: %w", err)
	}
	if b := g.belonging; program.Identifies && b.undecided() && !b.connected.Load() &&
		meta.Cluster != "" {
		return errUninvited // a packet for the previous owner of this address
	}
	return g.belonging.stranger(&greeting{
		Name: m.Name, Identity: m.Identity, Fresh: meta.Cluster == "", Cluster: meta.Cluster,
	})
}

// checkName refuses a name that another member has.
func checkName(me greeting, heard map[string]greeting) error {
	for addr, x := range heard {
		if me.Cluster != "" && x.Cluster != "" && me.Cluster != x.Cluster {
			continue // it may be called what it likes
		}
		for _, a := range append(x.Known, acquaintance{Name: x.Name, Identity: x.Identity}) {
			if a.Name == me.Name && a.Identity != me.Identity {
				return fmt.Errorf("coord: %w: the cluster of %s has a member called %q already: "+
					"choose another name for this one, or, if that one has just died, "+
					"start this one again in some seconds", ErrNameTaken, addr, me.Name)
			}
		}
	}
	return nil
}
