package strata_test

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// fault describes how a faultyTier responds.
type fault struct {
	reads, writes error // if not nil, the result of every read or write
	applied       bool  // a write takes effect before it fails
	inSession     bool  // only the writes of a session fail
	hangs         bool  // the requests that would fail get no response instead
}

// faultyTier injects the current fault into the requests for a tier.
type faultyTier struct {
	tiers.Tier
	fault *atomic.Pointer[fault]
	over  context.Context // fails the requests that hang
}

func (t faultyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	f := t.fault.Load()
	if f.reads == nil {
		return t.Tier.Read(ctx, q)
	}
	err := f.reads
	if f.hangs {
		select {
		case <-ctx.Done():
			err = ctxerr.Of(ctx)
		case <-t.over.Done():
		}
	}
	return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
}

func (t faultyTier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	if f := t.fault.Load(); f.reads != nil {
		return t.fail(f, tiers.Receipt{}, &tiers.OpError{Op: "read", Path: q.Path, Err: f.reads})
	}
	return t.Tier.Follow(ctx, q, after)
}

func (t faultyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	f := t.fault.Load()
	if f.writes == nil || f.inSession && txn.Session == 0 {
		return t.Tier.Submit(ctx, txn)
	}
	if f.applied {
		t.Tier.Submit(ctx, txn)
	}
	err := &tiers.OpError{Op: txn.Ops[0].Kind.String(), Path: txn.Ops[0].Path, Err: f.writes}
	return t.fail(f, tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, err)}, err)
}

func (t faultyTier) fail(f *fault, r tiers.Receipt, err error) *tiers.Pending {
	if !f.hangs {
		return tiers.Completed(r, err)
	}
	p := new(tiers.Pending)
	context.AfterFunc(t.over, func() { p.Complete(r, err) })
	return p
}

func (t faultyTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if err := t.fault.Load().reads; err != nil {
		return nil, err
	}
	return tiers.FeedOf(t.Tier, q)
}

func (t faultyTier) ReadsParts() bool { return tiers.ReadsParts(t.Tier) }

// faultyClient is a member whose application uses a faultyTier.
type faultyClient struct {
	client
	tier   faultyTier
	keeper *session.Keeper

	mu   sync.Mutex
	ends []func(error) // each ends one session; guarded by mu
}

func newFaultyClient(over context.Context, n *coord.Node) *faultyClient {
	c := &faultyClient{client: n,
		tier: faultyTier{n.Tier(), new(atomic.Pointer[fault]), over}}
	c.keeper = session.NewKeeper("test", c.tier, sessionsOf{n.Sessions().(tiers.SafeSessions), c},
		slog.New(slog.DiscardHandler))
	c.inject(fault{})
	return c
}

func (c *faultyClient) inject(f fault) { c.tier.fault.Store(&f) }

// endSessions reports cause to the holders of all sessions, and closes the sessions.
func (c *faultyClient) endSessions(cause error) {
	c.mu.Lock()
	ends := c.ends
	c.ends = nil
	c.mu.Unlock()
	for _, end := range ends {
		end(cause)
	}
}

// sessionsOf records the sessions of a faultyClient.
type sessionsOf struct {
	tiers.SafeSessions
	c *faultyClient
}

func (s sessionsOf) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	l, err := s.SafeSessions.Open(ctx, timeout, cut)
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.c.ends = append(s.c.ends, func(cause error) {
		cut(cause)
		s.Close(context.Background(), l)
	})
	return l, err
}

func (c *faultyClient) Tier() tiers.Tier { return c.tier }

func (c *faultyClient) Session(ctx context.Context) (*session.Session, error) {
	return c.keeper.Shared(ctx, 10*time.Second)
}

func (c *faultyClient) NewSession(ctx context.Context, d time.Duration) (*session.Session, error) {
	return c.keeper.Open(ctx, d)
}

func (c *faultyClient) Get(ctx context.Context, path string) ([]byte, tiers.Stat, error) {
	return data.Get(ctx, c, path)
}

func (c *faultyClient) Put(
	ctx context.Context, path string, value []byte, opts ...data.Option,
) (tiers.Stat, error) {
	return data.Put(ctx, c, path, value, opts...)
}

func (c *faultyClient) Delete(ctx context.Context, path string, opts ...data.Option) error {
	return data.Delete(ctx, c, path, opts...)
}

func (c *faultyClient) Children(ctx context.Context, path string) ([]string, error) {
	return data.Children(ctx, c, path)
}

func (c *faultyClient) Watch(
	ctx context.Context, path string, opts ...data.Option,
) iter.Seq2[data.Event, error] {
	return data.Watch(ctx, c, path, opts...)
}
