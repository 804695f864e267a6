package tree

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// These constants decide which changes a log keeps. All members must keep the same ones, so
// changing a constant requires a new feature level.
const (
	// changeBytes is the memory of a loggedChange, apart from its path and its states.
	changeBytes = 96
	// maxCommitBytes limits the size of a commit in a log, so that one response can carry it.
	maxCommitBytes = 16 << 20
)

// ChangeLogConfig selects the routes that keep a change log. It is replicated, because the logs
// are part of the replicated state.
type ChangeLogConfig struct {
	// Room limits the total size of the logs in bytes. If their sizes add up to more, each log gets
	// a proportional share.
	Room  int64
	Rules []ChangeLogRule
}

// ChangeLogRule describes the change log of one route.
type ChangeLogRule struct {
	Prefix string
	Size   int64    // the requested capacity in bytes; positive
	Nested []string // the sorted prefixes of the routes below Prefix, which the log excludes
}

// Size returns the total capacity that the rules request.
func (c *ChangeLogConfig) Size() (total int64) {
	for i := range c.Rules {
		total += c.Rules[i].Size
	}
	return total
}

// changeLog holds the latest changes of one route, so that a consumer can read every commit after
// its cursor, which is a zxid. It has every change after its floor, and no commit in part.
//
// A commit appends the old and the new state of each znode that it has created, deleted or given a
// value. States are immutable, so the log shares them with the tree. It then evicts its oldest
// commits until it fits its capacity, and raises the floor to the last of them. For example, a log
// with the floor 4 holds the commits 5, 8 and 9. Evicting 5 invalidates the cursor 4, but not the
// cursor 5.
//
// Sizes depend only on the encoding of the states, so every member evicts the same commits, and a
// cursor is valid at all of them. Whatever changes znodes without a commit, such as a restore or a
// new nested route, restarts the log: it becomes empty, with a floor above all earlier cursors.
type changeLog struct {
	ChangeLogRule

	id       watch.LogID
	capacity int64
	floor    tiers.Zxid
	bytes    int64 // the total size of queue
	queue    changeQueue
}

// loggedChange is the net effect of one commit on one znode.
type loggedChange struct {
	path     string
	zxid     tiers.Zxid
	old, now stored
	// sizesOnly means that the data of each state is the size of its value, as a varint.
	sizesOnly bool
}

func (c *loggedChange) size() int64 {
	return int64(changeBytes + len(c.path) + c.old.encodedLen() + c.now.encodedLen())
}

// changeLogs holds the logs of all routes. The zero value has none. It is guarded by Tree.mu.
type changeLogs struct {
	config *ChangeLogConfig // nil if there are no logs; immutable
	all    []*changeLog     // one for each rule
}

// SetChangeLogs replaces the configuration of the change logs. A log continues if its route and the
// routes below it are unchanged. SetChangeLogs does nothing below feature level 9.
//
// Starting any other log takes a commit, so that its floor exceeds every earlier cursor. The zxid of
// that commit is also above first, a result of FirstZxidAt. A cluster that replaces this one would
// otherwise count from 0 again, and eventually accept this one's cursors.
func (t *Tree) SetChangeLogs(config *ChangeLogConfig, first tiers.Zxid) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level < Level9 {
		return
	}

	previous, starts := t.logs.all, false
	floor := max(t.zxid, min(first, maxZxid)) + 1
	t.logs = newChangeLogs(config, floor)
	for i, l := range t.logs.all {
		j := slices.IndexFunc(previous, func(old *changeLog) bool {
			return old.Prefix == l.Prefix && slices.Equal(old.Nested, l.Nested)
		})
		if j < 0 {
			starts = true
			continue
		}
		kept := previous[j]
		kept.ChangeLogRule, kept.capacity = l.ChangeLogRule, l.capacity
		kept.evict(kept.capacity, t.hub)
		t.logs.all[i] = kept
	}

	if starts {
		t.commit(floor, Origin{}, nil)
	}
}

// ChangeLogConfig returns the last value passed to SetChangeLogs, or nil if there are no logs. The
// caller must not modify it.
func (t *Tree) ChangeLogConfig() *ChangeLogConfig {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.logs.config
}

// newChangeLogs returns empty logs with the given floor. config may be nil.
func newChangeLogs(config *ChangeLogConfig, floor tiers.Zxid) changeLogs {
	if config == nil || len(config.Rules) == 0 {
		return changeLogs{}
	}
	logs, total := changeLogs{config: config}, config.Size()
	for _, rule := range config.Rules {
		hi, lo := bits.Mul64(uint64(rule.Size), uint64(min(config.Room, total)))
		share, _ := bits.Div64(hi, lo, uint64(total))
		logs.all = append(logs.all, &changeLog{
			ChangeLogRule: rule, id: new(byte), capacity: int64(share), floor: floor,
		})
	}
	return logs
}

