// Package cutover switches an ensemble between ZooKeeper and Strata. An [Agent] runs beside each
// server and keeps a durable [Record]. A [Coordinator] has no state, so any number may run, and a
// later one resumes the work of one that crashed.
//
// # Protocol
//
// The ensemble passes through numbered generations. In each, one [Plan] is in effect: it names the
// system that serves clients and the state from which that system started. The plan of the next
// generation is chosen among the voters by single-decree Paxos:
//
//  1. Prepare. The agent records the ballot, stops the current system, fences its directories, and
//     reports the position of its log and the plan that it has accepted, if any.
//  2. Choose. With responses from a majority, the coordinator adopts an accepted plan that may have
//     been chosen. Otherwise it proposes a new plan whose source is the most advanced log, or, to
//     abort, the current plan again.
//  3. Accept. The agent copies the source's state into a directory that no server uses, and only
//     then records the plan. A plan is chosen once a majority has accepted it.
//  4. Commit. The agent records the new generation, moves the plan's directory into place and
//     starts its system. Agents that missed this step learn the generation from their peers.
//
// # Safety
//
// An agent lifts a fence only for a chosen plan, and Paxos chooses one plan per generation. A new
// plan is chosen only after a majority has fenced the old system. A fenced server cannot start,
// whoever starts it, so the old system has no quorum from then on, and the two systems never both
// accept writes.
//
// Every acknowledged write is in the logs of a majority, which intersects the majority that
// reported positions after it was fenced. The most advanced of those logs contains the write, by
// the election rule of both Zab and Raft. The state of a chosen plan is on the disks of a majority,
// so it survives the loss of a minority.
package cutover

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// System identifies the software that serves clients: ZooKeeper or Strata.
type System string

// The systems between which an ensemble can switch.
const (
	ZooKeeper System = "zookeeper"
	Strata    System = "strata"
)

// Peer is a server of the ensemble.
type Peer struct {
	Name  string
	Voter bool
}

// Position describes the end of a stopped server's log.
type Position struct {
	// Epoch and Index order the logs: currentEpoch and zxid, or the last entry's term and index.
	Epoch, Index uint64
	Zxid         tiers.Zxid // the last transaction
	NextZxid     tiers.Zxid // the zxid from which the other system continues
	Digest       uint64     // a checksum of the znodes, if the system has one
	// Obstacle explains why this server's data cannot be converted from ZooKeeper to Strata, or
	// back. It is normally empty.
	Obstacle string
}

func (p *Position) compare(q *Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Index, q.Index))
}

// Plan is the decision that a switch makes: whether ZooKeeper or Strata serves clients next, and
// from which server's data it starts.
type Plan struct {
	ID     string // unique; names the plan's directories
	System System
	// Previous, Source and Position identify the data from which this plan starts. Previous is the
	// ID of the preceding plan, Source is the server whose data is copied, and Position is the end
	// of that server's log.
	Previous, Source string
	Position         Position
	Key              []byte // the secret of a Strata cluster
	Time             time.Time
}

// original returns the plan that is in effect before any switch: the existing ZooKeeper ensemble.
func original() Plan { return Plan{ID: "original", System: ZooKeeper} }

// Record is the durable state of an agent.
type Record struct {
	Generation uint64
	Plan       Plan
	// Started is set once the system that Plan names, ZooKeeper or Strata, has been started.
	Started bool
	// Promised is the highest Paxos ballot seen since the last completed switch. If it is not 0, a
	// switch is in progress. Accepted is the plan that was accepted with AcceptedBallot, or nil.
	Promised       uint64
	AcceptedBallot uint64
	Accepted       *Plan
	// Stopped is when the switch in progress first asked this agent to stop its server.
	Stopped time.Time `json:",omitzero"`
}

// Report is the result of a server's preflight check.
type Report struct {
	Problems, Warnings []string // problems prevent a switch
	// Settings describes the local settings that must be the same on all servers.
	Settings         string
	Znodes, Sessions int
	ShortestTimeout  time.Duration // 0 if there are no sessions
	Pause            time.Duration // estimated, without the time to stop the servers
}

// Host controls ZooKeeper and Strata on one server. All methods must be idempotent, even after a
// crash in an earlier call. Only Send and Ready are called concurrently with other methods.
type Host interface {
	// Preflight checks whether this server could switch from the running system, ZooKeeper or
	// Strata, to the other, and prepares for the switch.
	Preflight(ctx context.Context, current *Plan) Report
	// Fence stops the system that the plan names, and durably prevents it from restarting.
	Fence(ctx context.Context, current *Plan) error
	// Position returns the end of the log of the system that Fence has stopped.
	Position(current *Plan) (Position, error)
	// Stage durably stores the data from which the plan next starts, unless it is already stored.
	Stage(next *Plan, fetch Fetch) error
	// Send writes the data from which the plan next starts. This server must be the plan's Source,
	// or have a copy from Stage. If after is not 0, Send writes only the transactions that follow
	// that zxid, or fails.
	Send(w io.Writer, next *Plan, after tiers.Zxid) error
	// Start undoes Fence and starts the system that the plan names. If Stage has stored no data for
	// the plan, the server starts empty and replicates from the others.
	Start(ctx context.Context, current *Plan) error
	// Ready waits until the started system serves clients.
	Ready(ctx context.Context, current *Plan) error
}

// Fetch calls read with the output of another server's Host.Send. It tries the servers in turn
// until read succeeds. If after is not 0, it tries only the source.
type Fetch func(after tiers.Zxid, read func(io.Reader) error) error

// Step is a request type.
type Step string

// The request types. StepPrepare, StepAccept and StepCommit are the Paxos phases of a switch; the
// others check a server.
const (
	StepStatus    Step = "status"
	StepPreflight Step = "preflight"
	StepPrepare   Step = "prepare"
	StepAccept    Step = "accept"
	StepCommit    Step = "commit"
	StepReady     Step = "ready"
)

// Request is a message to an agent.
type Request struct {
	Step       Step
	Peers      []Peer // the sender's view of the ensemble, which must match the agent's
	Generation uint64
	Ballot     uint64
	Plan       Plan
	After      tiers.Zxid    // see Host.Send
	Wait       time.Duration // limits StepReady
}

// Response is an agent's response.
type Response struct {
	Record   Record
	Report   Report
	Position *Position // nil if the server could not be fenced or read
	Failure  string    // why Position is nil
	// StartError is why the last attempt to start the system failed, or empty.
	StartError string
	// StoppedFor is how long ago the switch stopped this server (Record.Stopped), measured by the
	// agent's clock when the request arrived.
	StoppedFor time.Duration
}

// Transport sends requests to the agent on any server, including the local one, by name.
type Transport interface {
	Call(ctx context.Context, to string, r *Request) (*Response, error)
	Fetch(ctx context.Context, from string, r *Request) (io.ReadCloser, error)
}

var (
	// ErrNoMajority indicates that too few voters completed a step.
	ErrNoMajority = errors.New("no majority of the voters completed the step")
	// ErrNotServing indicates that ZooKeeper or Strata, whichever should be running, is not serving
	// clients.
	ErrNotServing = errors.New("not serving clients")
	// ErrUnreachable accompanies ErrPreflight if a minority of the servers did not respond.
	ErrUnreachable = errors.New("a minority of the servers did not respond")
	// ErrPreflight indicates that a switch was not attempted because a check failed.
	ErrPreflight = errors.New("preflight check failed")
	// ErrAborted indicates that a switch was aborted, and the previous system was restarted.
	ErrAborted = errors.New("the switch was aborted")

	errSuperseded = errors.New("another command has taken over the switch")
)
