package eventual

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
	"github.com/strata-coord/strata/tiers/internal/feed"
	"github.com/strata-coord/strata/tiers/internal/loss"
	"github.com/strata-coord/strata/tiers/internal/watch"
)

// view is the map as a tree of znodes.
//
// A znode is there if a record says so, or if something below it is: a record can arrive before its
// parent's, and outlive it.
type view struct {
	hub    *watch.Hub
	zxid   func() tiers.Zxid // what this member has applied of the replicated tree
	clocks *clocks           // nil: records have all the time there is
	closer closeReporter     // may be nil

	// mu is held for each change with the firing of its events, and shared by readers: so a watch
	// armed by a read sees every change after it.
	mu      sync.RWMutex
	records *crdt.Map         // guarded by mu
	znodes  map[string]*znode // guarded by mu; those that are there
	mounts  map[string]bool   // guarded by mu; see SetMounts
	// hosted counts the live ephemerals of each host by session, and hidden are those of them that
	// are not shown, as their host has been away too long. Guarded by mu.
	hosted map[crdt.Origin]map[int64]int
	hidden map[crdt.Origin]map[int64]bool
	owned  owned // guarded by mu
	// due is when to look again after the ephemerals of each host that is away. Guarded by mu.
	due map[crdt.Origin]time.Time
	// mortal has the containers and TTL znodes, with when they were last seen to change. Guarded by
	// mu.
	mortal  map[string]time.Time
	totals  totals        // guarded by mu
	events  []tiers.Event // of the change being made. Guarded by mu.
	history *feed.History // nil: nobody has read a feed yet. Guarded by mu
	losses  loss.Table    // guarded by mu
	// told counts, by parent, the changes of lists that records have told of since mu was taken,
	// and that are still to be seen. Guarded by mu.
	told map[string]uint32
	// untold has the lists that have changed more often than records tell, and since when. Guarded
	// by mu.
	untold map[string]time.Time
}

// totals count what is shown: znodes of sessions, and bytes of data.
type totals struct {
	ephemerals int
	bytes      int64
}

func newView(records *crdt.Map, mounts []string, zxid func() tiers.Zxid) *view {
	v := &view{hub: watch.New(), zxid: zxid, records: records, znodes: make(map[string]*znode),
		mounts: make(map[string]bool), hosted: make(map[crdt.Origin]map[int64]int),
		hidden: make(map[crdt.Origin]map[int64]bool), owned: newOwned(),
		due:    make(map[crdt.Origin]time.Time),
		mortal: make(map[string]time.Time), told: make(map[string]uint32),
		untold: make(map[string]time.Time)}
	for _, m := range mounts {
		v.mounts[m] = true
	}
	for _, m := range mounts {
		v.appear(m, []byte{})
	}
	records.All(func(r *crdt.Record) bool {
		if v.records.Of(r.Path, r.Owner()) == r {
			v.index(r, 1)
			v.show(r.Path)
		}
		return true
	})
	for path, z := range v.znodes {
		if z.more != nil {
			now := records.Children(path)
			z.more.changes, z.more.mark, z.more.uncounted = now.Count, now.Mark, 0
		}
	}
	for path, z := range v.znodes { // what release 0.1.0 created counts once
		if parent := v.znodes[tiers.ParentPath(path)]; z.record != nil && !z.record.Whole && parent != z {
			parent.grow().uncounted++
		}
	}
	v.restoreLosses()
	v.events = nil
	clear(v.told)
	clear(v.untold)
	return v
}

// isHidden tells whether a record is not shown, as its host has been away too long. Callers hold
// mu.
func (v *view) isHidden(r *crdt.Record) bool {
	return r.Session != 0 && v.hidden[r.Host][r.Session]
}

// put takes a record in, shows what follows, and tells what it replaced and whether it is the last
// word of its owner. relayed: see [crdt.Map.MergeRelayed]. Callers hold mu.
func (v *view) put(r *crdt.Record, relayed bool) (old *crdt.Record, is bool) {
	old = v.records.Of(r.Path, r.Owner())
	for _, x := range v.records.Cleared(r) {
		v.index(x, -1)
	}
	if v.clocks != nil {
		v.records.At(v.clocks.at())
		v.records.Limit(v.clocks.limit())
	}
	if relayed {
		is = v.records.MergeRelayed(r)
	} else {
		is = v.records.Merge(r)
	}
	if r.ListChange > 0 {
		up := tiers.ParentPath(r.Path)
		if parent := v.znodes[up]; parent != nil {
			v.changes(up, parent)
			v.recount(up, parent)
		}
	}
	if !is {
		return old, false
	}
	hidden := v.isHidden(r)
	if old != nil {
		v.index(old, -1)
	}
	v.index(r, 1)
	if hidden && !r.Deleted { // also if old was all that was
		v.hide(r.Host, r.Session, true)
	}
	v.show(r.Path)
	if deliberate(r) && v.znodes[r.Path] == nil {
		v.losses.Deleted(r.Path)
	}
	v.fire()
	return old, true
}

