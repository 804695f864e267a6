package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

const (
	// stagedPieces is the number of steps before the last one in a restoreFixture.
	stagedPieces = 3
	// discardedWithin is the documented 20 s of silence, plus two of the leader's checks.
	discardedWithin = 22 * time.Second
)

// restoreFixture is a cluster with a backup that lacks the znode /later.
type restoreFixture struct {
	*cluster
	leading, follower *member
	raw               []byte
	pieces            [][]byte
}

func runRestoreFixture(t *testing.T, test func(t *testing.T, f *restoreFixture)) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		for i := range 5 {
			leader.do(t, 0, create(fmt.Sprint("/v", i), strings.Repeat("x", 70<<10), tiers.Persistent))
		}
		f := &restoreFixture{
			cluster: c, leading: leader, follower: c.others(leader)[0], raw: backupOf(t, leader.tier),
		}
		leader.do(t, 0, create("/later", "", tiers.Persistent))
		r := bytes.NewReader(f.raw)
		if _, err := readBackupHeader(r); err != nil {
			t.Fatal(err)
		}
		for piece, err := range tree.Pieces(r) {
			if err != nil {
				t.Fatal(err)
			}
			f.pieces = append(f.pieces, bytes.Clone(piece))
		}
		if len(f.pieces) != stagedPieces {
			t.Fatalf("the backup has %d pieces, want %d", len(f.pieces), stagedPieces)
		}
		test(t, f)
	})
}

// stalledRestore is a restore whose sender is blocked in reading the backup.
type stalledRestore struct {
	cancel, resume func()
	result         chan error
}

// stallAfter starts a restore at m, and returns once it has committed the given number of steps.
func (f *restoreFixture) stallAfter(m *member, steps int) *stalledRestore {
	r := &pausingReader{Reader: bytes.NewReader(f.raw), open: make(chan struct{})}
	r.half = int64(bytes.Index(f.raw, f.pieces[0]) + len(slices.Concat(f.pieces[:steps]...)) - 1)
	ctx, cancel := context.WithCancel(f.t.Context())
	s := &stalledRestore{cancel, sync.OnceFunc(func() { close(r.open) }), make(chan error, 1)}
	f.t.Cleanup(s.resume)
	tier := m.tier
	go func() {
		_, err := tier.restoreSeekable(ctx, r)
		s.result <- err
	}()
	time.Sleep(time.Second)
	if got := f.leading.tier.tree.Staging(); got != (steps > 0) {
		f.t.Fatalf("Staging() after %d steps = %v, want %v", steps, got, !got)
	}
	return s
}

// sendWithoutKeepalives sends one step for a sender whose keepalives do not arrive.
func (f *restoreFixture) sendWithoutKeepalives(s *tree.Stage) {
	f.t.Helper()
	if err := f.follower.tier.restores.sendStep(f.t.Context(), s, waitForAll); err != nil {
		f.t.Fatalf("send step %d = %v, want success", s.Step, err)
	}
}

func (f *restoreFixture) expectRestored(want bool) {
	f.t.Helper()
	_, err := f.settle().tier.Read(f.t.Context(), tiers.Query{Path: "/later", Fresh: true})
	if got := errors.Is(err, tiers.ErrNoNode); got != want || !got && err != nil {
		f.t.Errorf("Read of a znode that the backup lacks = %v, want it deleted: %v", err, want)
	}
}

// expectServing checks that all members except the lost one accept writes and take snapshots.
func (f *restoreFixture) expectServing(lost *member) {
	f.t.Helper()
	for _, m := range f.others(lost) {
		m.do(f.t, 0, set("/v0", ""))
		synctest.Wait()
		if err := m.tier.raft.Snapshot().Error(); err != nil {
			f.t.Errorf("snapshot at %s = %v, want success", m.name, err)
		}
	}
}

// heal lets the lost member return.
func (f *restoreFixture) heal() {
	for _, m := range f.members {
		f.net.Thaw(m.ip)
		if m.tier == nil {
			f.start(m)
		}
	}
	time.Sleep(2 * time.Second)
}

func (f *restoreFixture) expectRepeatable(at *member) {
	f.t.Helper()
	if _, err := at.tier.restoreSeekable(f.t.Context(), bytes.NewReader(f.raw)); err != nil {
		f.t.Fatalf("repeated Restore = %v, want success", err)
	}
	f.expectRestored(true)
}

