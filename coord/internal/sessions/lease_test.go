package sessions_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

func TestLockOwnerAttachedWithoutQuorumHasNoLease(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		if got := b.SafeUntil(l.ID); !lease.IsUnknown(got) {
			t.Errorf("deadline before attaching = %v, want unknown", got)
		}
		b.strong.setReadOnly(true)
		_, _, err := b.attachReadOnly(l)
		wantErr(t, err, nil)
		b.create(l.ID, "/locks/2") // An attempt to create must not start a new lease.
		if got := b.SafeUntil(l.ID); !got.Equal(lease.Unconfirmed()) {
			t.Errorf("deadline without a quorum = %v, want unconfirmed", got)
		}
		b.strong.setReadOnly(false)
		advance(2 * tick)
		if got := b.SafeUntil(l.ID); !got.After(time.Now()) {
			t.Errorf("deadline with a quorum = %v, want one in the future", got)
		}
	})
}

// The client has seen a later zxid than the member, so it may hold locks that the member has not
// applied.
func TestLeaseIsUnknownWhileMemberIsBehindClient(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/services/1")
		b.strong.setReadOnly(true)
		for ahead, want := range []time.Time{{}, lease.Unknown()} {
			seen := b.strong.Zxid() + tiers.Zxid(ahead)
			_, err := b.AttachSeen(t.Context(), seen, l.ID, l.Password[:], l.Timeout, func(error) {})
			if got := b.SafeUntil(l.ID); err != nil || !got.Equal(want) {
				t.Errorf("client ahead by %d: deadline %v, %v; want %v", ahead, got, err, want)
			}
		}
		b.strong.setReadOnly(false)
		advance(2 * tick)
		if got := b.SafeUntil(l.ID); !got.IsZero() {
			t.Errorf("deadline with a quorum = %v, want none", got)
		}
	})
}

// A client reconnects with a longer session timeout while there is no quorum to commit it.
func TestUncommittedTimeoutDoesNotExtendLease(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(5 * time.Second)
		m.mustCreate(l.ID, "/locks/1")
		m.strong.setReadOnly(true)
		want := m.SafeUntil(l.ID)
		l.Timeout = 20 * time.Second
		m.mustAttach(l)
		if got := m.SafeUntil(l.ID); !got.Equal(want) {
			t.Errorf("the lease was extended by %v, want no change", got.Sub(want))
		}
	})
}

func TestSessionHasLeaseFromFirstEphemeralCreateUntilLastDelete(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		l, _ := m.open(20 * time.Second)
		release := m.strong.hold()
		m.create(l.ID, "/locks/1")
		advance(2 * tick)
		if m.SafeUntil(l.ID).IsZero() {
			t.Error("no lease while the create is in flight")
		}
		release()
		advance(2 * tick)
		if m.SafeUntil(l.ID).IsZero() {
			t.Error("no lease after the create")
		}
		c.mu.Lock()
		delete(c.owners, l.ID)
		c.mu.Unlock()
		advance(2 * tick)
		if got := m.SafeUntil(l.ID); !got.IsZero() {
			t.Errorf("deadline after the delete = %v, want none", got)
		}
	})
}

// A session acquires a lock, fails over to a lagging member, and submits another create. Until that
// commits, no confirmed heartbeat protects the first lock, so SafeUntil must not be in the future.
func TestUncommittedCreateDoesNotRenewLeaseOfEarlierLock(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := c.members[0], c.members[1]
		l, _ := a.open(10 * time.Second)
		a.mustCreate(l.ID, "/locks/1")
		setOwner := func(owns bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.owners[l.ID] = owns
		}
		setOwner(false) // b has not applied the create yet
		b.strong.setReadOnly(true)
		seen := b.strong.Zxid() + 1
		_, err := b.AttachSeen(t.Context(), seen, l.ID, l.Password[:], l.Timeout, func(error) {})
		wantErr(t, err, nil)
		release := b.strong.hold()
		b.strong.setReadOnly(false)
		b.create(l.ID, "/locks/2")
		advance(tick)
		setOwner(true)
		c.mu.Lock()
		c.zxid = seen
		c.mu.Unlock()
		if got := b.SafeUntil(l.ID); got.IsZero() || got.After(time.Now()) {
			t.Errorf("deadline before any commit = %v, want one in the past", got)
		}
		release()
		advance(2 * tick)
		if got := b.SafeUntil(l.ID); !got.After(time.Now()) {
			t.Errorf("deadline after the commit = %v, want one in the future", got)
		}
	})
}

// A create with an unknown outcome can still be applied, although the replica shows no znode.
func TestLeaseOutlastsFailedCreateOnlyIfItsOutcomeIsUnknown(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		for failure, want := range map[error]bool{
			tiers.ErrUnknownOutcome: true, tiers.ErrUnavailable: false,
		} {
			l, _ := m.open(20 * time.Second)
			m.mustCreate(l.ID, "/services/1") // registers the session
			m.strong.setDown(failure)
			_, err := m.create(l.ID, "/locks/1").Wait(t.Context())
			wantErr(t, err, failure)
			m.strong.setDown(nil)
			advance(2 * tick)
			if got := !m.SafeUntil(l.ID).IsZero(); got != want {
				t.Errorf("the session has a lease after %q = %v, want %v", failure, got, want)
			}
		}
	})
}

// A route change can copy a session's ephemeral znodes into the replicated tree.
func TestLeaseStartsForZnodesThatRouteChangeHasCopied(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		m := c.members[0]
		owner, _ := m.open(10 * time.Second)
		other, _ := m.open(10 * time.Second)
		m.mustCreate(owner.ID, "/services/1")
		m.mustCreate(other.ID, "/services/2")
		want := time.Now().Add(owner.Timeout)
		c.mu.Lock()
		c.owners[owner.ID] = true
		c.mu.Unlock()
		m.Manager.StartLeases()
		advance(2 * tick)
		if got := m.SafeUntil(owner.ID); !got.Equal(want) {
			t.Errorf("deadline of the owner = %v, want %v", got, want)
		}
		if got := m.SafeUntil(other.ID); !got.IsZero() {
			t.Errorf("deadline of another session = %v, want none", got)
		}
	})
}
