package eventual

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
)

// State is a member's liveness according to gossip.
type State uint8

const (
	Alive State = iota + 1 // responding, or silent too briefly to be declared dead
	Dead                   // failed to respond for too long
	Left                   // left the cluster deliberately
)

func (s State) String() string {
	return [...]string{"unknown", "alive", "dead", "left"}[min(s, Left)]
}

// Member describes a cluster member as seen by the local member's gossip.
type Member struct {
	Name string
	// Addr is the IP address and port at which this member reaches it. For a member that advertises
	// a host name, it follows that name.
	Addr        string
	Identity    [16]byte
	Incarnation uint64
	Meta        []byte // the member's Config.Meta
	State       State
	// LastAlive is the last time at which the member was known to be alive. For a live member, it
	// is the current time.
	LastAlive time.Time
	// Since is the time at which the member was first seen after its latest start.
	Since time.Time

	endpoint
	superseded bool // a later run has announced another gossiped address; see follower
}

// maxMeta is the maximum size of Config.Meta. It ensures that an encoded wireMeta fits in
// memberlist's 512-byte metadata limit.
const maxMeta = 256

// wireMeta is the per-member metadata that memberlist distributes.
type wireMeta struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Identity    [16]byte
	Incarnation uint64
	User        []byte
	// hostName is the member's advertised NAME:PORT, if it has one. It travels as a second value.
	hostName string
}

// errLeft is returned after Leave, because memberlist cannot rejoin a cluster that it has left.
var errLeft = errors.New("this member has left the cluster and must restart to rejoin it")

// gossip wraps memberlist and remembers every member that it has reported. gossip is also
// memberlist's delegate. The delegate methods only record state, because calling memberlist from a
// delegate deadlocks.
type gossip struct {
	t         *Tier
	list      *memberlist.Memberlist
	transport *transport
	changes   atomic.Uint64 // incremented whenever known changes
	moved     notify.Signal // signals membership changes to followMembers

	// listLock serializes memberlist's UpdateNode, Leave and Shutdown. Leave panics after Shutdown,
	// UpdateNode can panic after Leave, and concurrent updates can publish outdated metadata. It is
	// a channel of capacity 1, and is acquired before mu. The delegate methods never acquire it.
	listLock chan struct{}

	mu    sync.Mutex
	known map[string]Member // every member seen, including this one; guarded by mu
	meta  []byte            // this member's encoded wireMeta; guarded by mu
	dirty bool              // known has unsaved changes; guarded by mu
	// departed maps the name of each member that announced its departure to the incarnation that
	// left. Guarded by mu.
	departed map[string]uint64
	// lastAddrs holds the last address of each forgotten member that is still expected, by name.
	// Config.Expected may report an address that the member had before a restart. Guarded by mu.
	lastAddrs map[string]string
	// tried records the last successful join for each seed. It limits how often a seed is
	// rejoined when its address, such as a DNS name, matches no known member. Guarded by mu.
	tried   map[string]time.Time
	leaving bool // this member is leaving the cluster; guarded by mu
	closed  bool // guarded by mu

	// savedAddrs holds the members' addresses before the restart, by name. Only load sets it.
	savedAddrs map[string]string

	// After load, only saveOrWarn uses these fields.
	saveFailed     bool
	savedHostNames map[string]string // the content of hostNamesFile
}

// newGossip creates the gossip state and loads the members that were known before the restart.
func newGossip(t *Tier) (*gossip, error) {
	g := &gossip{t: t, moved: notify.NewSignal(),
		known: make(map[string]Member), departed: make(map[string]uint64),
		lastAddrs: make(map[string]string), tried: make(map[string]time.Time),
		listLock: make(chan struct{}, 1)}
	if err := g.setMeta(t.cfg.Meta); err != nil {
		return nil, fmt.Errorf("eventual: %w", err)
	}
	if err := g.load(); err != nil {
		return nil, err
	}
	return g, nil
}

