package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/errno"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

const (
	// messageTimeout is how long a peer may make no progress in reading a request, or take to
	// respond to a small one.
	messageTimeout = 10 * time.Second
	// maxPooledConns is the number of idle connections per member that Raft's transport keeps.
	maxPooledConns = 3
)

var (
	// ErrClosed indicates that the transport has been closed.
	ErrClosed = errors.New("the Raft transport is closed")
	// ErrNotAdmitted is how a member with an empty data directory rejects Raft RPCs until the
	// leader has verified its identity.
	ErrNotAdmitted = errors.New(
		"this member has no log, and the leader has not verified its identity yet",
	)
)

// Config configures a Transport. Its functions are called concurrently, possibly before Raft has
// started. Only Follows and Settled may block, and only until Raft has started.
type Config struct {
	Port      *peernet.Port
	Advertise string // address at which other members reach Port
	// Resolve returns the current address of the named member. If ok is false, the address in the
	// Raft configuration is used.
	Resolve func(name string) (addr string, ok bool)
	Logger  hclog.Logger

	// Pause is the maximum delay between two attempts to reach a member.
	Pause time.Duration
	// EntriesAtOnce is Raft's limit on the number of entries per request.
	EntriesAtOnce int
	// Log is the member's Raft log.
	Log raft.LogStore
	// Gone reports whether an entry read from Log is a placeholder for a missing entry, which must
	// never be sent.
	Gone func(*raft.Log) bool

	// Follows reports whether this member is the leader in the given term and replicates its log to
	// the given member.
	Follows func(id raft.ServerID, term uint64) bool
	// Unfit returns an error if this member must not campaign in an election.
	Unfit func() error
	// Throttle returns a function that delays an incoming RPC, or nil to deliver the RPC
	// immediately. Only later RPCs on the same connection wait too, so votes, heartbeats and the
	// requests of another leader are not delayed.
	Throttle func(raft.RPC) (wait func())
	// Admit returns the error with which to reject an incoming RPC, such as ErrNotAdmitted, or nil if
	// the RPC may be delivered to Raft.
	Admit func(raft.RPC) error
	// Settled may modify an incoming RPC before Raft receives it. If it returns true, it has
	// responded to the RPC, and Raft does not receive it.
	Settled func(raft.RPC) bool
	// Term, CommitIndex and LastIndex return Raft's current term, commit index and last log index,
	// or 0 before Raft starts.
	Term, CommitIndex, LastIndex func() uint64
	// DiskBound reports whether this member's log writes are slow. It may be nil.
	DiskBound func() bool
	// Link describes the link to a follower. If it is nil, all followers count as near.
	Link func(id raft.ServerID) Link
	// Wake asks the leader to append an entry, which makes Raft resume replication.
	Wake func()
}

// Transport is a raft.Transport that also lets the member filter incoming RPCs and inject its own.
type Transport struct {
	*raft.NetworkTransport
	c       Config
	streams *streams

	followers followers

	injected chan raft.RPC
	merged   chan raft.RPC            // RPCs from all sources, read by Raft
	offer    atomic.Pointer[raft.RPC] // latest RPC passed to Offer while Raft was busy
	offered  notify.Signal            // set when offer is stored
	closed   chan struct{}
	work     sync.WaitGroup
	once     sync.Once

	mu        sync.Mutex
	pipelines []*pipeline // open pipelines; guarded by mu
}

var _ raft.Transport = (*Transport)(nil)

// New returns a Transport that listens on c.Port. The caller must call Close.
func New(c Config) *Transport {
	s := &streams{
		Listener: c.Port.Listener(peernet.Raft), port: c.Port, advertise: c.Advertise,
		dialed: make(map[raft.ServerAddress]*peernet.Conns),
	}
	s.dialing, s.stopDialing = context.WithCancel(context.Background())
	rc := &raft.NetworkTransportConfig{
		Stream: s, MaxPool: maxPooledConns, Timeout: messageTimeout, Logger: c.Logger,
		MaxRPCsInFlight: baseRequests + window.MaxExtra + 1, // pipeline enforces the window
	}
	t := &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(rc), c: c, streams: s,
		injected: make(chan raft.RPC), merged: make(chan raft.RPC), offered: notify.NewSignal(),
		closed: make(chan struct{}),
	}
	t.NetworkTransport.SetHeartbeatHandler(t.handleHeartbeat)
	t.work.Go(t.merge)
	return t
}

// Needed returns the first log entry that each follower needs that is receiving a snapshot or
// catching up from the log. It omits followers that have stopped responding.
func (t *Transport) Needed() []uint64 { return t.followers.needed(t.c.Term()) }

// RequestVote implements raft.Transport. It fails without sending if Config.Unfit reports that this
// member must not lead.
func (t *Transport) RequestVote(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse,
) error {
	if err := t.c.Unfit(); err != nil {
		return err
	}
	target = t.target(id, target)
	return retryOnStaleConn(func() error {
		return t.NetworkTransport.RequestVote(id, target, args, resp)
	})
}

// RequestPreVote implements raft.WithPreVote. It fails without sending if Config.Unfit reports that
// this member must not lead.
func (t *Transport) RequestPreVote(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse,
) error {
	if err := t.c.Unfit(); err != nil {
		return err
	}
	target = t.target(id, target)
	return retryOnStaleConn(
		func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) },
	)
}

// TimeoutNow tells a member to start an election immediately, as part of a leadership transfer.
func (t *Transport) TimeoutNow(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse,
) error {
	target = t.target(id, target)
	return retryOnStaleConn(func() error {
		return t.NetworkTransport.TimeoutNow(id, target, args, resp)
	})
}

// retryOnStaleConn repeats an idempotent RPC while it fails on closed connections. Pooled
// connections may lead to a member that has since restarted, and Raft would retry only after an
// election timeout.
func retryOnStaleConn(call func() error) error {
	err := call()
	for range maxPooledConns {
		if !errors.Is(err, io.EOF) && !errno.Is(err, syscall.ECONNRESET, syscall.EPIPE) {
			break
		}
		err = call()
	}
	return err
}

// Disconnect closes all connections, so that Raft's shutdown does not wait for RPCs in progress.
func (t *Transport) Disconnect() {
	t.streams.stopDialing()
	t.streams.conns.CloseAll()
}

// Close shuts the transport down and waits for its goroutines to exit.
func (t *Transport) Close() error {
	var err error
	t.once.Do(func() {
		close(t.closed)
		err = t.NetworkTransport.Close()
		t.work.Wait()
	})
	if err != nil {
		return fmt.Errorf("strong: close the transport: %w", err)
	}
	return nil
}
