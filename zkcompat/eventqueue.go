package zkcompat

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// eventOverhead is the approximate cost in bytes of a queued watch event, excluding its path.
const eventOverhead = 100

// eventQueue holds a connection's unsent watch events, and decides their order relative to its
// replies: an event precedes every reply that shows its change, and follows every reply that does
// not. In particular, it follows the reply that set its watch. See docs/internals/sessions.md.
//
// A tier delivers an event before any result that shows the change, but may deliver it before older
// results too. An event therefore waits until the requests that were in flight when it arrived have
// results, and is then merged with them by position: the zxid in the replicated tree, and tiers.Seq
// in others. Trees share no order, so each has its own queue, and an event never waits for the
// result of a request to another tree.
//
// The oldest event of a tree is in one of these states, which mustWait derives from the unsent
// replies:
//
//   - Undecided: a request to that tree was in flight when the event arrived, and has no result
//     yet.
//   - Blocked: an unsent reply shows a state before the change, and must be sent first.
//   - Ready: no unsent reply has to precede the event.
//
// The events of one tree leave in queue order. A reply never reports a zxid that covers an unsent
// event of the replicated tree; see maxZxid.
//
// For example, a client pipelines two reads of /a, and the event for a change at zxid 8 arrives
// before either result. The event is undecided. The first read then returns the state at zxid 7,
// and the second the state at zxid 8. The client receives the first reply, the event and the second
// reply, in that order.
//
// output.mu guards the queue. docs/internals/sessions.md lists the other stages that keep a
// session's order.
type eventQueue struct {
	contract func(path string) tiers.Contract // immutable
	trees    *treeEvents                      // list of the non-empty queues; a pointer keeps idle connections small
	arrivals uint64                           // the number of events received so far
	bytes    int32                            // total size of the queued events
	// sinceMark is 0 until MarkWatchRemoval sets it to 1, without output.mu. It then also counts the
	// events that arrive.
	sinceMark atomic.Uint32
}

// treeID identifies a tree: the name of its tier, or replicatedTree.
type treeID string

const replicatedTree treeID = "/"

type treeEvents struct {
	id     treeID
	events []event // oldest first
	next   *treeEvents
}

// event is a queued watch event.
type event struct {
	kind    tiers.EventType
	path    string
	zxid    tiers.Zxid
	until   tiers.Zxid // see tiers.Event.Until
	seq     tiers.Seq
	arrival uint64 // eventQueue.arrivals, including this event
}

// subject describes a request to the eventQueue.
type subject struct {
	path  string // selects the tree that the request accesses; empty if there is no single one
	tree  treeID // the tree of path; empty until needed
	watch bool   // the request sets a watch
	// arrivalsAtRequest and arrivalsAtResult are eventQueue.arrivals when the request and its
	// result arrived. For removeWatches, arrivalsAtRequest then advances to the removal.
	arrivalsAtRequest, arrivalsAtResult uint64
}

func (q *eventQueue) empty() bool { return q.trees == nil }

func (q *eventQueue) treeOf(path string) treeID {
	if c := q.contract(path); !c.ReplicatedZxids {
		return treeID(c.Tier)
	}
	return replicatedTree
}

// push queues ev. Its ACL and data are not retained, because clients receive neither.
func (q *eventQueue) push(ev *tiers.Event) {
	q.arrivals++
	if q.sinceMark.Load() > 0 {
		q.sinceMark.Add(1)
	}
	q.bytes += int32(eventOverhead + len(ev.Path))
	e, id := event{ev.Type, ev.Path, ev.Zxid, ev.Until, ev.Seq, q.arrivals}, q.treeOf(ev.Path)
	for t := q.trees; t != nil; t = t.next {
		if t.id == id {
			t.insert(&e)
			return
		}
	}
	q.trees = &treeEvents{id, []event{e}, q.trees}
}

// insert queues e ahead of the events that are known to be later. A watch that an agent restores can
// report a change before other watches report earlier ones. Their events must not wait behind it,
// because it may have to follow a reply that they must precede.
func (t *treeEvents) insert(e *event) {
	i, latest := len(t.events), max(e.zxid, e.until)
	for t.id == replicatedTree && latest > 0 && i > 0 && t.events[i-1].zxid > latest {
		i--
	}
	t.events = slices.Insert(t.events, i, *e)
}