// index counts a record in (1) or out (-1) of hosted and owned. Callers hold mu.
func (v *view) index(r *crdt.Record, by int) {
	if r.Deleted || r.Session == 0 {
		return
	}
	sessions := v.hosted[r.Host]
	if by > 0 {
		if sessions == nil {
			sessions = make(map[int64]int)
			v.hosted[r.Host] = sessions
		}
		sessions[r.Session]++
		v.owned.add(r)
		return
	}
	if sessions[r.Session]--; sessions[r.Session] == 0 {
		delete(sessions, r.Session)
		v.hide(r.Host, r.Session, false)
	}
	if len(sessions) == 0 {
		delete(v.hosted, r.Host)
		delete(v.due, r.Host)
	}
	v.owned.remove(r)
}

// hide notes whether a host's ephemerals of a session are shown. Callers hold mu, and show the
// paths.
func (v *view) hide(host crdt.Origin, session int64, hide bool) {
	of := v.hidden[host]
	if !hide {
		if delete(of, session); len(of) == 0 {
			delete(v.hidden, host)
		}
		return
	}
	if of == nil {
		of = make(map[int64]bool)
		v.hidden[host] = of
	}
	of[session] = true
}

func (v *view) fire() {
	for _, e := range v.events {
		v.hub.Fire(e)
	}
	v.events = v.events[:0]
}

// event notes what happened to z, for fire.
func (v *view) event(t tiers.EventType, path string, z *znode, data []byte) {
	v.events = append(v.events, tiers.Event{
		Type: t, Path: path, Zxid: v.zxid(), ACL: z.list().Entries, Data: data,
	})
}

// ephemerals are the live records of a session, in the order of paths. Callers hold mu.
func (v *view) ephemerals(session int64) (rs []*crdt.Record) {
	for _, path := range slices.Sorted(v.owned.by(session)) {
		rs = append(rs, v.records.Of(path, session))
	}
	return rs
}

