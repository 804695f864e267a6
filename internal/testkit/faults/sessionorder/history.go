package sessionorder

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// history holds everything that the clients of one run sent and received. Its timestamps are
// distinct. A request's is taken before it is sent and a response's after it is received, so a slow
// client can only weaken the checks.
type history struct {
	connections []*connection // in the order of their handshakes
	groups      []*group
	journal     []int // the IDs of the shared group's applied writes, in order
	// offline holds for each agent the times at which it was found to be offline, in order.
	offline map[int][]time.Duration
	// estimatedOutages is set if offline also has times at which an agent may have been online.
	estimatedOutages bool
}

// group is a set of directories whose writes have a known total order.
//
// All clients write to the shared group. Each of its writes includes a sequential create in a
// journal directory, which is listed after the run. Only one connection writes to any other group,
// so the writes that are applied there must be a prefix of those sent. Such a group needs no multi,
// and therefore also works on an eventual route.
type group struct {
	dirs     []string
	owner    *connection // nil for the shared group
	setup    []step      // the write with ID 0, which precedes all others
	eventual bool
	// sources holds the source of each node when an eventual group was created. It is nil if all
	// clients observe the same order.
	sources []Source
}

func (g *group) contains(path string) bool {
	return slices.ContainsFunc(g.dirs, func(dir string) bool { return atOrBelow(path, dir) })
}

func atOrBelow(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == '/')
}

// connection is a connection whose handshake succeeded.
type connection struct {
	id, node      int
	session       int64
	atAgent       bool
	allowReadOnly bool // the client's flag in the handshake
	readOnly      bool // the server's flag
	// heldBack is set if the zxid of a response was lower than that of an earlier one, or than that
	// of its data. Only an agent without a member may do that.
	heldBack bool
	dialed   time.Duration
	// partitioned is since when the member had been partitioned from a quorum at the dial, or 0.
	partitioned time.Duration
	// quorumless is set if the node is a member that may have lacked a quorum during the handshake.
	quorumless bool
	// failovers holds the time of each message before which, since the previous message, the agent
	// was without its member or that member without a quorum. Only then can watches miss changes.
	failovers []time.Duration
	// left is when the client stopped using the connection's responses and events, or 0 if it has
	// not. The connection may stay open, and send further writes.
	left     time.Duration
	requests []*request
	received []message
	// protocolErr is set if a response did not match its request.
	protocolErr error
}

func (c *connection) String() string {
	return fmt.Sprintf("connection %d (session %#x at node %d)", c.id, c.session, c.node)
}

// message is a response or a watch event.
type message struct {
	at      time.Duration
	request *request // nil for an event
	event   event
	source  Source // of the connection's node when the message arrived
	// snapshot is a time by which the member of that source had installed its latest snapshot, or 0.
	snapshot time.Duration
}

func (m message) String() string {
	if m.request == nil {
		return fmt.Sprintf("%s event %v", formatTime(m.at), m.event)
	}
	return m.request.String()
}

// request is a request and its response.
type request struct {
	id      int
	op      jute.Opcode
	group   *group  // nil if the request concerns no group, or several
	steps   []step  // the operations, except for the journal entry
	watches []watch // the watches to set, restore or remove
	sent    time.Duration
	// locked is set if a Go client has read with the context of a lock that outlasted the read.
	locked bool
	// scanned is set if a Go client has received the result as the page of a scan.
	scanned bool

	answered time.Duration // 0 if there was no response
	code     jute.Code     // for a multi, the code of the operation that failed
	shown    []observation
	modified int64 // the highest zxid in the Stats of the response
}

// step is an operation on one znode. A create or setData writes the value of its request's ID.
type step struct {
	op   jute.Opcode
	path string
}

func (s step) String() string { return fmt.Sprint(s.op, " ", s.path) }

func (r *request) succeeded() bool { return r.answered != 0 && r.code == jute.CodeOK }

// evaluated reports whether the response is a result of executing the request on some state.
func (r *request) evaluated() bool {
	return r.succeeded() || r.code == jute.CodeNoNode || r.code == jute.CodeNodeExists ||
		r.code == jute.CodeNoWatcher
}

// rejected reports whether the response rules out that a write was applied.
func (r *request) rejected() bool {
	return r.evaluated() && !r.succeeded() || r.code == jute.CodeNotReadOnly
}

func (r *request) writes() bool {
	return r.op == jute.OpCreate || r.op == jute.OpSetData || r.op == jute.OpDelete ||
		r.op == jute.OpMulti
}

func (r *request) String() string {
	text := fmt.Sprintf("#%d %v", r.id, r.op)
	if len(r.steps) == 1 && r.steps[0].op == r.op {
		text += " " + r.steps[0].path
	} else if len(r.steps) > 0 {
		text += fmt.Sprint(" ", r.steps)
	}
	if len(r.watches) > 0 {
		text += fmt.Sprintf(" watches %.300s", fmt.Sprint(r.watches))
	}
	text += fmt.Sprintf(" (sent %s)", formatTime(r.sent))
	if r.answered == 0 {
		return "no response to " + text
	}
	text = fmt.Sprintf("%s %s: %v", formatTime(r.answered), text, r.code)
	if len(r.shown) > 0 {
		text += fmt.Sprint(" ", r.shown)
	}
	return text
}

func formatTime(d time.Duration) string { return fmt.Sprintf("%.4fs", d.Seconds()) }

// value returns the data that a write stores. Its length also depends on the ID, so that a Stat
// distinguishes the write from its neighbors.
func value(id int) string {
	return fmt.Sprintf("%-*s", minValueLength+id%valueLengths, fmt.Sprint("#", id))
}

const minValueLength, valueLengths = 10, 100

type aspect int

const (
	missing  aspect = iota // the znode does not exist
	present                // the znode exists
	data                   // text is the znode's value
	length                 // text is the length of its value
	children               // text lists its children, sorted
)

// observation is a fact about one znode that a response shows.
type observation struct {
	path   string
	aspect aspect
	text   string
}

func (o observation) String() string {
	name := [...]string{"missing", "present", "value ", "length ", "children "}[o.aspect]
	return name + strings.TrimSpace(o.text)
}

type eventType int32

// The values are those of the protocol.
const (
	nodeCreated eventType = iota + 1
	nodeDeleted
	nodeDataChanged
	nodeChildrenChanged
)

type event struct {
	kind eventType
	path string
}

func (e event) String() string {
	names := map[eventType]string{
		nodeCreated: "NodeCreated", nodeDeleted: "NodeDeleted", nodeDataChanged: "NodeDataChanged",
		nodeChildrenChanged: "NodeChildrenChanged",
	}
	return names[e.kind] + " " + e.path
}
