package eventual

import (
	"hash/fnv"
	"iter"
	"maps"
	"time"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

var _ tiers.Feeder = (*Tier)(nil)

// Feed opens a stream of the changes to a subtree of this member's replica. A reader can resume the
// stream only on this member and until it restarts; elsewhere, the reader resynchronizes by
// comparing checksums. Batch.Fresh is derived from [tiers.View.Staleness]. The feed delivers
// nothing until the member has finished its initial sync (see [Tier.Complete]).
func (t *Tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if err := t.OutdatedErr(); err != nil {
		return nil, err
	}
	v := t.view
	v.mu.Lock()
	if v.history == nil {
		v.history = new(feed.History)
		v.history.Reset(1)
	}
	v.mu.Unlock()
	return t.feeds.Feed(q)
}

// newFeeder creates the server for this member's change feeds.
func newFeeder(t *Tier) *feed.Feeder {
	h := fnv.New64a()
	_, _ = h.Write([]byte(t.origin.Name)) // hash writes never fail
	order := h.Sum64() + t.origin.Incarnation
	return feed.New(feed.Options{
		Tree: t.view, Order: func() uint64 { return order },
		Fresh: func() (time.Time, bool) {
			at := time.Now().Add(-time.Duration(t.replicator.staleness.Load()))
			return at, t.Complete()
		},
	})
}

// recordFeedChange records in the feed history that the znode at path is about to be created (z is
// nil), modified or deleted. The caller must hold v.mu.
func (v *view) recordFeedChange(path string, z *znode) {
	h := v.history
	if h == nil {
		return
	}
	at := h.At() + 1
	if z == nil {
		h.Created(at, path)
	} else {
		h.Changed(at, path, z.extra().acl)
	}
	h.Commit(at)
}

// View implements [feed.Tree].
func (v *view) View(f func(feed.Moment)) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	f(lockedView{v})
}

// lockedView implements feed.Moment. It is valid only while view.mu is held.
type lockedView struct{ v *view }

func (m lockedView) History() *feed.History { return m.v.history }

func (m lockedView) Progress() tiers.Progress { return tiers.Progress{Seq: m.v.seq} }

func (m lockedView) Read(to *tiers.Change) bool {
	z := m.v.znodes[to.Path]
	if z == nil {
		return false
	}
	if z.record != nil {
		to.Path = z.record.Path
	}
	z.fillStat(&to.Stat)
	to.Data, to.ACL = z.data(), z.list().Entries
	return true
}

func (m lockedView) Children(path string) iter.Seq[string] {
	return maps.Keys(m.v.znodes[path].extra().kids)
}
