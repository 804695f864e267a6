package zkcompat_test

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

const leaseTimeout = 4 * time.Second // as requested by pipeListener.connect

// leaseServer is a server on fake time whose session table can lose its quorum.
type leaseServer struct {
	tiers.SafeSessions

	t        *testing.T
	cfg      testConfig
	server   *zkcompat.Server
	listener *pipeListener
	frozen   atomic.Pointer[time.Time] // if not nil, the deadline of all owners
	unknown  atomic.Bool               // ownership of all sessions is unknown
}

func newLeaseServer(t *testing.T, dir string) *leaseServer {
	ts := &leaseServer{t: t, listener: newPipeListener()}
	contract := memtier.Full
	contract.MinorityWritable = false
	tier := memtier.New(memtier.Options{Contract: contract})
	t.Cleanup(tier.Close)
	ts.server = newTestServerWithTier(t, tier, tier, func(c *testConfig) {
		c.Listen.Close()
		ts.SafeSessions = c.Sessions.(tiers.SafeSessions)
		c.Listen, c.Sessions, c.Dir, c.Alone = ts.listener, ts, dir, ts.unknown.Load
		ts.cfg = *c
	}).server
	return ts
}

func (ts *leaseServer) SafeUntil(id tiers.SessionID) time.Time {
	if ts.unknown.Load() {
		return lease.Unknown()
	}
	deadline := ts.SafeSessions.SafeUntil(id)
	if frozen := ts.frozen.Load(); frozen != nil && !deadline.IsZero() {
		return *frozen
	}
	return deadline
}

// Close reports the close as unconfirmed while ownership is unknown.
func (ts *leaseServer) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	p := ts.SafeSessions.Close(ctx, l)
	if ts.unknown.Load() {
		return tiers.Completed(tiers.Receipt{Zxid: -1}, nil)
	}
	return p
}

// loseQuorum stops confirming renewals and returns the last deadline.
func (ts *leaseServer) loseQuorum() time.Time {
	deadline := time.Now().Add(leaseTimeout)
	ts.frozen.Store(&deadline)
	return deadline
}

// restart replaces the server, and calls whileDown in between.
func (ts *leaseServer) restart(whileDown func()) {
	if err := ts.server.Close(ts.t.Context()); err != nil {
		ts.t.Fatal(err)
	}
	whileDown()
	ts.listener = newPipeListener()
	ts.cfg.Listen = ts.listener
	server, err := ts.cfg.listen()
	if err != nil {
		ts.t.Fatal(err)
	}
	ts.server = server
	ts.t.Cleanup(func() { _ = server.Close(ts.t.Context()) })
}

// tryResume returns nil if the server closes the connection without a handshake response.
func (ts *leaseServer) tryResume(old *rawClient, seen int64, readOnly bool) *rawClient {
	c := &rawClient{t: ts.t, nc: ts.listener.dial()}
	ts.t.Cleanup(func() { c.nc.Close() })
	q := jute.ConnectRequest{Timeout: old.Timeout, SessionID: old.SessionID,
		Password: old.Password[:], LastZxidSeen: seen, HasReadOnly: true, ReadOnly: readOnly}
	c.writeFrame(q.Append(nil))
	body, err := c.tryReadFrame()
	if err != nil {
		return nil
	}
	if err := c.ConnectResponse.Decode(jute.NewDecoder(body)); err != nil {
		ts.t.Fatal(err)
	}
	return c
}

// pingAnswered sends a ping and waits for the response or the end of the connection.
func (c *rawClient) pingAnswered() bool {
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	_, err := c.tryReadFrame()
	return err == nil
}

// Without a quorum, the server stops responding early enough for the client's read timeout to fire
// first. Clients without ephemerals stay connected.
func TestEphemeralOwnerIsDisconnectedBeforeItsLeaseExpires(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{time.Millisecond, time.Second, leaseTimeout / 3} {
		for _, unknown := range []bool{false, true} {
			faketime.Test(t, func(t *testing.T) {
				ts := newLeaseServer(t, "")
				owner, reader := ts.listener.connect(t), ts.listener.connect(t)
				owner.createEphemeral("/lock")
				deadline := ts.loseQuorum()
				ts.unknown.Store(unknown)
				for owner.pingAnswered() {
					if left := time.Until(deadline); left < leaseTimeout*2/3 {
						t.Fatalf("response with %v left: the read timeout outlasts the lease", left)
					}
					<-time.After(interval)
				}
				if left := time.Until(deadline); left != lease.Margin(leaseTimeout) {
					t.Errorf("disconnected %v before the deadline, want %v", left,
						lease.Margin(leaseTimeout))
				}
				if !reader.pingAnswered() {
					t.Error("a client that owns nothing was disconnected")
				}
			})
		}
	}
}