// start starts memberlist.
func (g *gossip) start() error {
	t := g.t
	gossiped, err := g.gossipedAddress()
	if err != nil {
		return fmt.Errorf("eventual: advertised address %q: %w", t.cfg.Advertise, err)
	}
	g.transport = newTransport(t.cfg.Port, gossiped)
	g.transport.route, g.transport.resolved = g.route, isHostName(t.cfg.Advertise)

	c := memberlist.DefaultLANConfig()
	c.Name = t.cfg.Name
	c.Transport = g.transport
	c.Label = t.cfg.Label
	if keys := t.cfg.Keys; len(keys) > 0 {
		if c.Keyring, err = memberlist.NewKeyring(keys, keys[0]); err != nil {
			return errors.Join(fmt.Errorf("eventual: Config.Keys: %w", err), g.transport.Shutdown())
		}
		// Reject unencrypted gossip. These are memberlist's defaults, but security depends on them,
		// so they are set explicitly.
		c.GossipVerifyIncoming, c.GossipVerifyOutgoing = true, true
	}

	c.Delegate, c.Events, c.Conflict, c.Alive = g, g, g, g
	c.EnableCompression = false
	c.ProbeInterval, c.ProbeTimeout = t.cfg.ProbeInterval, t.cfg.ProbeTimeout
	// In a small cluster, these values declare a member dead after 3 to 6 silent probe intervals.
	// Clients that leave a paused member wait for that, so slow links do not extend it.
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = 3, 2
	c.GossipInterval = min(t.cfg.ProbeInterval/5, 100*time.Millisecond)
	c.PushPullInterval = 10 * time.Second
	c.DeadNodeReclaimTime = time.Second
	c.TCPTimeout = stallTimeout
	c.Logger = slog.NewLogLogger(t.log.Handler(), slog.LevelDebug)

	if g.transport.usesSystemNetwork() {
		// memberlist's tickers count from its start, and should fire together with the other loops.
		<-time.After(align.Until(c.GossipInterval))
	}
	if g.list, err = memberlist.Create(c); err != nil {
		return errors.Join(fmt.Errorf("eventual: start gossip: %w", err), g.transport.Shutdown())
	}
	g.transport.start()
	return nil
}

func (g *gossip) setMeta(user []byte) error {
	w := wireMeta{Identity: g.t.cfg.Identity, Incarnation: g.t.origin.Incarnation, User: user}
	values := []any{&w}
	if isHostName(g.t.cfg.Advertise) {
		values = append(values, g.t.cfg.Advertise)
	}
	b, err := wire.Marshal(values...)
	if len(b) > memberlist.MetaMaxSize { // only with a name of more than 220 bytes
		g.t.log.Warn("the advertised name is too long to publish, so other members will not follow changes of its address",
			"name", g.t.cfg.Advertise)
		b, err = wire.Marshal(&w)
	}
	if err != nil {
		return fmt.Errorf("encode the member's metadata: %w", err)
	}
	g.mu.Lock()
	g.meta = b
	g.mu.Unlock()
	return nil
}

// NodeMeta implements memberlist.Delegate. It returns this member's encoded metadata.
func (g *gossip) NodeMeta(limit int) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.meta) > limit {
		return nil
	}
	return g.meta
}

func (g *gossip) NotifyMsg([]byte)                {}
func (g *gossip) GetBroadcasts(int, int) [][]byte { return nil }
func (g *gossip) LocalState(bool) []byte          { return nil }
func (g *gossip) MergeRemoteState([]byte, bool)   {}

func (g *gossip) NotifyJoin(n *memberlist.Node)   { g.updateMember(n, Alive) }
func (g *gossip) NotifyUpdate(n *memberlist.Node) { g.updateMember(n, Alive) }

// NotifyLeave implements memberlist.EventDelegate. memberlist does not distinguish members that
// left from members that failed, so deliberate departures are announced separately; see markLeft.
func (g *gossip) NotifyLeave(n *memberlist.Node) { g.updateMember(n, Dead) }

