package membership

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers/strong"
)

// ErrOtherCluster indicates that a peer belongs to a different cluster.
var ErrOtherCluster = errors.New("it belongs to another cluster")

// These hints are appended to ErrOtherCluster to tell the operator how to fix the problem.
const (
	remedyOwnCluster = "this member keeps its data and stays in its own cluster: remove the address from --join or, to move this member to that cluster, start it with an empty data directory"
	remedyJoining    = "this member is joining the first cluster that it found: list members of only one cluster in --join, and restart it"
)

// Affiliation tracks which cluster this member belongs to, and so which peers it accepts. Two
// clusters never merge, even if an operator tries to join them.
//
// A member without state joins the first cluster that it finds, unless its Join addresses report
// different clusters, and rejects all others from then on. A member with state knows its cluster
// from cluster.json or its log. If neither has the ID yet, it accepts the members in its log.
type Affiliation struct {
	dir      *datadir.Dir
	identity [16]byte
	log      *slog.Logger
	raft     atomic.Pointer[strong.Tier] // nil until Load
	changed  notify.Signal               // set when AnnouncedID changes
	// connected is set once a stream to or from another member has been verified.
	connected atomic.Bool

	mu sync.Mutex // guards the fields below
	// own is this member's cluster identity, as stored in cluster.json or about to be written
	// there.
	own datadir.ClusterIdentity
	// joining is the first cluster that a member without state has found, or empty.
	joining string
	// promised is set if the member has agreed to bootstrap a new cluster, and so joins no existing
	// one.
	promised bool
	// joinClusters has the cluster ID that each Join address last reported before this member chose
	// a cluster.
	joinClusters map[string]string
}

// NewAffiliation returns an Affiliation that starts from the cluster ID saved in the data
// directory, if any.
func NewAffiliation(d *datadir.Dir, log *slog.Logger) *Affiliation {
	a := &Affiliation{
		dir:      d,
		identity: d.ID(),
		log:      log,
		changed:  notify.NewSignal(),
		promised: d.Meta().Promised != "",

		joinClusters: make(map[string]string),
	}
	if stored := d.Cluster(); stored != nil {
		a.own = *stored
	}
	return a
}

// Identity returns the ID of the member's data directory.
func (a *Affiliation) Identity() [16]byte { return a.identity }

// Changed receives a value after AnnouncedID has changed. It supports one receiver.
func (a *Affiliation) Changed() <-chan struct{} { return a.changed }

// ClusterID returns the ID of the cluster that the member belongs to, or "" if there is none or it
// is not known yet.
func (a *Affiliation) ClusterID() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.own.Cluster
}

// AnnouncedID returns the cluster ID that the member presents to peers: that of the cluster it
// belongs to or is joining.
func (a *Affiliation) AnnouncedID() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return cmp.Or(a.own.Cluster, a.joining)
}

// Number returns the permanent server ID that the cluster has assigned to the member, and whether
// it is known.
func (a *Affiliation) Number() (uint32, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.own.Number, a.own.Number != 0
}

// Key returns the cluster's secret, or nil if it is not known yet.
func (a *Affiliation) Key() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.own.Key
}

// fresh reports whether the member has never belonged to a cluster. It is false before Load.
func (a *Affiliation) fresh() bool {
	t := a.raft.Load()
	return t != nil && t.Untouched()
}

// HasState reports whether the member has Raft state. It is false before Load.
func (a *Affiliation) HasState() bool {
	t := a.raft.Load()
	return t != nil && !t.Untouched()
}

// Load reads from the opened strong tier which cluster the member belongs to. It returns
// datadir.ErrLostState if the tier is empty although the data directory records a cluster.
func (a *Affiliation) Load(t *strong.Tier) error {
	a.raft.Store(t)
	if t.Untouched() {
		if a.dir.Cluster() != nil {
			return a.dir.LostStateError(datadir.StrongDir + " is empty")
		}
		return nil
	}
	key := t.Key()
	if len(key) == 0 && a.ClusterID() == "" {
		key = t.LoggedKey()
	}
	if len(key) == 0 {
		return nil
	}
	number, _, _ := t.Number()
	return a.Persist(key, number, a.dir.Settings())
}