// interruptions are the ways to lose a restore's sender. Each returns the member that is lost.
var interruptions = map[string]func(f *restoreFixture, sender *member, cancel func()) *member{
	"command lost": func(_ *restoreFixture, _ *member, cancel func()) *member {
		cancel()
		return nil
	},
	"sender stops": func(f *restoreFixture, sender *member, _ func()) *member {
		f.stop(sender)
		return sender
	},
	"host lost": func(f *restoreFixture, sender *member, _ func()) *member {
		f.net.Freeze(sender.ip)
		return sender
	},
	"leader lost": func(f *restoreFixture, _ *member, _ func()) *member {
		f.stop(f.leading)
		return f.leading
	},
}

func TestInterruptedRestoreIsDiscardedAndRepeatable(t *testing.T) {
	t.Parallel()
	for name, interrupt := range interruptions {
		for _, at := range []string{"follower", "leader"} {
			for steps := 1; steps < stagedPieces; steps++ {
				if longtest.Level1() && (at == "leader") != (steps == 1) {
					continue
				}
				t.Run(fmt.Sprintf("%s after %d steps at the %s", name, steps, at), func(t *testing.T) {
					runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
						sender := map[string]*member{"follower": f.follower, "leader": f.leading}[at]
						s := f.stallAfter(sender, steps)
						lost := interrupt(f, sender, s.cancel)
						time.Sleep(discardedWithin)
						f.expectServing(lost)
						if sender.tier == nil {
							s.cancel()
						}
						f.heal()
						s.resume()
						if err := <-s.result; !errors.Is(err, ErrNotRestored) {
							t.Errorf("interrupted Restore = %v, want ErrNotRestored", err)
						}
						f.expectRestored(false)
						f.expectRepeatable(sender)
					})
				})
			}
		}
	}
}

// The last step is sent, so the restore may finish. It must not remain staged, or block new locks.
func TestRestoreInterruptedInLeaseWaitEnds(t *testing.T) {
	t.Parallel()
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
				const lease = 5 * time.Second
				f.leading.hostSession(t, 1, lease)
				f.leading.do(t, 1, create("/lock", "", tiers.Ephemeral))
				s := f.stallAfter(f.follower, 1)
				s.resume()
				time.Sleep(time.Second)
				if !f.leading.tier.restores.leases.delays(t.Context(), create("/a", "", tiers.Ephemeral)) {
					t.Fatal("the restore is not waiting for the lease")
				}
				lost := interrupt(f, f.follower, s.cancel)
				time.Sleep(discardedWithin)
				f.expectServing(lost)
				other := f.others(lost)[0]
				openSession(t, other.tier, 2)
				other.do(t, 2, create("/next-lock", "", tiers.Ephemeral))
				other.do(t, 2, tiers.Op{Kind: tiers.OpCloseSession})
				f.heal()
				s.cancel()
				<-s.result
				f.expectRestored(name == "host lost") // the leader does not notice that loss
				f.expectRepeatable(f.follower)
			})
		})
	}
}

func TestRestoreOfSilentSenderIsDiscarded(t *testing.T) {
	t.Parallel()
	for steps := 1; steps <= stagedPieces; steps++ {
		t.Run(fmt.Sprintf("after %d steps", steps), func(t *testing.T) {
			runRestoreFixture(t, func(_ *testing.T, f *restoreFixture) {
				for i, piece := range f.pieces[:steps] {
					f.sendWithoutKeepalives(&tree.Stage{ID: [16]byte{1}, Step: uint64(i), Data: piece})
				}
				time.Sleep(discardedWithin)
				f.expectServing(nil)
				f.expectRestored(false)
				f.expectRepeatable(f.follower)
			})
		})
	}
}

func TestRestoreOfSenderWithoutKeepalivesSurvivesLeaseWait(t *testing.T) {
	t.Parallel()
	runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
		s := tree.Stage{ID: [16]byte{1}}
		for _, piece := range f.pieces {
			s.Data = piece
			f.sendWithoutKeepalives(&s)
			s.Step++
			time.Sleep(19 * time.Second)
		}
		f.leading.hostSession(t, 1, 2*discardedWithin)
		f.leading.do(t, 1, create("/lock", "", tiers.Ephemeral))
		s.Data, s.Last = nil, true
		f.sendWithoutKeepalives(&s)
		f.expectRestored(true)
	})
}

func TestSlowRestoreIsNotDiscarded(t *testing.T) {
	runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
		for _, sender := range []*member{f.follower, f.leading} {
			s := f.stallAfter(sender, 1)
			time.Sleep(2 * discardedWithin)
			s.resume()
			if err := <-s.result; err != nil {
				t.Errorf("slow Restore at %s = %v, want success", sender.name, err)
			}
		}
	})
}