func TestBriefQuorumLossDelaysEphemeralOwnerWithoutDisconnecting(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ts := newLeaseServer(t, "")
		owner := ts.listener.connect(t)
		owner.createEphemeral("/lock")
		for range 3 {
			ts.loseQuorum()
			<-time.After(leaseTimeout/3 + time.Millisecond)
			start := time.Now()
			time.AfterFunc(time.Second, func() { ts.frozen.Store(nil) })
			if !owner.pingAnswered() || time.Since(start) >= leaseTimeout/3 {
				t.Fatalf("ping failed or was slow: waited %v, want a response within a third of the timeout", time.Since(start))
			}
			owner.do(set("/lock", "x"), jute.CodeOK)
		}
	})
}

// While no quorum can renew its session, a client that owns ephemerals may reconnect only in
// read-only mode.
func TestUnconfirmedOwnerResumesOnlyReadOnly(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ts := newLeaseServer(t, "")
		owner := ts.listener.connect(t)
		owner.createEphemeral("/lock")
		ts.loseQuorum()
		for range 5 {
			<-time.After(leaseTimeout / 2)
			if c := ts.tryResume(owner, 0, false); c != nil {
				t.Fatalf("handshake answered without a quorum: %+v", c.ConnectResponse)
			}
		}
		c := ts.tryResume(owner, 0, true)
		if c == nil || !c.ReadOnly {
			t.Fatalf("read-only handshake = %+v, want a read-only connection", c)
		}
		c.do(get("/lock", false), jute.CodeOK)
		c.do(set("/lock", "x"), jute.CodeNotReadOnly)
		ts.frozen.Store(nil)
		c.expectClosed()
		if c = ts.tryResume(owner, 0, false); c == nil || c.SessionID != owner.SessionID {
			t.Errorf("handshake with a quorum = %+v, want the original session", c)
		}
	})
}

// The server is withholding replies from an owner of ephemerals, because it cannot confirm the
// session's lease. The withheld reply is sent before the error.
func TestCloseSessionReturnsConnectionLossIfLeaseIsUnconfirmed(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ts := newLeaseServer(t, "")
		owner := ts.listener.connect(t)
		owner.createEphemeral("/lock")
		ts.unknown.Store(true)
		<-time.After(leaseTimeout / 2)
		read := owner.sendOp(get("/lock", false))
		synctest.Wait()
		closed := owner.send(jute.OpCloseSession, nil)
		owner.expectReply(read, jute.CodeOK)
		owner.expectReply(closed, jute.CodeConnectionLoss)
		owner.expectClosed()
	})
}

// A server that cannot determine whether a session is alive refuses the client's reconnects for as
// long as that lasts. It never reports an expiry.
func TestUnknownSessionIsRefusedUntilItIsConfirmed(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ts := newLeaseServer(t, "")
		old := ts.listener.connect(t)
		ts.unknown.Store(true)
		// The retries are prompt, because the test's session table expires sessions without a quorum.
		for start := time.Now(); time.Since(start) <= 5*leaseTimeout; <-time.After(leaseTimeout / 40) {
			if c := ts.tryResume(old, 0, false); c != nil {
				t.Fatalf("handshake after %v = %+v, want no response", time.Since(start), c.ConnectResponse)
			}
		}
		ts.unknown.Store(false)
		if c := ts.tryResume(old, 0, false); c == nil || c.SessionID != old.SessionID {
			t.Errorf("handshake = %+v, want the resumed session", c)
		}
	})
}

