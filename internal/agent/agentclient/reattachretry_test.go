package agentclient

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// attachFault makes the members fail the attaches of one session.
type attachFault struct {
	id      tiers.SessionID
	err     error
	applied bool // the attach takes effect before it fails
	count   atomic.Int32
}

// faultySessions applies testCluster.attachFault.
type faultySessions struct {
	*memtier.Sessions
	h *testCluster
}

// withPipeline gives a lease the pipeline that a member's session table would.
func withPipeline(l tiers.Lease, err error) (tiers.Lease, error) {
	l.Pipeline = new(tiers.Pipeline)
	return l, err
}

func (s faultySessions) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	return withPipeline(s.Sessions.Open(ctx, timeout, cut))
}

func (s faultySessions) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration,
	cut func(error),
) (tiers.Lease, error) {
	f := s.h.attachFault.Load()
	if f == nil || f.id != id {
		return withPipeline(s.Sessions.Attach(ctx, id, password, timeout, cut))
	}
	f.count.Add(1)
	if f.applied {
		s.Sessions.Attach(ctx, id, password, timeout, cut)
	}
	return tiers.Lease{}, f.err
}

var errAttachUnknown = &tiers.UnknownOutcomeError{Cause: errors.New("the member is stopping")}

// failingReattach is a client whose member fails to reattach its session.
type failingReattach struct {
	*testCluster
	c     *Client
	lease tiers.Lease
	lost  chan error
}

// duringFailingReattach calls test while the client retries: in its recovery, and in the background
// at a member without a quorum.
func duringFailingReattach(
	t *testing.T, err error, applied bool, test func(*testing.T, *failingReattach),
) {
	for name, alone := range map[string]uint32{"recovery": 0, "background": 1} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				r := &failingReattach{testCluster: h, c: h.client(), lost: make(chan error, 1)}
				l, openErr := r.c.Sessions().Open(t.Context(), time.Minute,
					func(err error) { r.lost <- err })
				if openErr != nil {
					t.Fatal(openErr)
				}
				r.lease = l
				h.alone.Store(alone)
				h.attachFault.Store(&attachFault{id: l.ID, err: err, applied: applied})
				h.net.Reset("10.0.0.1", "10.0.1.1")
				clustertest.Advance(1800 * time.Millisecond)
				test(t, r)
			})
		})
	}
}

func TestReattachKeepsSessionAfterUndecidedAttach(t *testing.T) {
	for name, f := range map[string]struct {
		err     error
		applied bool
	}{
		"unavailable":       {tiers.ErrUnavailable, false},
		"unknown outcome":   {errAttachUnknown, false},
		"lost response":     {errAttachUnknown, true},
		"member is closing": {tiers.ErrClosed, false},
	} {
		t.Run(name, func(t *testing.T) {
			duringFailingReattach(t, f.err, f.applied, func(t *testing.T, r *failingReattach) {
				r.attachFault.Store(nil)
				clustertest.Advance(time.Second)
				if len(r.lost) > 0 {
					t.Fatalf("the holder lost its session: %v", <-r.lost)
				}
				_, err := tiers.Do(t.Context(), r.c, tiers.Txn{Session: r.lease.ID,
					Ops: []tiers.Op{create("/mine", tiers.Ephemeral)}})
				if err != nil {
					t.Errorf("create in the session = %v, want nil", err)
				}
			})
		})
	}
}

func TestReattachStopsWhenSessionHasMovedOrExpired(t *testing.T) {
	for _, want := range []error{sideband.ErrSuperseded, tiers.ErrSessionExpired} {
		duringFailingReattach(t, errAttachUnknown, false, func(t *testing.T, r *failingReattach) {
			verdict := &attachFault{id: r.lease.ID, err: want}
			r.attachFault.Store(verdict)
			clustertest.Advance(5 * time.Second)
			if n := verdict.count.Load(); n != 1 {
				t.Errorf("%d attaches failed with %q, want 1", n, want)
			}
			if len(r.lost) == 0 {
				t.Fatalf("the holder was not notified of %q", want)
			}
			if err := <-r.lost; err.Error() != want.Error() {
				t.Errorf("the holder lost its session with %q, want %q", err, want)
			}
		})
	}
}

// A later attach would take the session from a client that has resumed it elsewhere.
func TestReattachStopsWhenHolderDetaches(t *testing.T) {
	duringFailingReattach(t, tiers.ErrUnavailable, false, func(t *testing.T, r *failingReattach) {
		r.c.Sessions().Detach(r.lease)
		later := &attachFault{id: r.lease.ID, err: tiers.ErrUnavailable}
		r.attachFault.Store(later)
		clustertest.Advance(5 * time.Second)
		if n := later.count.Load(); n != 0 {
			t.Errorf("%d attaches after Detach, want 0", n)
		}
	})
}

func TestOverlappingReclaimsDoNotDisplaceEachOther(t *testing.T) {
	duringFailingReattach(t, tiers.ErrUnavailable, false, func(t *testing.T, r *failingReattach) {
		r.net.SetDelay(300*time.Millisecond, 300*time.Millisecond)
		r.attachFault.Store(nil)
		r.c.sessions.retryUnresolved()
		r.c.sessions.retryUnresolved()
		clustertest.Advance(5 * time.Second)
		if len(r.lost) > 0 {
			t.Errorf("the holder lost its session: %v", <-r.lost)
		}
	})
}
