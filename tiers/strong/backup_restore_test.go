package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func mustCreate(
	t *testing.T, tier tiers.Tier, s tiers.SessionID, path string, mode tiers.CreateMode,
) tiers.Result {
	t.Helper()
	r, err := tiers.Do(
		t.Context(), tier,
		tiers.Txn{
			Session: s,
			Ops: []tiers.Op{
				{
					Kind: tiers.OpCreate, Path: path, Data: []byte(path), Mode: mode,
					ACL: tiers.OpenACL,
				},
			},
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	return r.Results[0]
}

func openSession(t *testing.T, tier *Tier, id tiers.SessionID) {
	t.Helper()
	if _, err := tiers.Do(
		t.Context(), tier,
		tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: time.Minute}}},
	); err != nil {
		t.Fatal(err)
	}
}

// snapshotOf returns a snapshot of the member's tree.
func snapshotOf(t *testing.T, m *member) string {
	t.Helper()
	s, err := m.tier.tree.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestRestoreReplacesTreeAndExpiresSessions(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		at := c.others(leader)[0] // restore through a follower
		const before, later = tiers.SessionID(5<<48 + 1), tiers.SessionID(5<<48 + 2)
		openSession(t, at.tier, before)
		mustCreate(t, at.tier, 0, "/kept", tiers.Persistent)
		mustCreate(t, at.tier, 0, "/queue", tiers.Persistent)
		mustCreate(t, at.tier, before, "/queue/n-", tiers.EphemeralSequential)
		for i := range 1000 { // enough for several chunks
			mustCreate(
				t, at.tier, 0, fmt.Sprint("/many-", i, string(bytes.Repeat([]byte("x"), 300))),
				tiers.Persistent,
			)
		}
		raw := backupOf(t, leader.tier)

		openSession(t, at.tier, later)
		var last tiers.Result
		for range 9 {
			last = mustCreate(t, at.tier, later, "/queue/n-", tiers.EphemeralSequential)
		}
		if _, err := c.try(
			at.tier, 0, tiers.Op{Kind: tiers.OpDelete, Path: "/kept", Version: -1},
		); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, at.tier, 0, "/forgotten", tiers.Persistent)
		present := at.tier.tree.Zxid()
		for _, cut := range []int{0, 100, len(raw) - 1} {
			if _, err := at.tier.restoreSeekable(
				t.Context(), bytes.NewReader(raw[:cut]),
			); !errors.Is(err, ErrBackup) || at.tier.tree.Zxid() != present {
				t.Errorf("Restore truncated to %d bytes = %v, want ErrBackup and no change",
					cut, err)
			}
		}
		bad := bytes.Clone(raw)
		bad[len(bad)/2] ^= 1
		if _, err := at.tier.restoreSeekable(
			t.Context(), bytes.NewReader(bad),
		); !errors.Is(err, ErrBackup) || at.tier.tree.Zxid() != present {
			t.Errorf("Restore with a flipped bit = %v, want ErrBackup and no change", err)
		}

		busy := make(chan error, 1)
		go func() { // concurrent writes must all succeed
			for i := range 200 {
				if _, err := c.try(
					leader.tier, 0,
					tiers.Op{
						Kind: tiers.OpSetData, Path: "/zookeeper", Data: fmt.Append(nil, i),
						Version: -1,
					},
				); err != nil {
					busy <- err
					return
				}
			}
			busy <- nil
		}()
		done, err := at.tier.restoreSeekable(t.Context(), bytes.NewReader(raw))
		if err != nil {
			t.Fatal(err)
		}
		if err := <-busy; err != nil {
			t.Errorf("concurrent write = %v, want success", err)
		}
		if done.Zxid <= present || done.Ended != 2 || done.Backup.Tree.Sessions != 1 {
			t.Errorf("Restore = %+v, want a zxid above %v, 2 closed sessions and 1 in the backup",
				done, present)
		}
		for _, id := range []tiers.SessionID{before, later} {
			if _, err := c.try(
				at.tier, id,
				tiers.Op{Kind: tiers.OpCreate, Path: "/of-an-ended-session", ACL: tiers.OpenACL},
			); !errors.Is(err, tiers.ErrSessionExpired) {
				t.Errorf("write in a session from before the restore = %v, want ErrSessionExpired",
					err)
			}
		}
		for path, want := range map[string]error{"/kept": nil, "/forgotten": tiers.ErrNoNode} {
			if _, err := at.tier.Read(
				t.Context(), tiers.Query{Path: path, Want: tiers.WantData, Fresh: true},
			); !errors.Is(err, want) {
				t.Errorf("Read(%s) = %v, want %v", path, err, want)
			}
		}
		next := mustCreate(t, leader.tier, 0, "/queue/n-", tiers.PersistentSequential)
		if next.Path <= last.Path || next.Stat.Czxid <= last.Stat.Czxid {
			t.Errorf("sequential create = %s with zxid %v, want values above %s and %v",
				next.Path, next.Stat.Czxid, last.Path, last.Stat.Czxid)
		}
		for _, m := range c.members {
			if err := m.tier.WaitZxid(t.Context(), leader.tier.tree.Zxid()); err != nil {
				t.Fatal(err)
			}
			if snapshotOf(t, m) != snapshotOf(t, leader) {
				t.Errorf("the tree of %s differs from the leader's", m.name)
			}
		}
		// A restarted member reaches the same state by replaying its log.
		c.stop(at)
		c.start(at)
		c.ready(at)
		if snapshotOf(t, at) != snapshotOf(t, leader) {
			t.Error("the tree of the restarted member differs from the leader's")
		}
	})
}

