package coord

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/tiers/strong"
)

// ErrOtherCluster: members of two clusters have nothing to say to each other.
var ErrOtherCluster = errors.New("it belongs to another cluster")

// What to do about that.
const (
	whenOwn = "this member keeps its data and stays in its own: take the address away from " +
		"--join, or, to give this member to that cluster, start it with an empty data directory"
	whenJoining = "this member joins the first cluster that it has found: name members of one " +
		"only in --join, and start it anew"
)

// belonging is which cluster this member belongs to. It decides whom the member speaks with: two
// clusters never mix, even if an operator tries to join them.
//
// A member without state joins the first cluster that it finds, unless its Join addresses report
// different clusters, and rejects all others from then on. A member with state knows its cluster
// from cluster.json or its log. If neither has the ID yet, it accepts the members in its log.
type belonging struct {
	dir      *datadir.Dir
	identity [16]byte
	log      *slog.Logger
	tier     atomic.Pointer[strong.Tier] // nil until it is open
	moved    chan struct{}               // capacity 1; name has changed
	// connected is set once a stream to or from another member has been verified.
	connected atomic.Bool

	mu sync.Mutex
	// own is what cluster.json says, or will. Guarded by mu.
	own datadir.ClusterIdentity
	// joining is the cluster that a member without state has heard of first; empty: none yet.
	// Guarded by mu.
	joining string
	// promised: it forms a cluster with others, so it joins none. Guarded by mu.
	promised bool
	// joinClusters has the cluster that each Join address last reported while this member was
	// undecided. Guarded by mu.
	joinClusters map[string]string
}

func newBelonging(d *datadir.Dir, log *slog.Logger) *belonging {
	b := &belonging{
		dir:      d,
		identity: d.ID(),
		log:      log,
		moved:    make(chan struct{}, 1),
		promised: d.Meta().Promised != "",

		joinClusters: make(map[string]string),
	}
	if d.Cluster() != nil {
		b.own = *d.Cluster()
	}
	return b
}

// cluster is the cluster that this member belongs to; empty: none, or it is not known yet.
func (b *belonging) cluster() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.Cluster
}

// name returns the cluster that the member belongs to, or joins, for the others.
func (b *belonging) name() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.own.Cluster, b.joining)
}

// number is this member's in its cluster; false: it is not known yet.
func (b *belonging) number() (uint32, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.Number, b.own.Number != 0
}

// key is its cluster's; nil: it is not known yet.
func (b *belonging) key() []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.Key
}

// fresh tells that this member has never belonged to a cluster.
func (b *belonging) fresh() bool {
	t := b.tier.Load()
	return t != nil && t.Untouched()
}

// open learns from what the strong tier has found in the directory. Error: ErrLostState.
func (b *belonging) open(t *strong.Tier) error {
	b.tier.Store(t)
	if t.Untouched() {
		if b.dir.Cluster() != nil {
			return b.dir.LostStateError(datadir.StrongDir + " is empty")
		}
		return nil
	}
	key := t.Key()
	if len(key) == 0 && b.cluster() == "" {
		key = t.LoggedKey()
	}
	if len(key) == 0 {
		return nil
	}
	number, _, _ := t.Number()
	return b.settle(key, number, b.dir.Settings())
}

// settle notes, durably, what the replicated tree says of this member, if that is news. A number of
// 0 says nothing. Settings are those that the member runs with. Its callers take turns.
func (b *belonging) settle(key []byte, number uint32, settings []byte) error {
	b.mu.Lock()
	was := b.own
	now := was
	now.Cluster, now.Key, now.Number = datadir.ClusterID(key), key, cmp.Or(number, was.Number)
	now.Settings = settings
	if was.Cluster != "" && was.Cluster != now.Cluster {
		b.log.Warn(
			"the log of this member is another cluster's than before",
			"was",
			was.Cluster,
			"is",
			now.Cluster,
		)
		now.Number = number
	}
	news := cmp.Or(was.Cluster, b.joining) != now.Cluster
	b.own, b.joining = now, ""
	b.mu.Unlock()
	if news {
		b.tell()
	}
	if d := b.dir.Cluster(); d != nil && d.Cluster == now.Cluster && d.Number == now.Number &&
		bytes.Equal(d.Settings, settings) {
		return nil
	}
	return b.dir.SaveIdentity(&now)
}

// tell says that name has changed.
func (b *belonging) tell() {
	select {
	case b.moved <- struct{}{}:
	default:
	}
}

// promise notes that this member forms a cluster with others.
func (b *belonging) promise() {
	b.mu.Lock()
	b.promised, b.joining = true, ""
	b.mu.Unlock()
	b.tell()
}

// tryPromise is like promise, but returns an error if the member has found an existing cluster.
func (b *belonging) tryPromise() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.joining != "" {
		return fmt.Errorf("member is joining existing cluster %s", b.joining)
	}
	b.promised = true
	return nil
}

// undecided reports whether the member is empty and is neither joining nor bootstrapping a cluster.
func (b *belonging) undecided() bool {
	fresh := b.fresh()
	b.mu.Lock()
	defer b.mu.Unlock()
	return fresh && b.joining == "" && !b.promised
}

// hasMember reports whether this member's cluster has a member with the given name.
func (b *belonging) hasMember(name string) bool {
	t := b.tier.Load()
	return slices.ContainsFunc(t.Servers(), func(s strong.Server) bool { return s.Name == name }) ||
		slices.ContainsFunc(t.Registered(), func(r strong.Registered) bool {
			return r.Name == name && r.Rank != strong.RankRemoved
		})
}

// join decides for a cluster, if this member may still join one; it returns that which it belongs
// to or joins, if any.
func (b *belonging) join(cluster string) string {
	fresh := b.fresh()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.own.Cluster != "":
		return b.own.Cluster
	case b.joining == "" && cluster != "" && fresh && !b.promised && b.joinConflictLocked() == nil:
		b.joining = cluster
		b.log.Info("joins a cluster", "cluster", cluster)
		b.tell()
	}
	return b.joining
}

// stranger tells why this member has nothing to do with another one; nil: they may speak. It does
// not block.
func (b *belonging) stranger(x *greeting) error {
	if x.Identity == b.identity {
		return nil
	}
	mine := b.join(x.Cluster)
	if mine == "" && x.Cluster != "" {
		if err := b.joinConflict(); err != nil {
			return err
		}
	}
	switch {
	case mine != "" && x.Cluster != "":
		switch {
		case mine == x.Cluster:
			return nil
		case b.cluster() == "":
			return fmt.Errorf("%w; %s", ErrOtherCluster, whenJoining)
		}
		return fmt.Errorf("%w; %s", ErrOtherCluster, whenOwn)
	case x.Fresh, b.fresh():
		return nil
	}
	return b.unnamed(x)
}

// unnamed is stranger where one of both has state and can't say of which cluster: then the log of
// this one must name the other.
func (b *belonging) unnamed(x *greeting) error {
	t := b.tier.Load()
	if t == nil {
		return errors.New("this member is starting")
	}
	other := false // a data directory of that name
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
	return fmt.Errorf("%w, or one of both can't tell yet to which; %s", ErrOtherCluster, whenOwn)
}
