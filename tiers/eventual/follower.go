package eventual

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
)

// follower keeps Member.Addr current for one member that advertises a host name.
//
// memberlist knows a member by one IP address, the gossiped address, which the member chooses at
// its start and cannot change. If DNS lags at that time, or the name has an address that some peers
// cannot reach, that choice is wrong. The member therefore also publishes its name, and each member
// runs a follower for it. That includes the member itself, which gives its address to agents.
//
// About every Config.JoinInterval, the follower resolves the name:
//
//   - If the member is alive, Member.Addr becomes an address of the name at which the member
//     responds, and otherwise the gossiped address; see locate.
//   - If the member is dead, the follower also joins those addresses; see revive.
//
// Packets and dials only read Member.Addr, so none waits for DNS; see gossip.route.
//
// A restart can change the gossiped address, and memberlist ignores the new run's announcements
// until it has declared the previous address dead. If probes reached the new run, they would keep
// the previous record alive permanently, with its outdated metadata. Two rules prevent that:
//
//   - A follower accepts a process only if it has the record's gossiped address.
//   - The new run may listen at that address although it gossips another. Once it has announced
//     itself, memberlist's traffic for the previous record is dropped.
type follower struct {
	g    *gossip
	name string // of the member
	wake notify.Signal

	// Only the follower's goroutine uses these fields. The connection to the address that last
	// responded stays open, so that a check normally needs no handshake.
	client     *peernet.Client // nil if there is no connection
	clientAddr string

	// Only followers.update uses these fields.
	stop  context.CancelFunc
	state followedState
}

// followedState holds the properties of a member whose change wakes its follower.
type followedState struct {
	endpoint
	state       State
	incarnation uint64
}

// endpoint describes how a member has announced that it can be reached.
type endpoint struct {
	gossiped string // IP:PORT in memberlist
	hostName string // the advertised NAME:PORT, or empty if the member has published none
}

// followers runs a follower for each member with a host name, unless that member has left.
type followers struct {
	g      *gossip
	byName map[string]*follower
	work   sync.WaitGroup
}

// update starts, wakes and stops followers to match the known members. They also stop when ctx is
// done. Calls must not overlap.
func (fs *followers) update(ctx context.Context) {
	running := make(map[string]*follower)
	for _, m := range fs.g.members() {
		if m.hostName == "" || m.State == Left {
			continue
		}
		f, state := fs.byName[m.Name], followedState{m.endpoint, m.State, m.Incarnation}
		if f == nil {
			ctx, stop := context.WithCancel(ctx)
			f = &follower{g: fs.g, name: m.Name, wake: notify.NewSignal(), stop: stop}
			fs.work.Go(func() { f.run(ctx) })
		} else if f.state != state {
			f.wake.Set()
		}
		f.state, running[m.Name] = state, f
	}
	for name, f := range fs.byName {
		if running[name] == nil {
			f.stop()
		}
	}
	fs.byName = running
}

func (f *follower) run(ctx context.Context) {
	defer f.disconnect()
	for {
		f.follow(ctx)
		// Large clusters check less often, so that a member makes about maxTries lookups in each
		// JoinInterval.
		rounds := time.Duration(1 + f.g.size()/maxTries)
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		case <-time.After(align.Jitter(rounds * f.g.t.cfg.JoinInterval)):
		}
	}
}

// follow resolves the member's name once, and acts on the result.
func (f *follower) follow(ctx context.Context) {
	t := f.g.t
	name := f.g.member(f.name).hostName
	if name == "" {
		return
	}
	addrs, err := resolveName(ctx, t.cfg.Port.Network(), name)
	if err != nil {
		t.log.Debug("failed to resolve a member's advertised name", "peer", f.name, "err", err)
	}
	var listed []string
	for _, addr := range addrs[:min(len(addrs), maxTries)] {
		listed = append(listed, addr.String())
	}
	if saved := f.g.savedAddrs[f.name]; len(listed) == 0 && saved != "" {
		listed = []string{saved} // the previous run may have followed the name there
	}
	switch m := f.g.member(f.name); { // the lookup may have taken long
	case m.hostName != name:
	case m.State == Alive:
		if addr := f.locate(ctx, &m, listed); ctx.Err() == nil {
			f.g.relocate(&m, addr)
		}
	case m.State == Dead:
		f.revive(ctx, &m, slices.DeleteFunc(distinct(listed, []string{m.gossiped}),
			func(addr string) bool { return addr == m.Addr })) // rejoinLoop tries that one
	}
}

// revive joins the dead member m at addrs, and relocates it to the first at which it responds.
//
// A join revives m at its current address, where probes fail again within seconds. The relocation
// therefore waits neither for another lookup nor for the join of a silent address.
func (f *follower) revive(ctx context.Context, m *Member, addrs []string) {
	var joins sync.WaitGroup
	defer joins.Wait()
	joins.Go(func() { f.g.joinEach(ctx, addrs) })

	f.disconnect()
	for _, addr := range addrs {
		if f.check(ctx, m, addr) == nil {
			f.g.relocate(m, addr)
			return
		}
	}
}