// A restore that loses its leader changes nothing, and its staged chunks are discarded.
func TestRestoreIsAbortedByLeaderLoss(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		at := c.others(leader)[0]
		for i := range 2000 {
			mustCreate(
				t, at.tier, 0, fmt.Sprint("/many-", i, string(bytes.Repeat([]byte("x"), 300))),
				tiers.Persistent,
			)
		}
		raw := backupOf(t, at.tier)
		mustCreate(t, at.tier, 0, "/new", tiers.Persistent)
		ended := make(chan error, 1)
		held := &pausingReader{
			Reader: bytes.NewReader(raw), half: int64(len(raw) / 2), open: make(chan struct{}),
		}
		go func() {
			_, err := at.tier.restoreSeekable(t.Context(), held)
			ended <- err
		}()
		until(t, "the restore is staged", time.Minute, at.tier.tree.Staging)
		synctest.Wait()
		if _, err := at.tier.restoreSeekable(
			t.Context(), bytes.NewReader(raw),
		); !errors.Is(err, ErrRestoring) {
			t.Errorf("concurrent Restore = %v, want ErrRestoring", err)
		}
		if f := leader.tier.raft.Snapshot(); f.Error() == nil {
			t.Error("Raft snapshot succeeded while a restore was staged, want an error")
		}
		c.stop(leader)
		c.leader(leader.name)
		close(held.open)
		if err := <-ended; !errors.Is(err, ErrNotRestored) {
			t.Errorf("Restore after leader loss = %v, want ErrNotRestored", err)
		}
		c.ready(at)
		if _, err := at.tier.Read(
			t.Context(), tiers.Query{Path: "/new", Want: tiers.WantData, Fresh: true},
		); err != nil || at.tier.tree.Staging() {
			t.Errorf("Read(/new) after the aborted restore = %v, want success and nothing staged",
				err)
		}
		if _, err := at.tier.restoreSeekable(t.Context(), bytes.NewReader(raw)); err != nil {
			t.Errorf("retried Restore = %v, want success", err)
		}
		c.start(leader)
		c.ready(leader)
		for _, m := range c.others(at) {
			if err := m.tier.WaitZxid(t.Context(), at.tier.tree.Zxid()); err != nil ||
				snapshotOf(t, m) != snapshotOf(t, at) {
				t.Errorf("WaitZxid at %s = %v, want nil and an identical tree", m.name, err)
			}
		}
		for _, m := range c.members {
			if m != at {
				c.stop(m)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := at.tier.restoreSeekable(
			ctx, bytes.NewReader(raw),
		); !errors.Is(err, ErrNotRestored) {
			t.Errorf("Restore without a quorum = %v, want ErrNotRestored", err)
		}
	})
}

