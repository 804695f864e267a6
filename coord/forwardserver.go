package coord

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// forwardServer executes the operations that instances without a vote forward to a voter. Like all
// methods of the Hello protocol, it is available only to peers with a member's credentials.
type forwardServer struct {
	member *member

	mu sync.Mutex
	// pipes has one entry for each connection that transfers a backup. The key is the Done channel
	// of the handlers' context, which peernet.Server creates per connection. Guarded by mu.
	pipes map[<-chan struct{}]backupPipe
}

// backupPipe carries a backup between a forwarded backup or restore operation and the RPCs that
// transfer its chunks.
type backupPipe struct {
	r *io.PipeReader
	w *io.PipeWriter
}

func newForwardServer(m *member) *forwardServer {
	return &forwardServer{member: m, pipes: make(map[<-chan struct{}]backupPipe)}
}

func (s *forwardServer) methods() map[byte]peernet.Method {
	return map[byte]peernet.Method{
		peerrpc.MethodForward:      {Handle: s.handleOperation},
		peerrpc.MethodForwardRead:  {Handle: s.handleRead},
		peerrpc.MethodForwardWrite: {Handle: s.handleWrite},
	}
}

// pipe returns the backupPipe of the connection that ctx belongs to. The pipe fails when the
// connection closes.
func (s *forwardServer) pipe(ctx context.Context) backupPipe {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.pipes[ctx.Done()]
	if !ok {
		p.r, p.w = io.Pipe()
		s.pipes[ctx.Done()] = p
		context.AfterFunc(ctx, func() {
			p.r.Close()
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.pipes, ctx.Done())
		})
	}
	return p
}

func (s *forwardServer) handleRead(ctx context.Context, _ net.Addr, _ []byte) ([]byte, error) {
	return io.ReadAll(io.LimitReader(s.pipe(ctx).r, forwardChunk))
}

func (s *forwardServer) handleWrite(ctx context.Context, _ net.Addr, chunk []byte) ([]byte, error) {
	w := s.pipe(ctx).w
	if len(chunk) == 0 {
		return nil, w.Close()
	}
	_, err := w.Write(chunk)
	return nil, err
}

func (s *forwardServer) handleOperation(
	ctx context.Context, _ net.Addr, body []byte,
) ([]byte, error) {
	var q forwardRequest
	if err := wire.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("malformed forwarded operation: %w", err)
	}
	var r forwardResult
	r.Err = encodeForwardError(s.execute(ctx, &q, &r))
	return wire.Marshal(&r)
}

func (s *forwardServer) execute(
	ctx context.Context, q *forwardRequest, r *forwardResult,
) (err error) {
	m := s.member
	if q.Cluster == "" || q.Cluster != m.clusterName() {
		return fmt.Errorf("voter %s: %w", m.cfg.Name, ErrOtherCluster)
	}

	n := &Node{backend: m} // the operations use only the node's member
	switch q.Op {
	case forwardProbe:
		r.Quorum = m.quorumErr() == nil
		if m.removal.Err() != nil {
			err = fmt.Errorf("instance %s is no longer a voter", m.cfg.Name)
		}
	case forwardBackup:
		w := s.pipe(ctx).w
		defer w.Close()
		r.Backup, err = n.writeBackup(ctx, w, q.Stale)
	case forwardRestore:
		in := s.pipe(ctx).r
		defer in.Close()
		r.Restored, err = n.restore(ctx, in, q.Force)
	case forwardRestoreSubtree:
		in := s.pipe(ctx).r
		defer in.Close()
		r.Subtree, err = n.RestoreSubtree(ctx, in, q.Subtree)
	case forwardRoutes:
		r.Plan, err = n.ChangeRoutes(ctx, q.Routes)
	case forwardUpgrade:
		r.Upgrade, err = n.Upgrade(ctx)
	case forwardChangeMember:
		err = n.ChangeMember(ctx, q.Member, q.Change, q.Force)
	case forwardMemberList:
		r.Members = n.MemberList(ctx)
	case forwardReconfig:
		r.Config, err = n.Reconfig(ctx, q.Reconfig)
		err = errors.Unwrap(err) // the caller adds the *tiers.OpError again
	case forwardOutcome:
		r.Outcome, err = n.outcome(ctx, q.Write, q.Settle)
		r.OutcomeErr, r.Outcome.Err = encodeForwardError(r.Outcome.Err), nil
	case forwardQuery:
		r.Responses, err = m.broadcast(ctx, &q.Query)
	case forwardEndSession:
		r.SessionEnd, err = n.EndSession(ctx, q.Session, q.Wait)
	case forwardLockHolders:
		r.Holders, err = n.LockHolders(ctx)
	case forwardCompare:
		r.Comparison, err = n.CompareMembers(ctx, q.MaxPaths)
	default:
		err = fmt.Errorf("coord: %w: voter %s does not support the operation %q: upgrade it",
			tiers.ErrBadArguments, m.cfg.Name, q.Op)
	}
	return err
}