// distinct concatenates lists, and keeps only the first occurrence of each element.
func distinct(lists ...[]string) (all []string) {
	for _, x := range slices.Concat(lists...) {
		if !slices.Contains(all, x) {
			all = append(all, x)
		}
	}
	return all
}

// locate returns the first of these addresses at which m responds: those listed for its name,
// starting with the current one; the gossiped address; and the current address, so that an outage
// of DNS disconnects no member.
//
// If m responds at none, locate returns the gossiped address. It keeps a current address that has
// only timed out, because a partition or an overload is no evidence of a move.
func (f *follower) locate(ctx context.Context, m *Member, listed []string) (result string) {
	defer func() {
		if f.clientAddr != result {
			f.disconnect()
		}
	}()
	if slices.Contains(listed, m.Addr) {
		listed = distinct([]string{m.Addr}, listed)
	}
	candidates, fallback := distinct(listed, []string{m.gossiped, m.Addr}), m.gossiped
	for i, addr := range candidates {
		if i == len(candidates)-1 && addr == fallback {
			break // no response could change the result
		}
		err := f.check(ctx, m, addr)
		if err == nil {
			return addr
		}
		f.g.t.log.Debug("a member does not respond at one of its addresses",
			"peer", m.Name, "address", addr, "err", err)
		if addr == m.Addr && isTimeout(err) {
			fallback = addr
		}
	}
	return fallback
}

func isTimeout(err error) bool {
	network, ok := errors.AsType[net.Error](err)
	return errors.Is(err, context.DeadlineExceeded) || ok && network.Timeout()
}

// check returns an error unless m responds at addr. On success, it keeps the connection.
func (f *follower) check(ctx context.Context, m *Member, addr string) error {
	if f.clientAddr == addr {
		ctx, cancel := context.WithTimeout(ctx, peernet.MaxRoundTrip)
		defer cancel()
		if checkIdentity(ctx, f.client, m) == nil {
			return nil
		}
		f.disconnect() // the member may have restarted at the same address
	}
	ctx, cancel := peernet.WithDialTimeout(ctx, peernet.MaxRoundTrip)
	defer cancel()
	conn, err := f.g.transport.dialMember(ctx, peernet.Records, m.Name, addr)
	if err != nil {
		return err
	}
	client := peernet.NewClient(func(context.Context) (net.Conn, error) { return conn, nil })
	if err := checkIdentity(ctx, client, m); err != nil {
		client.Close()
		return err
	}
	f.disconnect()
	f.client, f.clientAddr = client, addr
	return nil
}

func (f *follower) disconnect() {
	if f.client != nil {
		f.client.Close()
	}
	f.client, f.clientAddr = nil, ""
}

// wireIdentity is the response to methodIdentify. The field order is part of the wire format.
type wireIdentity struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
	Gossiped string
}

func (m *Member) wireIdentity() wireIdentity {
	return wireIdentity{Name: m.Name, Identity: m.Identity, Gossiped: m.gossiped}
}

// checkIdentity returns an error unless the peer of client is the process that m describes.
func checkIdentity(ctx context.Context, client *peernet.Client, m *Member) error {
	body, err := client.Call(ctx, methodIdentify, nil)
	if err != nil {
		return err
	}
	var found wireIdentity
	if err := wire.Unmarshal(body, &found); err != nil {
		return fmt.Errorf("malformed identity: %w", err)
	}
	if found != m.wireIdentity() {
		return fmt.Errorf("another process responds: it is member %q, with the gossiped address %q",
			found.Name, found.Gossiped)
	}
	return nil
}

// handleIdentify serves methodIdentify.
func (g *gossip) handleIdentify(context.Context, net.Addr, []byte) ([]byte, error) {
	self := g.member(g.t.cfg.Name)
	identity := self.wireIdentity()
	return wire.Marshal(&identity)
}

// relocate sets the address of m, unless m has been replaced since it was read.
func (g *gossip) relocate(m *Member, addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.known[m.Name]
	if now.Addr == addr || now.endpoint != m.endpoint || now.Identity != m.Identity {
		return
	}
	g.t.log.Info("a member that advertises a name is now reached at another address",
		"peer", m.Name, "name", m.hostName, "address", addr, "previous", now.Addr)
	now.Addr = addr
	g.known[m.Name] = now
	g.notifyChanged()
}

// markSuperseded makes probes of the named member fail until memberlist next updates its record.
func (g *gossip) markSuperseded(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.known[name]; m.State == Alive {
		m.superseded = true
		g.known[name] = m
	}
}

// route returns the address at which to reach a destination of memberlist, or false if its traffic
// must be dropped. memberlist names the member in all traffic except joins, even in responses and
// indirect probes.
func (g *gossip) route(to memberlist.Address) (string, bool) {
	if m := g.member(to.Name); m.gossiped == to.Addr {
		return m.Addr, !m.superseded
	}
	return to.Addr, true
}
