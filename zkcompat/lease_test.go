package zkcompat_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

const leaseTimeout = 4 * time.Second // as requested by pipes.connect

// leaseWorld is a server on fake time whose session table can lose its quorum.
type leaseWorld struct {
	tiers.SafeSessions

	t       *testing.T
	cfg     zkcompat.Config
	server  *zkcompat.Server
	pipes   *pipes
	frozen  atomic.Pointer[time.Time] // if not nil, the deadline of all owners
	unknown atomic.Bool               // ownership of all sessions is unknown
}

func newLeaseWorld(t *testing.T, ownershipFile string) *leaseWorld {
	w := &leaseWorld{t: t, pipes: newPipes()}
	contract := memtier.Full
	contract.MinorityWritable = false
	tier := memtier.New(memtier.Options{Contract: contract})
	t.Cleanup(tier.Close)
	w.server = newWorldOver(t, tier, tier, func(c *zkcompat.Config) {
		c.Listen.Close()
		w.SafeSessions = c.Sessions.(tiers.SafeSessions)
		c.Listen, c.Sessions, c.OwnershipFile, c.Alone = w.pipes, w, ownershipFile, w.unknown.Load
		w.cfg = *c
	}).server
	return w
}

func (w *leaseWorld) SafeUntil(id tiers.SessionID) time.Time {
	if w.unknown.Load() {
		return lease.Unknown()
	}
	deadline := w.SafeSessions.SafeUntil(id)
	if frozen := w.frozen.Load(); frozen != nil && !deadline.IsZero() {
		return *frozen
	}
	return deadline
}

// Close reports the close as unconfirmed while ownership is unknown.
func (w *leaseWorld) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	p := w.SafeSessions.Close(ctx, l)
	if w.unknown.Load() {
		return tiers.Completed(tiers.Receipt{Zxid: -1}, nil)
	}
	return p
}

// loseQuorum stops confirming renewals and returns the last deadline.
func (w *leaseWorld) loseQuorum() time.Time {
	deadline := time.Now().Add(leaseTimeout)
	w.frozen.Store(&deadline)
	return deadline
}

// restart replaces the server, and calls whileDown in between.
func (w *leaseWorld) restart(whileDown func()) {
	if err := w.server.Close(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	whileDown()
	w.pipes = newPipes()
	w.cfg.Listen = w.pipes
	server, err := zkcompat.Listen(w.cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	w.server = server
	w.t.Cleanup(func() { _ = server.Close(w.t.Context()) })
}

// tryResume returns nil if the server closes the connection without a handshake response.
func (w *leaseWorld) tryResume(old *raw, seen int64, readOnly bool) *raw {
	c := &raw{t: w.t, nc: w.pipes.dial()}
	w.t.Cleanup(func() { c.nc.Close() })
	q := jute.ConnectRequest{Timeout: old.Timeout, SessionID: old.SessionID,
		Password: old.Password[:], LastZxidSeen: seen, HasReadOnly: true, ReadOnly: readOnly}
	c.frame(q.Append(nil))
	body, err := c.tryBody()
	if err != nil {
		return nil
	}
	if err := c.ConnectResponse.Decode(jute.NewDecoder(body)); err != nil {
		w.t.Fatal(err)
	}
	return c
}

// pingAnswered sends a ping and waits for the response or the end of the connection.
func (c *raw) pingAnswered() bool {
	c.sendAs(-2, jute.OpPing, nil)
	_, err := c.tryBody()
	return err == nil
}

func TestOwnerTimesOutAndIsDisconnectedBeforeDeadline(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, time.Second, leaseTimeout / 3} {
		for _, unknown := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w := newLeaseWorld(t, "")
				owner, reader := w.pipes.connect(t), w.pipes.connect(t)
				owner.own("/lock")
				deadline := w.loseQuorum()
				w.unknown.Store(unknown)
				for owner.pingAnswered() {
					if left := time.Until(deadline); left < leaseTimeout*2/3 {
						t.Fatalf("response with %v left: the read timeout outlasts the lease", left)
					}
					<-time.After(interval)
				}
				if left := time.Until(deadline); left != lease.Margin(leaseTimeout) {
					t.Errorf("disconnected %v before the deadline", left)
				}
				if !reader.pingAnswered() {
					t.Error("a client that owns nothing was disconnected")
				}
			})
		}
	}
}

func TestElectionDelaysOwnerWithoutDisconnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLeaseWorld(t, "")
		owner := w.pipes.connect(t)
		owner.own("/lock")
		for range 3 {
			w.loseQuorum()
			<-time.After(leaseTimeout/3 + time.Millisecond)
			start := time.Now()
			time.AfterFunc(time.Second, func() { w.frozen.Store(nil) })
			if !owner.pingAnswered() || time.Since(start) >= leaseTimeout/3 {
				t.Fatalf("no timely response: waited %v", time.Since(start))
			}
			owner.do(set("/lock", "x"), jute.CodeOK)
		}
	})
}

func TestUnconfirmedOwnerResumesOnlyReadOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLeaseWorld(t, "")
		owner := w.pipes.connect(t)
		owner.own("/lock")
		w.loseQuorum()
		for range 5 {
			<-time.After(leaseTimeout / 2)
			if c := w.tryResume(owner, 0, false); c != nil {
				t.Fatalf("handshake answered without a quorum: %+v", c.ConnectResponse)
			}
		}
		c := w.tryResume(owner, 0, true)
		if c == nil || !c.ReadOnly {
			t.Fatalf("read-only handshake: %+v", c)
		}
		c.do(get("/lock", false), jute.CodeOK)
		c.do(set("/lock", "x"), jute.CodeNotReadOnly)
		w.frozen.Store(nil)
		c.closed()
		if c = w.tryResume(owner, 0, false); c == nil || c.SessionID != owner.SessionID {
			t.Errorf("handshake with a quorum: %+v", c)
		}
	})
}

func TestUnconfirmedCloseOfHeldOwnerReturnsConnectionLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLeaseWorld(t, "")
		owner := w.pipes.connect(t)
		owner.own("/lock")
		w.unknown.Store(true)
		<-time.After(leaseTimeout / 2)
		read := owner.node(get("/lock", false))
		synctest.Wait()
		closed := owner.send(jute.OpCloseSession, nil)
		owner.want(read, jute.CodeOK)
		owner.want(closed, jute.CodeConnectionLoss)
		owner.closed()
	})
}

func TestUnknownSessionExpiresAfterRetryingForItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLeaseWorld(t, "")
		old := w.pipes.connect(t)
		w.unknown.Store(true)
		for start := time.Now(); time.Since(start) <= leaseTimeout; <-time.After(time.Second) {
			if w.tryResume(old, 0, false) != nil {
				t.Fatalf("handshake answered after %v", time.Since(start))
			}
		}
		if c := w.tryResume(old, 0, false); c == nil || c.SessionID != 0 {
			t.Errorf("want an expired session, got %+v", c)
		}
	})
}

func TestLedgerAdmitsOnlyNonOwnersAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "ownership")
		w := newLeaseWorld(t, file)
		owner, reader := w.pipes.connect(t), w.pipes.connect(t)
		owner.own("/lock")
		seen := reader.do(get("/lock", false), jute.CodeOK).Zxid
		w.restart(func() { w.unknown.Store(true) })
		if w.tryResume(owner, seen, false) != nil {
			t.Error("an owner was admitted")
		}
		if w.tryResume(reader, seen+1, false) != nil {
			t.Error("a client that has been served elsewhere since was admitted")
		}
		if c := w.tryResume(reader, seen, false); c == nil || !c.pingAnswered() {
			t.Error("a client that owns nothing was refused")
		}
		w.restart(func() {
			if err := os.WriteFile(file, []byte("corrupt"), 0o600); err != nil {
				t.Fatal(err)
			}
		})
		if w.tryResume(reader, seen, false) != nil {
			t.Error("a client was admitted although the ledger is corrupt")
		}
	})
}

func TestOfflineAgentResumesReadOnlyOwnerThatIsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLeaseWorld(t, filepath.Join(t.TempDir(), "ownership"))
		owner := w.pipes.connect(t)
		owner.own("/lock")
		reads := &asked{Tier: w.cfg.Tier}
		w.restart(func() {
			w.unknown.Store(true)
			w.cfg.SessionsWait, w.cfg.Tier = true, reads
		})
		const seen = 1 << 40
		if c := w.tryResume(owner, seen, false); c != nil {
			t.Fatalf("read-write handshake without a quorum: %+v", c.ConnectResponse)
		}
		c := w.tryResume(owner, seen, true)
		if c == nil || !c.ReadOnly || c.SessionID != owner.SessionID {
			t.Fatalf("read-only handshake: %+v", c)
		}
		c.do(set("/lock", "x"), jute.CodeNotReadOnly)
		c.node(get("/lock", false))
		synctest.Wait()
		if got := reads.atLeast.Load(); got != seen {
			t.Errorf("read has AtLeast %#x, want the client's last zxid", got)
		}
	})
}
