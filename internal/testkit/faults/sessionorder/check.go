package sessionorder

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// rule is the number of a session ordering rule.
type rule int

const (
	requestOrder rule = iota + 1
	writePrefix
	eventOrder
	watchFires
	eventsAreTrue
	atomicMultiRead
	lossCloses
	closedStaysClosed
)

func (r rule) String() string {
	return fmt.Sprintf("rule %d (%s)", int(r), [...]string{
		requestOrder:      "requests take effect in the order sent",
		writePrefix:       "applied writes are a prefix, and a superseded connection cannot write",
		eventOrder:        "responses and events form one sequence",
		watchFires:        "a watch fires for the next change",
		eventsAreTrue:     "events are true",
		atomicMultiRead:   "a multiRead returns one state",
		lossCloses:        "ConnectionLoss and changes of read-only mode close the connection",
		closedStaysClosed: "a closed session stays closed",
	}[r])
}

type violation struct {
	rule    rule
	conn    *connection
	summary string
	excerpt []string
}

func (v violation) String() string {
	return fmt.Sprintf("%v: %v: %s\n    %s",
		v.rule, v.conn, v.summary, strings.Join(v.excerpt, "\n    "))
}

// particulars matches the numbers, paths and event types in a summary.
var particulars = regexp.MustCompile(`\d\w*|/\S*|Node\w+`)

// class is equal for violations that probably have the same cause.
func (v violation) class() string {
	return fmt.Sprint(v.rule, particulars.ReplaceAllString(v.summary, ""))
}

type checker struct {
	*history
	sessions   map[int64][]*connection // the connections of each session, in order
	violations []violation
}

func newChecker(h *history) *checker {
	k := &checker{history: h, sessions: map[int64][]*connection{}}
	for _, c := range h.connections {
		k.sessions[c.session] = append(k.sessions[c.session], c)
	}
	return k
}

// check returns the violations in a history.
func check(h *history) []violation {
	k := newChecker(h)
	sessions := slices.SortedFunc(maps.Values(k.sessions), func(a, b []*connection) int {
		return a[0].id - b[0].id
	})
	for _, g := range h.groups {
		t := k.buildTimeline(g)
		for _, session := range sessions {
			if g.owner == nil {
				k.checkWrites(t, session)
			}
			k.checkSequence(t, session)
			if g.sources != nil {
				k.checkAcrossReplicas(g, session)
			}
		}
	}
	for _, session := range sessions {
		k.checkClosed(session)
	}
	for _, c := range h.connections {
		k.checkDisconnected(c)
		if c.protocolErr != nil {
			k.report(requestOrder, c, c.protocolErr.Error())
		}
	}
	return k.violations
}

// report records a violation whose excerpt consists of the given requests.
func (k *checker) report(r rule, c *connection, summary string, requests ...*request) {
	v := violation{rule: r, conn: c, summary: summary}
	for _, q := range requests {
		v.excerpt = append(v.excerpt, q.String())
	}
	v.excerpt = append(v.excerpt, k.handshakes(c)...)
	k.violations = append(k.violations, v)
}

// handshakes describes c and the session's connections just before and after it.
func (k *checker) handshakes(c *connection) (lines []string) {
	session := k.sessions[c.session]
	i := slices.Index(session, c)
	for _, c := range session[max(0, i-1):min(len(session), i+3)] {
		lines = append(lines, fmt.Sprintf("%v: dialed %s, left %s, read-only %t, zxid lowered %t",
			c, formatTime(c.dialed), formatTime(c.left), c.readOnly, c.heldBack))
	}
	return lines
}

func (k *checker) buildTimeline(g *group) *timeline {
	t := newTimeline(g)
	if g.owner != nil {
		// Writes with an unknown outcome are included. If they were not applied, the real timeline
		// is a prefix of this one.
		for _, r := range g.owner.requests {
			switch {
			case r.group != g || !r.writes() || r.rejected():
			case t.canApply(r):
				t.apply(r)
			case r.succeeded() && r.answered <= t.validUntil:
				k.report(requestOrder, g.owner, "a write succeeded that must fail in this order",
					writesUpTo(g.owner, r)...)
			}
		}
		return t
	}
	requests, senders := map[int]*request{}, map[int]*connection{}
	for _, c := range k.connections {
		for _, r := range c.requests {
			requests[r.id], senders[r.id] = r, c
		}
	}
	for _, id := range k.journal {
		r := requests[id]
		if t.positions[r] != 0 {
			k.report(writePrefix, senders[id], "a write was applied twice", r)
		} else if !t.canApply(r) {
			k.report(requestOrder, senders[id], "a write was applied that must fail there", r)
		}
		t.apply(r)
	}
	return t
}

// writesUpTo returns a connection's last few writes to the znode of last, ending with last.
func writesUpTo(c *connection, last *request) (writes []*request) {
	for _, r := range c.requests[:slices.Index(c.requests, last)+1] {
		if r.group == last.group && r.writes() && r.steps[0].path == last.steps[0].path {
			writes = append(writes, r)
		}
	}
	return writes[max(0, len(writes)-4):]
}

