package lock_test

import (
	"context"
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

func rlock(m *lock.RWMutex) func(context.Context) (*lock.Held, error) { return m.RLock }
func wlock(m *lock.RWMutex) func(context.Context) (*lock.Held, error) { return m.Lock }

// startAcquire calls acquire in the background.
func startAcquire(ctx context.Context, acquire func(context.Context) (*lock.Held, error)) *pendingAcquire {
	w := &pendingAcquire{done: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.held, w.err = acquire(ctx)
	}()
	return w
}

func (w *pendingAcquire) mustHold(t *testing.T) *lock.Held {
	t.Helper()
	if !w.returned() || w.err != nil {
		t.Fatalf("Acquire is blocked or failed: %v", w.err)
	}
	return w.held
}

// The queue is r r W r r W r, where r is a reader and W is a writer.
func TestRWMutexGrantsInQueueOrder(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		count := new(readCounter)
		m := c.member(func(inner tiers.Tier) tiers.Tier { count.Tier = inner; return count })
		defer m.Leave()
		rw := lock.NewRW(m, path)
		var ws []*pendingAcquire
		for i, kind := range "rrWrrWr" {
			acquire := rlock(rw)
			if kind == 'W' {
				acquire = wlock(rw)
			}
			ws = append(ws, startAcquire(t.Context(), acquire))
			c.expectContenders(i + 1)
		}
		granted := func(want ...bool) {
			t.Helper()
			for i, w := range ws {
				if w.returned() != want[i] {
					t.Errorf("contender %d: granted = %v, want %v", i, !want[i], want[i])
				}
			}
		}
		const y, n = true, false
		granted(y, y, n, n, n, n, n)
		for _, x := range []struct {
			release, reads int
			granted        []bool
		}{
			{0, 0, []bool{y, y, n, n, n, n, n}}, // the writer waits for the second reader
			{1, 0, []bool{y, y, y, n, n, n, n}},
			{2, 1, []bool{y, y, y, y, y, n, n}}, // only the next two readers wake up
			// The writer reads the queue again, and waits for the remaining reader.
			{4, 2, []bool{y, y, y, y, y, n, n}},
			{3, 0, []bool{y, y, y, y, y, y, n}},
			{5, 0, []bool{y, y, y, y, y, y, y}},
			{6, 0, []bool{y, y, y, y, y, y, y}},
		} {
			count.reads.Store(0)
			release(t, ws[x.release].mustHold(t))
			granted(x.granted...)
			if got := count.reads.Load(); got != int64(x.reads) {
				t.Errorf("the release of %d made %d reads, want %d", x.release, got, x.reads)
			}
		}
		c.expectContenders(0)
		for i := range ws[1:] {
			if ws[i].held.Token() >= ws[i+1].held.Token() {
				t.Errorf("token %d after %d, want a higher token",
					ws[i+1].held.Token(), ws[i].held.Token())
			}
		}
	})
}

func TestCanceledWriterUnblocksLaterReader(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		rw := lock.NewRW(m, path)
		first := startAcquire(t.Context(), rw.RLock)
		c.expectContenders(1)
		ctx, cancel := context.WithCancel(t.Context())
		canceled := startAcquire(ctx, rw.Lock)
		c.expectContenders(2)
		behind := startAcquire(t.Context(), rw.RLock)
		c.expectContenders(3)
		if behind.returned() {
			t.Error("a reader has overtaken a writer")
		}
		cancel()
		<-canceled.done
		release(t, behind.mustHold(t))
		release(t, first.mustHold(t))
		c.expectContenders(0)
	})
}

func TestRWMutexTryLockFailsOnConflict(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		rw := lock.NewRW(m, path)
		refused := func(_ *lock.Held, err error) {
			t.Helper()
			if !errors.Is(err, lock.ErrHeld) {
				t.Errorf("conflicting attempt = %v, want ErrHeld", err)
			}
		}
		held := func(h *lock.Held, err error) *lock.Held {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			return h
		}
		r := held(rw.TryRLock(t.Context()))
		r2 := held(rw.TryRLock(t.Context()))
		refused(rw.TryLock(t.Context()))
		release(t, r)
		release(t, r2)
		w := held(rw.TryLock(t.Context()))
		refused(rw.TryRLock(t.Context()))
		refused(rw.TryLock(t.Context()))
		c.expectContenders(1)
		release(t, w)
	})
}

func TestMutexWaitsForEarlierReadersAndWriters(t *testing.T) {
	for name, c := range map[string]struct {
		options []lock.Option
		acquire func(*lock.RWMutex) func(context.Context) (*lock.Held, error)
	}{
		"readers":          {nil, rlock},
		"Curator's reader": {[]lock.Option{lock.CuratorNames()}, rlock},
		"Curator's writer": {[]lock.Option{lock.CuratorNames()}, wlock},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, cl *cluster) {
				m := cl.member(nil)
				defer m.Leave()
				first, err := c.acquire(lock.NewRW(m, path, c.options...))(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if _, err := lock.New(m, path).TryAcquire(t.Context()); !errors.Is(err, lock.ErrHeld) {
					t.Fatalf("Mutex.TryAcquire = %v, want ErrHeld", err)
				}
				lease := lock.NewLease(m, path, time.Minute)
				if _, err := lease.TryAcquire(t.Context(), nil); !errors.Is(err, lock.ErrHeld) {
					t.Fatalf("Lease.TryAcquire = %v, want ErrHeld", err)
				}

				waiter := startAcquire(t.Context(), lock.New(m, path).Acquire)
				cl.expectContenders(2)
				if waiter.returned() {
					t.Fatalf("Acquire returned %v while an earlier contender holds the lock", waiter.err)
				}
				if terms, err := lease.Holder(t.Context()); !errors.Is(err, lock.ErrFree) {
					t.Errorf("Holder = %+v, %v for a waiting contender, want ErrFree", terms, err)
				}
				release(t, first)
				release(t, waiter.mustHold(t))
			})
		})
	}
}

func TestRWMutexNamesMatchKazooAndCurator(t *testing.T) {
	for name, x := range map[string]struct {
		opts        []lock.Option
		read, write string
	}{
		"kazoo": {nil, `/[0-9a-f]{32}__rlock__\d{10}$`, `/[0-9a-f]{32}__lock__\d{10}$`},
		"Curator": {[]lock.Option{lock.CuratorNames()}, `/_c_[0-9a-f-]{36}-__READ__\d{10}$`,
			`/_c_[0-9a-f-]{36}-__WRIT__\d{10}$`},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member(nil)
				defer m.Leave()
				rw := lock.NewRW(m, path, x.opts...)
				r := startAcquire(t.Context(), rw.RLock).mustHold(t)
				if !regexp.MustCompile(x.read).MatchString(r.Path()) {
					t.Errorf("reader = %s, want a match for %s", r.Path(), x.read)
				}
				release(t, r)
				w := startAcquire(t.Context(), rw.Lock).mustHold(t)
				if !regexp.MustCompile(x.write).MatchString(w.Path()) {
					t.Errorf("writer = %s, want a match for %s", w.Path(), x.write)
				}
				release(t, w)
			})
		})
	}
}
