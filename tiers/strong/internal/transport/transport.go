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
// started. All except Follows must not block.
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
	// Admits reports whether an incoming RPC may be delivered to Raft; see ErrNotAdmitted.
	Admits func(raft.RPC) bool
	// Settled may modify an incoming RPC before Raft receives it. If it returns true, it has
	// responded to the RPC, and Raft does not receive it.
	Settled func(raft.RPC) bool
	// CommitIndex and LastIndex return Raft's commit index and last log index, or 0 before Raft
	// starts.
	CommitIndex, LastIndex func() uint64
}

// Transport is a raft.Transport that also lets the member filter incoming RPCs and inject its own.
type Transport struct {
	*raft.NetworkTransport
	c       Config
	streams *streams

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
	s := &streams{Listener: c.Port.Listener(peernet.Raft), port: c.Port, advertise: c.Advertise}
	rc := &raft.NetworkTransportConfig{
		Stream: s, MaxPool: maxPooledConns, Timeout: messageTimeout, Logger: c.Logger,
	}
	t := &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(rc), c: c, streams: s,
		injected: make(chan raft.RPC), merged: make(chan raft.RPC), offered: notify.NewSignal(),
		closed: make(chan struct{}),
	}
	t.work.Go(t.merge)
	return t
}

// Consumer returns the channel on which Raft receives incoming RPCs.
func (t *Transport) Consumer() <-chan raft.RPC { return t.merged }

// SetHeartbeatHandler sets Raft's fast path for heartbeats, which bypasses the queue of other RPCs.
// Heartbeats are still rejected unless Config.Admits accepts them.
func (t *Transport) SetHeartbeatHandler(f func(raft.RPC)) {
	if f == nil {
		t.NetworkTransport.SetHeartbeatHandler(nil)
		return
	}
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if t.c.Admits(rpc) {
			f(rpc)
		} else {
			rpc.Respond(nil, ErrNotAdmitted)
		}
	})
}

// merge filters the RPCs from the network and from local injection, and delivers them to Raft one
// at a time.
func (t *Transport) merge() {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.NetworkTransport.Consumer():
		case rpc = <-t.injected:
		case <-t.offered:
			last := t.offer.Swap(nil)
			if last == nil {
				continue
			}
			rpc = *last
		case <-t.closed:
			return
		}
		if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			// Limit the commit index to the last entry that this request proves to match, as the
			// Raft paper requires. hashicorp/raft would commit up to the end of the follower's log,
			// which may diverge from the leader's beyond that entry.
			a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
		}
		if !t.c.Admits(rpc) {
			rpc.Respond(nil, ErrNotAdmitted)
			continue
		}
		qualifyCandidate(rpc)
		if t.c.Settled(rpc) {
			continue
		}
		select {
		case t.merged <- rpc:
		case <-t.closed:
			return
		}
	}
}

// Offer injects an RPC into Raft without blocking. If Raft is busy, a later Offer may replace it.
func (t *Transport) Offer(rpc raft.RPC) {
	select {
	case t.merged <- rpc:
		return
	default:
	}
	t.offer.Store(&rpc)
	t.offered.Set()
}

// Tell injects an RPC into Raft and waits until Raft has processed it. It returns ErrClosed if the
// transport is closed, or the error of ctx.
func (t *Transport) Tell(ctx context.Context, command any) error {
	answered := make(chan raft.RPCResponse, 1)
	select {
	case t.injected <- raft.RPC{RespChan: answered, Command: command}:
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.closed:
		return ErrClosed
	}
	select {
	case <-answered:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.closed:
		return ErrClosed
	}
}

// Skip answers an InstallSnapshot RPC without installing the snapshot. In the background, it reads
// and discards the snapshot data and then sends the given response.
func (t *Transport) Skip(rpc raft.RPC, answer any) {
	t.work.Go(func() {
		_, err := io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(answer, err)
	})
}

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
func retryOnStaleConn(ask func() error) error {
	err := ask()
	for range maxPooledConns {
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) &&
			!errors.Is(err, syscall.EPIPE) {
			break
		}
		err = ask()
	}
	return err
}

// Disconnect closes all connections, so that Raft's shutdown does not wait for RPCs in progress.
func (t *Transport) Disconnect() { t.streams.conns.CloseAll() }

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
