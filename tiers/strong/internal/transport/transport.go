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
	// messageTimeout is how long a member may take nothing of a message, or owe the answer to a
	// small one.
	messageTimeout = 10 * time.Second
	// pooled is how many idle connections to a member raft's transport keeps.
	maxPooledConns = 3
)

var (
	// ErrClosed says that the transport was closed meanwhile.
	ErrClosed = errors.New("the transport is closed")
	// ErrNotAdmitted is what a member answers that takes no part yet.
	ErrNotAdmitted = errors.New(
		"this member has no log, and no leader has said yet that it is the one of its name",
	)
)

// Config is what a Transport needs of its member. Its functions are called by several goroutines,
// and all but Follows must not block: raft may not run yet.
type Config struct {
	Port      *peernet.Port
	Advertise string // the address of Port that other members are told
	// Resolve finds the address of a member now, by its name; false: raft's configuration tells.
	Resolve func(name string) (addr string, ok bool)
	Logger  hclog.Logger

	// Pause is the longest one between two attempts to reach a member.
	Pause time.Duration
	// EntriesAtOnce is how many entries raft puts into a message.
	EntriesAtOnce int
	// Log is the member's.
	Log raft.LogStore
	// Gone tells that what Log has read only stands for an entry that is gone. It is never sent.
	Gone func(*raft.Log) bool

	// Follows tells whether a member is to get entries of this one as the leader of that term.
	Follows func(id raft.ServerID, term uint64) bool
	// Unfit says why this member can't stand for election; nil: it can.
	Unfit func() error
	// Admits tells whether raft may get a message at all; see ErrNotAdmitted.
	Admits func(raft.RPC) bool
	// Settled may change a message before raft gets it. True: it is answered, and raft does not.
	Settled func(raft.RPC) bool
	// CommitIndex and LastIndex are raft's; 0 before it runs.
	CommitIndex, LastIndex func() uint64
}

// Transport is raft's transport, with a way in for messages that came by other streams.
type Transport struct {
	*raft.NetworkTransport
	c       Config
	streams *streams

	injected chan raft.RPC
	merged   chan raft.RPC            // what raft takes
	offer    atomic.Pointer[raft.RPC] // the last one that was offered while raft was busy
	offered  notify.Signal            // there is an offer; capacity 1
	closed   chan struct{}
	work     sync.WaitGroup
	once     sync.Once

	mu        sync.Mutex
	pipelines []*pipeline // guarded by mu; that are open
}

var _ raft.Transport = (*Transport)(nil)

// New returns a transport that listens. It ends with Close.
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

// Consumer returns the channel from which raft takes its messages.
func (t *Transport) Consumer() <-chan raft.RPC { return t.merged }

// SetHeartbeatHandler sets where heartbeats go that need not wait behind other messages.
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

// merge hands raft the messages of all sources, one at a time.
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
			// Raft commits up to the end of its log, which may differ from the leader's beyond what
			// this message has proven.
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

// Offer gives raft a message that only counts until the next one of its kind, without waiting.
func (t *Transport) Offer(rpc raft.RPC) {
	select {
	case t.merged <- rpc:
		return
	default:
	}
	t.offer.Store(&rpc)
	t.offered.Set()
}

// Tell gives raft a message and waits until it has been seen to. Errors: ErrClosed, ctx's.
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

// Skip answers a message once what follows it on its stream, a snapshot, was read and dropped. It
// does not wait for that.
func (t *Transport) Skip(rpc raft.RPC, answer any) {
	t.work.Go(func() {
		_, err := io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(answer, err)
	})
}

// RequestVote asks for a vote, if this member could lead.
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
	return retryOnStaleConn(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// RequestPreVote asks whether a member would vote for this one, if it could lead.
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

// TimeoutNow has a member stand for election at once.
func (t *Transport) TimeoutNow(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse,
) error {
	target = t.target(id, target)
	return retryOnStaleConn(func() error { return t.NetworkTransport.TimeoutNow(id, target, args, resp) })
}

// askAgain repeats a question while connections turn out to have ended: those kept since the last
// election may lead to a member that was started anew since, and raft itself would ask again only
// after an election timeout. What is asked here may be asked twice.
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

// Disconnect breaks all connections: raft, when it ends, waits for what it has under way.
func (t *Transport) Disconnect() { t.streams.conns.CloseAll() }

// Close ends the transport, and waits for its goroutines.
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