// A backup restore waits for the leases of lock holders to expire. If the member that requested it
// stops meanwhile, the restore is abandoned and the sessions remain usable.
func TestRestoreIsDroppedIfRequesterStopsDuringLeaseWait(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		leader := c.leader("")
		requester := c.others(leader)[0]
		tier, raw := requester.tier, backupOf(t, leader.tier)
		const holder = tiers.SessionID(5<<48 + 1)
		openSession(t, leader.tier, holder)
		mustCreate(t, leader.tier, holder, "/lock", tiers.Ephemeral)
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() {
			_, err := tier.restoreSeekable(ctx, bytes.NewReader(raw))
			result <- err
		}()
		until(t, "the restore is staged", time.Minute, leader.tier.tree.Staging)
		if time.Sleep(time.Second); !leader.tier.tree.Staging() {
			t.Error("Staging() = false after a second, want the restore to wait for the lease")
		}
		c.stop(requester)
		until(t, "the abandoned restore is dropped", time.Second, func() bool {
			return !leader.tier.tree.Staging()
		})
		mustCreate(t, leader.tier, holder, "/another-lock", tiers.Ephemeral)
		if cancel(); <-result == nil {
			t.Error("the abandoned restore succeeded")
		}
	})
}

// pausingReader blocks halfway through its second pass until open is closed.
type pausingReader struct {
	*bytes.Reader
	half  int64
	again bool
	open  chan struct{}
}

func (h *pausingReader) Seek(offset int64, whence int) (int64, error) {
	h.again = true
	return h.Reader.Seek(offset, whence)
}

func (h *pausingReader) Read(b []byte) (int, error) {
	if h.again && h.Size()-int64(h.Len()) > h.half {
		<-h.open
	}
	return h.Reader.Read(b)
}

// While a restore waits for leases to run out, no entry may start a new one.
func TestClosedLeaseGateDelaysOnlyEntriesThatGrantLease(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		g := &leaseGate{turn: make(chan struct{}, 1)}
		if _, err := g.acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		for name, c := range map[string]struct {
			op   tiers.Op
			want error
		}{
			"open a session":    {tiers.Op{Kind: tiers.OpOpenSession}, context.DeadlineExceeded},
			"ephemeral create":  {create("/a", "", tiers.Ephemeral), context.DeadlineExceeded},
			"lock request":      {create("/a", "", tiers.EphemeralSequential), context.DeadlineExceeded},
			"persistent create": {create("/a", "", tiers.Persistent), nil},
			"delete":            {tiers.Op{Kind: tiers.OpDelete}, nil},
			"close a session":   {tiers.Op{Kind: tiers.OpCloseSession}, nil},
		} {
			other := tiers.Txn{Ops: []tiers.Op{set("/b", "")}}
			entry := &tree.Entry{Batches: []tree.Batch{
				{Txns: []tiers.Txn{other}},
				{Txns: []tiers.Txn{other, {Ops: []tiers.Op{set("/b", ""), c.op}}}},
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := g.admit(ctx, entry); !errors.Is(err, c.want) {
				t.Errorf("admit(%s) = %v, want %v", name, err, c.want)
			}
			cancel()
		}
	})
}

func TestMemberRunsOneRestoreAndIgnoresStepsOfOthers(t *testing.T) {
	var rs restores
	steps, err := rs.begin(waitForAll)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := rs.begin(waitForAll); !errors.Is(err, ErrRestoring) {
		t.Fatalf("begin during a restore = %v, want ErrRestoring", err)
	}
	other := steps.id
	other[0]++
	rs.notifyStep(&other, stepResult{step: 1})
	rs.notifyStep(&steps.id, stepResult{step: 2})
	if got := len(steps.done); got != 1 || (<-steps.done).step != 2 {
		t.Errorf("the restore received %d results, want only that of its own step", got)
	}
	rs.end()
	if _, err := rs.begin(waitForAll); err != nil {
		t.Errorf("begin after a restore = %v, want nil", err)
	}
}

// restoreSeekable calls Restore with r as its own spool, so that a test controls both passes over
// the backup.
func (t *Tier) restoreSeekable(ctx context.Context, r io.ReadSeeker) (Restored, error) {
	return t.restoreSeekableNow(ctx, r, false)
}

func (t *Tier) restoreSeekableNow(ctx context.Context, r io.ReadSeeker, now bool) (Restored, error) {
	spool := struct {
		io.ReadSeeker
		io.Writer
	}{r, io.Discard}
	return t.Restore(ctx, r, spool, now, func([]byte) error { return nil })
}