// checkWrites compares a session's writes to the shared group with the journal.
func (k *checker) checkWrites(t *timeline, session []*connection) {
	var previous *request // the last applied write
	var previousConn *connection
	for _, c := range session {
		var dropped *request
		for _, r := range c.requests {
			if r.group != t.group || !r.writes() {
				continue
			}
			if t.positions[r] == 0 {
				if r.succeeded() {
					k.report(writePrefix, c, "an acknowledged write was not applied", r)
				} else if !r.evaluated() && !canFail(r) {
					dropped = r
				}
				continue
			}
			switch {
			case r.rejected():
				k.report(writePrefix, c, "a rejected write was applied", r)
			case dropped != nil:
				k.report(writePrefix, c, "a write was dropped, and a later one applied", dropped, r)
			case t.positions[r] > t.positions[previous]:
			case previousConn == c:
				k.report(requestOrder, c, "two writes were applied in reverse order", previous, r)
			default:
				summary := fmt.Sprintf("a write was applied after a write of the later %v", c)
				k.report(writePrefix, previousConn, summary, previous, r)
			}
			previous, previousConn, dropped = r, c, nil
		}
	}
}

// canFail reports whether a write to the shared group depends on the state. The targets of setData
// always exist.
func canFail(r *request) bool {
	return slices.ContainsFunc(r.steps, func(s step) bool { return s.op != jute.OpSetData })
}

// checkClosed verifies that a session neither resumes nor writes after its close was acknowledged.
// It allows reads on an older connection, which a lagging ZooKeeper server also serves, and a
// connection to a server that cannot know of the close: one that is read-only, or a member that has
// been partitioned from a quorum since before the close. See "Closed and expired sessions" in
// docs/reference/zookeeper-protocol.md.
func (k *checker) checkClosed(session []*connection) {
	var closed *request
	for _, c := range session {
		if closed != nil && c.dialed > closed.answered && !c.readOnly &&
			(c.partitioned == 0 || c.partitioned > closed.sent) {
			k.report(closedStaysClosed, c, "the session was resumed", closed)
		}
		for _, r := range c.requests {
			if closed == nil && r.op == jute.OpCloseSession && r.succeeded() {
				closed = r
			}
		}
	}
	for _, c := range session {
		if i := slices.IndexFunc(c.requests, func(r *request) bool {
			return closed != nil && r.sent > closed.answered && r.succeeded() && r.writes() &&
				needsQuorum(c, r)
		}); i >= 0 {
			k.report(closedStaysClosed, c, "the closed session wrote", closed, c.requests[i])
		}
	}
}

// needsQuorum reports whether the request can succeed only at a server that reaches a quorum.
func needsQuorum(c *connection, r *request) bool {
	if r.writes() {
		return r.group == nil || !r.group.eventual
	}
	return r.op == jute.OpGetData && !c.allowReadOnly && atOrBelow(r.steps[0].path, strongRoute)
}

// A server may take some time to close a connection. It is overdue only once the server has
// completed a streak of consecutive round trips, so a slow machine cannot cause a violation.
const (
	streakDuration = 5 * time.Second
	streakLength   = 20
	streakMaxGap   = time.Second
)

// streakEnd returns when the first streak of matching responses to requests sent after start was
// complete, or 0. The connections must all be to one node.
func streakEnd(
	conns []*connection, start time.Duration, match func(*connection, *request) bool,
) time.Duration {
	var matches []*request
	for _, c := range conns {
		for _, r := range c.requests {
			if r.sent > start && r.answered != 0 && match(c, r) {
				matches = append(matches, r)
			}
		}
	}
	slices.SortFunc(matches, func(a, b *request) int { return int(a.answered - b.answered) })
	var first, last time.Duration
	count := 0
	for _, r := range matches {
		if r.sent < last {
			continue
		}
		if count == 0 || r.answered-last > streakMaxGap {
			first, count = r.answered, 0
		}
		last, count = r.answered, count+1
		if count >= streakLength && last-first >= streakDuration {
			return last
		}
	}
	return 0
}

// checkDisconnected verifies that a connection does not stay open when service returns after a
// ConnectionLoss, or when the server's read-only mode differs from that in the handshake.
func (k *checker) checkDisconnected(c *connection) {
	overdue := func(cause *request, end time.Duration, summary string) {
		if i := slices.IndexFunc(c.requests, func(r *request) bool {
			return end != 0 && r.sent > end && r.answered != 0
		}); i >= 0 {
			summary = fmt.Sprintf("still open after %s for %v", summary, streakDuration)
			k.report(lossCloses, c, summary, cause, c.requests[i])
		}
	}
	served := func(c *connection, r *request) bool { return r.succeeded() && needsQuorum(c, r) }
	if i := slices.IndexFunc(c.requests, func(r *request) bool {
		return r.code == jute.CodeConnectionLoss
	}); i >= 0 {
		peers := slices.DeleteFunc(slices.Clone(k.connections), func(other *connection) bool {
			return other.node != c.node
		})
		loss := c.requests[i]
		overdue(loss, streakEnd(peers, loss.answered, served), "service had returned")
	}
	if i := slices.IndexFunc(c.requests, func(r *request) bool { return wrongMode(c, r) }); i >= 0 {
		overdue(c.requests[i], streakEnd([]*connection{c}, 0, wrongMode),
			"read-only mode had differed from the handshake")
	}
}

// wrongMode reports whether a response contradicts the read-only flag of the handshake.
func wrongMode(c *connection, r *request) bool {
	if c.readOnly {
		return r.succeeded() && needsQuorum(c, r)
	}
	return r.code == jute.CodeNotReadOnly
}