// next returns the tree with the oldest event that may precede all the given unsent replies, or nil
// if there is none.
func (q *eventQueue) next(unsent []*slot) (best *treeEvents) {
	for t := q.trees; t != nil; t = t.next {
		if (best == nil || t.events[0].arrival < best.events[0].arrival) &&
			!q.mustWait(t.id, &t.events[0], unsent) {
			best = t
		}
	}
	return best
}

// pop removes and returns the oldest event of t.
func (q *eventQueue) pop(t *treeEvents) event {
	e := t.events[0]
	t.events[0] = event{}
	q.bytes -= int32(eventOverhead + len(e.path))
	if t.events = t.events[1:]; len(t.events) == 0 {
		link := &q.trees
		for *link != t {
			link = &(*link).next
		}
		*link = t.next
	}
	return e
}

// mustWait reports whether one of the unsent replies must, or may yet have to, precede the event e
// of the given tree.
func (q *eventQueue) mustWait(tree treeID, e *event, unsent []*slot) bool {
	for _, s := range unsent {
		r := &s.subject
		if e.arrival <= r.arrivalsAtRequest {
			return false // this and all later requests took effect after the change
		}
		if r.path != "" && r.tree == "" {
			r.tree = q.treeOf(r.path)
		}
		switch {
		case r.watch && r.path == "":
			return true // the reply shows no znodes, and its watches may cover any tree
		case r.watch && r.path == e.path && r.tree != tree:
			return true // the znode has moved to another tree, with the watch that this reply sets
		case s.op == jute.OpRemoveWatches:
			return true // the change may follow the removal; see conn.removeWatches
		case s.op == jute.OpWhoAmI && s == unsent[0]:
			return true // no earlier reply can show the change
		case r.tree != tree && s.op != jute.OpMultiRead:
			continue
		case !s.filled:
			return true
		}
		if state, change := s.positionIn(tree), e.positionIn(tree); state > 0 && change > 0 {
			if tree == replicatedTree && (e.arrival > r.arrivalsAtResult || s.receipt.View.Unchecked) {
				// No result shows a change before its event arrives, and a cache then waits for until.
				change = max(change, int64(e.until))
			}
			return state < change // later replies show at least this state
		}
		// Without positions, a reply may show every change that was delivered before its result.
		if e.arrival > r.arrivalsAtResult || r.watch && r.path == e.path {
			return true
		}
	}
	return false
}

// maxZxid returns the highest zxid that a reply may report. After a reconnect, a client receives no
// events for changes up to the last zxid that it saw, so that must not pass an unsent event.
func (q *eventQueue) maxZxid() tiers.Zxid {
	for t := q.trees; t != nil; t = t.next {
		if t.id == replicatedTree && t.events[0].zxid > 0 {
			return t.events[0].zxid - 1
		}
	}
	return math.MaxInt64
}

// positionIn returns the first state of the tree that includes the change. It is not positive if
// that is unknown.
func (e *event) positionIn(tree treeID) int64 {
	switch {
	case tree != replicatedTree:
		return int64(e.seq)
	case e.seq != 0:
		return 0 // the znode has left this tree, and an agent has yet to receive the new routes
	}
	return int64(e.zxid)
}

// positionIn returns the state of the tree that the result in s shows, or 0 if that is unknown. An
// interrupted operation has no position, because it may have failed ahead of its turn.
func (s *slot) positionIn(tree treeID) (at int64) {
	if s.op != jute.OpMultiRead {
		if s.interrupted() {
			return 0
		}
		if tree == replicatedTree {
			return int64(s.position())
		}
		return int64(max(s.receipt.Seq, s.receipt.View.Seq))
	}
	for i := range s.parts {
		switch p := &s.parts[i]; {
		case codeOf(p.err) == jute.CodeConnectionLoss:
		case tree != replicatedTree:
			at = max(at, int64(p.view.Seq))
		case p.view.Seq == 0:
			at = max(at, int64(p.view.Zxid))
		}
	}
	return at
}