// restart empties all logs, and invalidates the cursors below floor.
func (s *changeLogs) restart(floor tiers.Zxid) { *s = newChangeLogs(s.config, floor) }

// of returns the log that records path, or nil if there is none.
func (s *changeLogs) of(path string) *changeLog {
	covers := func(prefix string) bool { return tiers.AtOrBelow(path, prefix) }
	for _, l := range s.all {
		if covers(l.Prefix) && !slices.ContainsFunc(l.Nested, covers) && !covers("/zookeeper") {
			return l
		}
	}
	return nil
}

// bytes returns the total size of the logs.
func (s *changeLogs) bytes() (total int64) {
	for _, l := range s.all {
		total += l.bytes
	}
	return total
}

// hash adds the capacity, the floor and the size of each log to the checksum h.
func (s *changeLogs) hash(h uint64) uint64 {
	for _, l := range s.all {
		h = hashWords(h, uint64(l.capacity), uint64(l.floor), uint64(l.bytes))
	}
	return h
}

// logChanges appends the commit in progress, whose zxid is z, to the logs of its znodes.
func (t *Tree) logChanges(z tiers.Zxid) {
	if t.changes.bugs.skipSessionChanges() && len(t.changes.callbacks.ended) > 0 {
		return
	}
	hub := t.hub
	if t.changes.bugs.keepPathFloors() {
		hub = watch.New()
	}

	var buf [4]loggedChange
	for _, l := range t.logs.all {
		if net := t.changes.netChanges(buf[:0], l, z); len(net) > 0 {
			l.add(net, &t.acls, hub)
		}
	}
}

// netChanges appends to the empty list the changes that the commit in progress makes to the
// znodes of l. It sorts them by path, because the order of the undo log can differ between members.
func (c *changes) netChanges(list []loggedChange, l *changeLog, z tiers.Zxid) []loggedChange {
	for i := range c.undo {
		if x := &c.undo[i]; !x.session && tiers.AtOrBelow(x.path, l.Prefix) && c.logs.of(x.path) == l {
			list = append(list, loggedChange{path: x.path, zxid: z, old: x.old})
		}
	}
	// The first record of a path has its state before the commit.
	slices.SortStableFunc(list, func(a, b loggedChange) int { return strings.Compare(a.path, b.path) })
	list = slices.CompactFunc(list, func(a, b loggedChange) bool { return a.path == b.path })

	net := list[:0]
	for _, x := range list {
		x.now, _ = c.znodes.get(x.path)
		var now state
		if x.now.exists() {
			x.now.unpack(&now)
		}
		if x.old.exists() != x.now.exists() || now.mzxid == z {
			x.path = strings.Clone(x.path) // it may share its memory with the paths of a whole batch
			net = append(net, x)
		}
	}
	return net
}

// add appends one commit, and evicts the commits that no longer fit, which can include that one.
func (l *changeLog) add(commit []loggedChange, lists *acls, hub *watch.Hub) {
	size := sizeOf(commit)
	if size > maxCommitBytes {
		for i := range commit {
			c := &commit[i]
			c.old, c.now = withoutValue(c.path, c.old, lists), withoutValue(c.path, c.now, lists)
			c.sizesOnly = true
		}
		size = sizeOf(commit)
	}

	for i := range commit {
		l.queue.push(&commit[i])
	}
	l.bytes += size
	if size > maxCommitBytes {
		l.evict(0, hub)
	} else {
		l.evict(l.capacity, hub)
	}
}

func sizeOf(commit []loggedChange) (size int64) {
	for i := range commit {
		size += commit[i].size()
	}
	return size
}

// evict removes the oldest commits until the log has at most limit bytes.
func (l *changeLog) evict(limit int64, hub *watch.Hub) {
	for c := l.queue.first(); c != nil && (l.bytes > limit || c.zxid == l.floor); c = l.queue.first() {
		l.floor = c.zxid
		l.bytes -= c.size()
		hub.RaiseFloors(c.path, l.id, c.zxid)
		l.queue.pop()
	}
}

// withoutValue returns s, a state of path, in the form of loggedChange.sizesOnly.
func withoutValue(path string, s stored, lists *acls) stored {
	if !s.exists() {
		return s
	}
	z := state{acl: lists.of(s)}
	s.unpack(&z)
	size, _ := valueSize(path, z.data)
	z.data = binary.AppendUvarint(nil, uint64(size))
	return z.store()
}

// valueSize returns the size of the value that a znode's data stands for, and whether it is large.
func valueSize(path string, data []byte) (size int32, large bool) {
	if m, ok := manifest.Read(path, data); ok {
		return int32(min(m.Size, 1<<31-1)), true
	}
	return int32(len(data)), false
}