// ephemeralPaths are those that are shown of a session's ephemerals, if they begin with prefix,
// sorted. Callers hold mu.
func (v *view) ephemeralPaths(session int64, prefix string) (paths []string) {
	for path := range v.owned.by(session) {
		if !strings.HasPrefix(path, prefix) {
			continue
		}
		if z := v.znodes[path]; z != nil && z.record != nil && z.record.Session == session {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// descendants counts the znodes below z. Callers hold mu.
func (v *view) descendants(path string, z *znode) (n int) {
	for name := range z.rest().kids {
		below := strings.TrimSuffix(path, "/") + "/" + name
		n += 1 + v.descendants(below, v.znodes[below])
	}
	return n
}

// changed is the clock of the last change of what is shown of a path; 0: nothing is. Callers hold
// mu.
func (v *view) changed(path string) uint64 {
	z := v.znodes[path]
	if z == nil {
		return 0
	}
	_, changed := z.clocks()
	return changed
}

// show makes the tree agree with a path's records. Callers hold mu.
func (v *view) show(path string) {
	now := v.records.Shown(path, v.isHidden)
	z := v.znodes[path]
	switch {
	case now.Record != nil && z == nil:
		v.appear(path, now.Record.Data)
	case z != nil:
		was := z.record
		_, last := z.clocks()
		changed := last != now.Changed
		v.changes(path, z)
		v.stand(z, now)
		if changed {
			v.age(path)
		}
		if now.Record == nil {
			if was != nil && was.Session != 0 && len(z.rest().kids) == 0 {
				v.recordLoss(was)
			}
			v.prune(path)
		}
		if v.znodes[path] != nil && differ(was, z.record, changed) {
			v.event(tiers.NodeDataChanged, path, z, z.data())
		}
	}
}

// differ tells whether a client can tell by a znode's data that s stands where r stood; changed:
// the clock of its last change differs.
func differ(r, s *crdt.Record, changed bool) bool {
	switch {
	case r == nil && s == nil:
		return false
	case r == nil || s == nil || r.Owner() != s.Owner():
		return true
	case !s.Whole: // its clock also rises when a session moves
		return r.Mtime != s.Mtime || r.Version != s.Version || string(r.Data) != string(s.Data)
	}
	return changed
}

// appear makes a znode with that data, and its parents if need be.
func (v *view) appear(path string, data []byte) *znode {
	z := v.znodes[path]
	if z != nil {
		return z
	}
	now := v.records.Shown(path, v.isHidden)
	v.changes(path, nil)
	z = new(znode)
	v.stand(z, now)
	v.recount(path, z)
	v.znodes[path] = z
	v.age(path)
	if path == "/" {
		return z
	}
	up, name := tiers.SplitPath(path)
	parent := v.appear(up, []byte{})
	v.changes(up, parent)
	if kids := parent.grow().kids; kids == nil {
		parent.more.kids = map[string]struct{}{name: {}}
	} else {
		kids[name] = struct{}{}
	}
	v.listChanged(up, parent, now.Record)
	siblings := 0
	if now.Record != nil && now.Record.Session != 0 {
		siblings = len(parent.more.kids)
	}
	v.losses.Created(path, siblings)
	v.event(tiers.NodeCreated, path, z, data)
	v.event(tiers.NodeChildrenChanged, up, parent, nil)
	return z
}

// prune removes a znode that nothing holds any more, and then its parents. Callers have called
// changes for it.
func (v *view) prune(path string) {
	z := v.znodes[path]
	if z == nil || z.record != nil || len(z.rest().kids) > 0 || v.mounts[path] || path == "/" {
		return
	}
	delete(v.znodes, path)
	delete(v.mortal, path)
	delete(v.untold, path)
	up, name := tiers.SplitPath(path)
	parent := v.znodes[up]
	v.changes(up, parent)
	delete(parent.more.kids, name)
	v.listChanged(up, parent, v.records.Get(path))
	if parent.record != nil && parent.record.Container {
		v.age(up)
	}
	v.event(tiers.NodeDeleted, path, z, nil)
	v.event(tiers.NodeChildrenChanged, up, parent, nil)
	v.prune(up)
}

// count adds a record that is shown, or takes it away (-1). Callers hold mu.
func (v *view) count(r *crdt.Record, by int) {
	if r == nil {
		return
	}
	v.totals.bytes += int64(by * len(r.Data))
	if r.Session != 0 {
		v.totals.ephemerals += by
	}
}

// stand makes z what stands for its path now. Callers hold mu.
func (v *view) stand(z *znode, now crdt.Shown) {
	v.count(z.record, -1)
	v.count(now.Record, 1)
	z.stand(now)
}

// read answers q in a, which is zero, and arms its watch in one step. A re-armed watch on a znode
// that is there always counts as missed: what the client has last seen is a zxid of the replicated
// tree. Look-ups of services come here: it neither copies answers nor asks for the time.
func (v *view) read(q *tiers.Query, a *tiers.View) error {
	v.mu.RLock()
	err := v.answer(q, a)
	v.mu.RUnlock()
	if err != nil {
		return &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return nil
}

// answer is read without its lock.
func (v *view) answer(q *tiers.Query, a *tiers.View) error {
	a.Zxid = v.zxid()
	path, w := q.Path, q.Watch
	if path == "" {
		path = "/"
	}
	switch q.Want {
	case tiers.WantEphemerals:
		a.Children = v.ephemeralPaths(int64(q.Session), q.Path)
		return nil
	case tiers.WantNothing:
		v.arm(path, w, a)
		return nil
	case tiers.WantLosses:
		var err error
		a.Losses, err = v.readLosses(path, q.Caller)
		return err
	}
	z := v.znodes[path]
	if z == nil {
		if w != nil && q.Want == tiers.WantStat && (!w.Rearm || w.ExpectMissing) {
			v.arm(path, w, a)
		}
		return tiers.ErrNoNode
	}
	perms := tiers.PermRead
	if q.Want == tiers.WantACL {
		perms |= tiers.PermAdmin // either will do
	}
	if !z.allows(perms, q.Caller) {
		return tiers.ErrNoAuth
	}
	z.tell(&a.Stat)
	switch q.Want {
	case tiers.WantData:
		a.Data = z.data()
	case tiers.WantChildren:
		a.Children = z.children()
	case tiers.WantDescendants:
		a.Count = int32(v.descendants(path, z))
	case tiers.WantACL:
		a.ACL = z.list().Redacted(q.Caller)
	}
	if w != nil && !w.Rearm {
		v.arm(path, w, a)
	}
	return nil
}

// arm arms the watch of a read, if it has one.
func (v *view) arm(path string, w *tiers.WatchSpec, a *tiers.View) {
	if w != nil {
		v.hub.Add(path, w.Scope, w.Watcher)
		a.Armed = true
	}
}