// NotifyAlive implements memberlist.AliveDelegate. It applies Config.Accept to every alive message
// before memberlist processes it. memberlist has no way to evict a member that it already knows, so
// a member that is rejected later has its address blocked, and memberlist soon declares it dead.
func (g *gossip) NotifyAlive(n *memberlist.Node) error {
	if g.t.cfg.Accept == nil || n.Name == g.t.cfg.Name {
		return nil
	}
	w, err := decodeMeta(n.Meta)
	if err != nil {
		return err
	}
	m := Member{Name: n.Name, Addr: n.Address(), State: Alive,
		Identity: w.Identity, Incarnation: w.Incarnation, Meta: w.User}
	if err = g.t.cfg.Accept(m); err == nil {
		g.transport.setBlocked(n.Address(), false)
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if old, ok := g.known[n.Name]; ok && old.Identity == m.Identity {
		delete(g.known, n.Name)
		g.transport.setBlocked(n.Address(), true)
		g.notifyChanged()
	}
	return err
}

// NotifyConflict implements memberlist.ConflictDelegate. It is called when a live member's name
// appears with a second address.
func (g *gossip) NotifyConflict(existing, other *memberlist.Node) {
	log := g.t.log.With("member", existing.Name,
		"first", existing.Address(), "second", other.Address())
	a, errA := decodeMeta(existing.Meta)
	b, errB := decodeMeta(other.Meta)
	if errA == nil && errB == nil && a.Identity == b.Identity {
		log.Info("a member has a new address, which takes effect once the old address is declared dead")
		if b.hostName != "" && b.Identity != [16]byte{} && b.Incarnation > a.Incarnation {
			g.markSuperseded(existing.Name)
		}
		return
	}
	log.Error("duplicate member name: stop one of the two members and rename it")
}

func decodeMeta(b []byte) (w wireMeta, err error) {
	if err = wire.Unmarshal(b, &w, &w.hostName); err == nil &&
		(len(w.User) > maxMeta || len(w.hostName) > memberlist.MetaMaxSize) {
		err = errors.New("too large")
	}
	if err != nil {
		return wireMeta{}, fmt.Errorf("malformed metadata of a member: %w", err)
	}
	return w, nil
}

func (g *gossip) updateMember(n *memberlist.Node, s State) {
	now := time.Now()
	w, err := decodeMeta(n.Meta)
	g.mu.Lock()
	defer g.mu.Unlock()
	old, was := g.known[n.Name]
	if s == Dead && !was && g.transport.isBlocked(n.Address()) {
		return // Config.Accept has excluded this member
	}
	m := Member{Name: n.Name, Addr: n.Address(), State: s, LastAlive: now, Since: now,
		Identity: old.Identity, Incarnation: old.Incarnation, Meta: old.Meta,
		gossiped: n.Address(), hostName: w.hostName}
	if err == nil {
		m.Identity, m.Incarnation, m.Meta = w.Identity, w.Incarnation, w.User
	}
	if m.endpoint == old.endpoint {
		m.Addr = old.Addr // its follower may have changed it
	}
	if was && old.Incarnation == m.Incarnation && !old.Since.IsZero() {
		m.Since = old.Since
	}
	switch left, announced := g.departed[n.Name]; {
	case announced && left != m.Incarnation:
		delete(g.departed, n.Name)
	case announced:
		m.State = Left
	}
	g.known[n.Name] = m
	g.notifyChanged()
}

// markLeft records that one run (incarnation) of a member has announced its departure. It does not
// wait for memberlist, whose broadcast may reach no live member when many leave together.
func (g *gossip) markLeft(o crdt.Origin) {
	if g == nil || o.Name == g.t.cfg.Name {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.departed[o.Name] = o.Incarnation
	if m, ok := g.known[o.Name]; ok && m.Incarnation == o.Incarnation {
		if m.State == Alive {
			m.LastAlive = time.Now()
		}
		m.State = Left
		g.known[o.Name] = m
		g.notifyChanged()
	}
}

// notifyChanged signals that the set of known members has changed. The caller must hold g.mu.
func (g *gossip) notifyChanged() {
	g.dirty = true
	g.changes.Add(1)
	g.moved.Set()
}

// forget removes a member from the known set unless it is alive.
func (g *gossip) forget(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, ok := g.known[name]
	if !ok || m.State == Alive {
		return
	}
	if m.State == Dead {
		g.t.recordEviction(m)
	}
	g.lastAddrs[name] = m.Addr
	delete(g.known, name)
	delete(g.departed, name)
	g.notifyChanged()
}

// members returns all known members, sorted by name.
func (g *gossip) members() []Member {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	ms := make([]Member, 0, len(g.known))
	for _, m := range g.known {
		if m.State == Alive {
			m.LastAlive = now
		}
		ms = append(ms, m)
	}
	slices.SortFunc(ms, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return ms
}

// member returns the named member, or the zero Member if it is unknown.
func (g *gossip) member(name string) Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.known[name]
}

// size returns the number of known members.
func (g *gossip) size() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.known)
}