// cancelingReader calls cancel when its second pass has read the given number of bytes.
type cancelingReader struct {
	*bytes.Reader
	at     int
	again  bool
	cancel func()
}

func (r *cancelingReader) Seek(offset int64, whence int) (int64, error) {
	r.again = true
	return r.Reader.Seek(offset, whence)
}

func (r *cancelingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if read, _ := r.Reader.Seek(0, io.SeekCurrent); r.again && int(read) >= r.at {
		r.cancel()
	}
	return n, err
}

func TestCanceledRestoreIsDiscardedImmediately(t *testing.T) {
	runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
		for _, sender := range []*member{f.follower, f.leading} {
			at := bytes.Index(f.raw, f.pieces[0])
			for step, piece := range f.pieces {
				at += len(piece)
				ctx, cancel := context.WithCancel(t.Context())
				_, err := sender.tier.restoreSeekable(ctx,
					&cancelingReader{Reader: bytes.NewReader(f.raw), at: at, cancel: cancel})
				if !errors.Is(err, ErrNotRestored) || !errors.Is(err, context.Canceled) {
					t.Errorf("Restore canceled before step %d = %v, want ErrNotRestored", step, err)
				}
				f.expectServing(nil)
				f.expectRestored(false)
			}
		}
	})
}

// The operator has repeated the restore at another member, and the first sender then gives up.
func TestAbortedRestoreDoesNotDiscardItsReplacement(t *testing.T) {
	runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
		first, second := f.stallAfter(f.follower, 1), f.stallAfter(f.leading, 1)
		first.resume()
		if err := <-first.result; !errors.Is(err, ErrNotRestored) {
			t.Errorf("replaced Restore = %v, want ErrNotRestored", err)
		}
		f.sendWithoutKeepalives(&tree.Stage{ID: [16]byte{1}, Drop: true})
		second.resume()
		if err := <-second.result; err != nil {
			t.Errorf("repeated Restore = %v, want success", err)
		}
	})
}

// The restore is too slow to count as load by its rate.
func TestLeaderStaysDuringRestore(t *testing.T) {
	t.Parallel()
	runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
		s := f.stallAfter(f.follower, 1)
		for _, m := range f.others(f.leading) {
			f.net.SetLinkDelay(f.leading.ip, m.ip, 50*time.Millisecond, 50*time.Millisecond)
		}
		time.Sleep(relocationTime + nearerPeriod)
		s.resume()
		if err := <-s.result; err != nil {
			t.Errorf("Restore with a distant leader = %v, want success", err)
		}
	})
}

// In both cases a sender keeps running, but will never complete the staged restore.
func TestOnlyHealthySenderOfStagedRestoreKeepsItAlive(t *testing.T) {
	for name, abandon := range map[string]func(*restoreFixture){
		"its disk has stalled": func(f *restoreFixture) {
			d := f.follower.tier.disk
			go d.Do(disk.OfStable, false, func(*disk.Flight) error {
				<-f.t.Context().Done()
				return nil
			})
			until(f.t, "the disk counts as stalled", time.Minute, func() bool { return d.Trouble() != nil })
		},
		"a silent sender has replaced it": func(f *restoreFixture) {
			f.sendWithoutKeepalives(&tree.Stage{ID: [16]byte{1}, Data: f.pieces[0]})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
				s := f.stallAfter(f.follower, 1)
				abandon(f)
				time.Sleep(discardedWithin)
				if f.leading.tier.tree.Staging() {
					t.Errorf("Staging() after %v = true, want false", discardedWithin)
				}
				s.cancel()
				s.resume()
				<-s.result
			})
		})
	}
}

func TestRestoreCountsSessionThatClosesDuringLeaseWait(t *testing.T) {
	runRestoreFixture(t, func(t *testing.T, f *restoreFixture) {
		f.leading.hostSession(t, 1, 10*time.Second)
		f.leading.do(t, 1, create("/lock", "", tiers.Ephemeral))
		var holder sync.WaitGroup
		defer holder.Wait()
		holder.Go(func() {
			time.Sleep(time.Second)
			f.leading.do(t, 1, tiers.Op{Kind: tiers.OpCloseSession})
		})
		got, err := f.leading.tier.restoreSeekable(t.Context(), bytes.NewReader(f.raw))
		if err != nil || got.Ended != 1 {
			t.Errorf("Restore = %d ended sessions, %v; want 1", got.Ended, err)
		}
	})
}