// The server relies on its ledger, a file that records which sessions own no ephemerals.
func TestRestartWithoutQuorumResumesOnlySessionsWithoutEphemerals(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ts := newLeaseServer(t, dir)
		owner, reader := ts.listener.connect(t), ts.listener.connect(t)
		owner.createEphemeral("/lock")
		seen := reader.do(get("/lock", false), jute.CodeOK).Zxid
		ts.restart(func() { ts.unknown.Store(true) })
		if ts.tryResume(owner, seen, false) != nil {
			t.Error("an owner was admitted")
		}
		if ts.tryResume(reader, seen+1, false) != nil {
			t.Error("a client that has been served elsewhere since was admitted")
		}
		if c := ts.tryResume(reader, seen, false); c == nil || !c.pingAnswered() {
			t.Error("a client that owns nothing was refused")
		}
		ts.restart(func() {
			if err := os.WriteFile(filepath.Join(dir, "ownership"), []byte("corrupt"), 0o600); err != nil {
				t.Fatal(err)
			}
		})
		if ts.tryResume(reader, seen, false) != nil {
			t.Error("a client was admitted although the ledger is corrupt")
		}
	})
}

// A client owns an ephemeral and has seen a later zxid than a disconnected agent. It may reconnect
// only in read-only mode, and its reads still require that zxid.
func TestOfflineAgentResumesReadOnlyOwnerThatIsAhead(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ts := newLeaseServer(t, t.TempDir())
		owner := ts.listener.connect(t)
		owner.createEphemeral("/lock")
		reads := &atLeastRecorder{Tier: ts.cfg.Tier}
		ts.restart(func() {
			ts.unknown.Store(true)
			ts.cfg.Agent, ts.cfg.Tier = true, reads
		})
		const seen = 1 << 40
		if c := ts.tryResume(owner, seen, false); c != nil {
			t.Fatalf("read-write handshake without a quorum: %+v", c.ConnectResponse)
		}
		c := ts.tryResume(owner, seen, true)
		if c == nil || !c.ReadOnly || c.SessionID != owner.SessionID {
			t.Fatalf("read-only handshake = %+v, want the original session in read-only mode", c)
		}
		c.do(set("/lock", "x"), jute.CodeNotReadOnly)
		c.sendOp(get("/lock", false))
		synctest.Wait()
		if got := reads.atLeast.Load(); got != seen {
			t.Errorf("read has AtLeast %#x, want the client's last zxid", got)
		}
	})
}

// offlineCache answers reads like an offline agent whose cache is at the given zxid.
type offlineCache struct {
	tiers.Tier
	zxid atomic.Int64
}

func (o *offlineCache) Follow(_ context.Context, q tiers.Query, _ *tiers.Pending) *tiers.Pending {
	z := tiers.Zxid(o.zxid.Load())
	view := tiers.View{Zxid: z, Unchecked: true, Armed: q.Watch != nil}
	return tiers.Completed(tiers.Receipt{Zxid: z, View: view}, nil)
}

// A watch on an outdated cache lowers the zxid that the client presents when it reconnects. If that
// fell below the creation of a lock, the next server could conclude that the client holds none.
func TestOutdatedWatchDoesNotRewindOwnerBeforeItsLock(t *testing.T) {
	t.Parallel()
	for _, resumed := range []bool{false, true} {
		for behind := range int64(2) {
			faketime.Test(t, func(t *testing.T) {
				ts := newLeaseServer(t, "")
				cache := &offlineCache{Tier: ts.cfg.Tier}
				ts.restart(func() { ts.cfg.Tier = cache })
				owner := ts.listener.connect(t)
				owner.createEphemeral("/lock")
				locked := owner.do(set("/lock", "x"), jute.CodeOK).Zxid
				if resumed {
					if owner = ts.tryResume(owner, locked, false); owner == nil {
						t.Fatal("the handshake was refused, want the session resumed")
					}
				}
				cache.zxid.Store(locked - behind)
				owner.sendOp(get("/lock", true))
				frame, err := owner.tryReadFrame()
				const codeOffset = 12 // after the xid and the zxid
				served := err == nil && jute.Code(binary.BigEndian.Uint32(frame[codeOffset:])) == jute.CodeOK
				if want := behind == 0; served != want {
					t.Errorf("resumed = %v: watch served %d zxids before the last write = %v, want %v",
						resumed, behind, served, want)
				}
			})
		}
	}
}