// address returns the last known address of the named member.
func (g *gossip) address(name string) (string, bool) {
	addr := g.member(name).Addr
	return addr, addr != ""
}

// reachable returns the live members other than this one.
func (g *gossip) reachable() (alive []Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range g.known {
		if m.State == Alive && m.Name != g.t.cfg.Name {
			alive = append(alive, m)
		}
	}
	return alive
}

// checkActive returns an error if this member has started to close or to leave the cluster.
func (g *gossip) checkActive() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.closed:
		return errClosed
	case g.leaving:
		return errLeft
	}
	return nil
}

// publishMeta replaces this member's metadata and waits up to a second for its broadcast.
func (g *gossip) publishMeta(user []byte) error {
	g.listLock <- struct{}{}
	defer func() { <-g.listLock }()
	if err := g.checkActive(); err != nil {
		return err
	}
	if err := g.setMeta(user); err != nil {
		return err
	}
	return g.list.UpdateNode(time.Second)
}

// leave broadcasts this member's departure, and waits for the broadcast until the deadline of ctx.
func (g *gossip) leave(ctx context.Context) error {
	g.mu.Lock()
	g.leaving = true
	g.mu.Unlock()
	g.listLock <- struct{}{}
	defer func() { <-g.listLock }()
	if err := g.checkActive(); errors.Is(err, errClosed) {
		return err
	}
	timeout := time.Second
	if d, ok := ctx.Deadline(); ok {
		timeout = time.Until(d)
	}
	if err := g.list.Leave(max(timeout, time.Millisecond)); err != nil {
		return fmt.Errorf("eventual: leave: %w", err)
	}
	return nil
}

// interrupt aborts any joins that are in progress.
func (g *gossip) interrupt() { g.transport.closeStreams() }

// close waits for a departure or metadata update that is in flight, and then stops memberlist.
func (g *gossip) close() error {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.listLock <- struct{}{}
	err := g.list.Shutdown()
	<-g.listLock
	err = errors.Join(err, g.transport.Shutdown())
	g.saveOrWarn()
	return err
}

// Members returns all known members, including this one and those that are dead or have left,
// sorted by name.
func (t *Tier) Members() []Member { return t.gossip.members() }

// Address returns the last known address of the named member, or false if the member is unknown.
func (t *Tier) Address(name string) (string, bool) { return t.gossip.address(name) }

// SetMeta replaces the metadata that this member publishes, which is limited to 256 bytes. It waits
// up to a second for the update to be broadcast, and returns an error if that takes longer. Other
// members receive the update asynchronously. SetMeta fails after Leave or Close.
func (t *Tier) SetMeta(meta []byte) error {
	if len(meta) > maxMeta {
		return fmt.Errorf("eventual: member metadata has %d bytes, but the limit is %d", len(meta),
			maxMeta)
	}
	if err := t.gossip.publishMeta(meta); err != nil {
		return fmt.Errorf("eventual: publish member metadata: %w", err)
	}
	return nil
}