// Persist durably records the cluster key, the member's number and its encoded settings, if they
// have changed. A number of 0 keeps the recorded one. The caller must serialize calls.
func (a *Affiliation) Persist(key []byte, number uint32, settings []byte) error {
	a.mu.Lock()
	was := a.own
	now := was
	now.Cluster, now.Key, now.Number = datadir.ClusterID(key), key, cmp.Or(number, was.Number)
	now.Settings = settings
	if was.Cluster != "" && was.Cluster != now.Cluster {
		a.log.Warn("this member's Raft log belongs to a different cluster than the one recorded in its data directory",
			"was", was.Cluster, "is", now.Cluster)
		now.Number = number
	}
	changed := cmp.Or(was.Cluster, a.joining) != now.Cluster
	a.own, a.joining = now, ""
	a.mu.Unlock()
	if changed {
		a.changed.Set()
	}
	if d := a.dir.Cluster(); d != nil && d.Cluster == now.Cluster && d.Number == now.Number &&
		bytes.Equal(d.Settings, settings) {
		return nil
	}
	return a.dir.SaveIdentity(&now)
}

// promise records that the member has agreed to bootstrap a new cluster, and so will not join an
// existing one.
func (a *Affiliation) promise() {
	a.mu.Lock()
	a.promised, a.joining = true, ""
	a.mu.Unlock()
	a.changed.Set()
}

// tryPromise is like promise, but returns an error if the member has found an existing cluster.
func (a *Affiliation) tryPromise() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.joining != "" {
		return fmt.Errorf("member is joining existing cluster %s", a.joining)
	}
	a.promised = true
	return nil
}

// Undecided reports whether the member is empty and is neither joining nor bootstrapping a cluster.
func (a *Affiliation) Undecided() bool {
	fresh := a.fresh()
	a.mu.Lock()
	defer a.mu.Unlock()
	return fresh && a.joining == "" && !a.promised
}

// hasMember reports whether this member's cluster has a member with the given name.
func (a *Affiliation) hasMember(name string) bool {
	t := a.raft.Load()
	return slices.ContainsFunc(t.Servers(), func(s strong.Server) bool { return s.Name == name }) ||
		slices.ContainsFunc(t.Registered(), func(r strong.Registered) bool {
			return r.Name == name && r.Rank != strong.RankRemoved
		})
}

// join makes a member that has not chosen a cluster yet choose the given one. It returns the ID of
// the cluster that the member then belongs to or is joining, if any.
func (a *Affiliation) join(cluster string) string {
	fresh := a.fresh()
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.own.Cluster != "":
		return a.own.Cluster
	case a.joining == "" && cluster != "" && fresh && !a.promised && a.joinConflictLocked() == nil:
		a.joining = cluster
		a.log.Info("joining a cluster", "cluster", cluster)
		a.changed.Set()
	}
	return a.joining
}

// checkPeer returns an error if this member must not communicate with the peer x. As a side effect,
// a member that has not chosen a cluster yet joins the peer's. It does not block.
func (a *Affiliation) checkPeer(x *Greeting) error {
	if x.Identity == a.identity {
		return nil
	}
	mine := a.join(x.Cluster)
	if mine == "" && x.Cluster != "" {
		if err := a.JoinConflict(); err != nil {
			return err
		}
	}
	switch {
	case mine != "" && x.Cluster != "":
		switch {
		case mine == x.Cluster:
			return nil
		case a.ClusterID() == "":
			return fmt.Errorf("%w; %s", ErrOtherCluster, remedyJoining)
		}
		return fmt.Errorf("%w; %s", ErrOtherCluster, remedyOwnCluster)
	case x.Fresh, a.fresh():
		return nil
	}
	return a.checkUnidentifiedPeer(x)
}

// checkUnidentifiedPeer decides whether to accept the peer x when both members have Raft state, but
// at least one does not know its cluster ID. It accepts x if the local log lists it, or lists no
// members yet.
func (a *Affiliation) checkUnidentifiedPeer(x *Greeting) error {
	t := a.raft.Load()
	if t == nil {
		return errors.New("this member is starting")
	}
	other := false // x's name is registered with a different data directory
	for _, r := range t.Registered() {
		switch {
		case r.Name != x.Name:
		case r.Identity == x.Identity:
			return nil
		case r.Rank != strong.RankRemoved:
			other = true
		}
	}
	servers := t.Servers()
	if len(servers) == 0 ||
		!other &&
			slices.ContainsFunc(servers, func(s strong.Server) bool { return s.Name == x.Name }) {
		return nil
	}
	return fmt.Errorf("%w, or one of the two members does not know its cluster ID yet; %s",
		ErrOtherCluster,
		remedyOwnCluster)
}
