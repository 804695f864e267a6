//go:build foreign

package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

const (
	diskMiB    = 160 // per member; far more than the test writes
	reserveMiB = 24  // --disk-reserve
	payload    = 8 << 10
	fullNodes  = 16
	writePause = 4 * time.Millisecond
)

// TestClusterRecoversFromFullDisks fills the disks of some or all members under load, and then
// frees them. The cluster must recover without a restart. A nearly full disk has half of its
// reserve left, and a full disk has no free space.
func TestClusterRecoversFromFullDisks(t *testing.T) {
	follower := func(c *cluster) []*member { return c.without(c.leader())[:1] }
	leader := func(c *cluster) []*member { return []*member{c.leader()} }
	all := func(c *cluster) []*member { return c.members }
	two := func(c *cluster) []*member { return append(leader(c), follower(c)...) }
	for _, x := range []struct {
		name   string
		size   int // number of members
		choose func(*cluster) []*member
		left   int // MiB left free
	}{
		{"leader nearly full", 3, leader, reserveMiB / 2},
		{"all nearly full", 3, all, reserveMiB / 2},
		{"follower", 3, follower, 0},
		{"leader", 3, leader, 0},
		{"all members", 3, all, 0},
		{"leader and a follower of five", 5, two, 0},
	} {
		t.Run(x.name, func(t *testing.T) { fullDisk(t, x.size, x.choose, x.left) })
	}
}

func fullDisk(t *testing.T, size int, choose func(*cluster) []*member, left int) {
	disks := newDisks(t, size, diskMiB)
	for _, d := range disks {
		d.left = left << 20
	}
	c := newCluster(t, len(disks), func(i int) string { return disks[i].dir }, "--disk-reserve",
		fmt.Sprint(reserveMiB<<20))
	l := &load{c: c, rec: history.New()}
	ctx, stop := context.WithCancel(t.Context())
	if err := withTimeout(t, l.createWriterNodes); err != nil {
		t.Fatal(err)
	}
	var (
		writers []*writer
		work    sync.WaitGroup
	)
	for _, m := range c.members {
		w := &writer{l: l, m: m}
		writers = append(writers, w)
		work.Go(func() { w.run(ctx) })
	}
	defer work.Wait()
	defer stop()
	awaitWrites := func(description string, w *writer, n int64) {
		t.Helper()
		want := w.done.Load() + n
		until(t, description+" at "+w.m.Name, func() error {
			if have := w.done.Load(); have < want {
				return fmt.Errorf("%d more writes are needed; last error: %v", want-have,
					w.lastErr.Load())
			}
			return nil
		})
	}
	for _, w := range writers {
		awaitWrites("initial writes", w, 20)
	}
	full := choose(c)
	isFull := make(map[*member]bool)
	begin := time.Now()
	for _, m := range full {
		isFull[m] = true
		if err := disks[m.i].fill(); err != nil {
			t.Fatal(err)
		}
		l.rec.Note("the disk of %s is full", m.Name)
	}
	minority := 2*len(full) < len(c.members)
	healthy := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return isFull[m] })
	if minority && left == 0 {
		// The log may not need a new page for a while, and deleted segments can free space
		// meanwhile, so keep filling.
		for _, m := range full {
			until(t, m.Name+" reports a full disk", func() error {
				if err := disks[m.i].fill(); err != nil {
					return err
				}
				s, err := m.Status()
				if err == nil && !strings.Contains(s.Disk, "no space") {
					err = fmt.Errorf("disk status = %q after %d writes, want no space", s.Disk,
						l.answered.Load())
				}
				return err
			})
		}
	}
	if minority {
		now := c.leader(healthy...)
		t.Logf("%s is the leader %v after %d of %d disks were filled", now.Name,
			time.Since(begin).Round(time.Millisecond), len(full), size)
		if left > 0 {
			until(t, "another member leads", func() error {
				if c.leader() == full[0] {
					return errors.New(full[0].Name + " is still the leader")
				}
				return nil
			})
		}
	}
	for _, w := range writers {
		switch failed := w.failed.Load(); {
		case minority && (left > 0 || !isFull[w.m]):
			awaitWrites("writes while the disk of a minority is full", w, 50)
		case !minority:
			until(t, w.m.Name+" rejects a write", func() error {
				if w.failed.Load() == failed {
					return errors.New("no write has failed")
				}
				return nil
			})
		}
	}
	if left > 0 {
		c.awaitReads(t, size)
	} else if !minority {
		// The disk that was filled first can lack space for the writes that the others still accepted.
		c.awaitReads(t, size/2+1)
	}
	for _, w := range writers {
		t.Logf("%s (full: %t): %d writes acknowledged, %d failed, %d of them with a connection loss; max latency %v; last error: %v",
			w.m.Name, isFull[w.m], w.done.Load(), w.failed.Load(), w.cut.Load(),
			time.Duration(w.longest.Load()).Round(time.Millisecond), w.lastErr.Load())
	}
	freed := time.Now()
	for _, m := range full {
		if err := disks[m.i].drop(); err != nil {
			t.Fatal(err)
		}
		l.rec.Note("the disk of %s has free space", m.Name)
	}
	for _, w := range writers {
		awaitWrites("writes after freeing space", w, 20)
	}
	t.Logf("writes succeeded at all members %v after freeing space",
		time.Since(freed).Round(time.Millisecond))
	stop()
	work.Wait()
	for _, m := range full {
		until(t, m.Name+" has caught up", func() error {
			s, err := m.Status()
			if err != nil {
				return err
			}
			for _, o := range c.members {
				so, err := o.Status()
				if err != nil {
					return err
				}
				if s.Disk != "" || s.Applied < so.CommitIndex {
					return fmt.Errorf("disk status = %q, applied index = %d; want no problem and at least %d",
						s.Disk, s.Applied, so.CommitIndex)
				}
			}
			return nil
		})
	}
	l.round = full[0].i // makes check read the tree from this member
	if err := withTimeout(t, l.check); err != nil {
		t.Fatal(err)
	}
}

// awaitReads waits until at least n members serve reads.
func (c *cluster) awaitReads(t *testing.T, n int) {
	t.Helper()
	until(t, fmt.Sprintf("%d members serve reads", n), func() error {
		var failures []error
		for _, m := range c.members {
			if err := withTimeout(t, m.checkReads); err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", m.Name, err))
			}
		}
		if len(c.members)-len(failures) >= n {
			return nil
		}
		return errors.Join(failures...)
	})
}

// createWriterNodes creates the znodes that the writers use.
func (l *load) createWriterNodes(ctx context.Context) error {
	conn, err := l.c.members[0].connect(ctx, zkclient.Session{Timeout: sessionTimeout})
	if err != nil {
		return err
	}
	defer conn.Close()
	tier := l.rec.Client("setup", l.c.members[0].Name, &connTier{conn: conn})
	for i := range fullNodes {
		if _, err := tier.Submit(ctx,
			tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate,
				Path: fmt.Sprint("/full", i)}}}).Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkReads checks that the member serves a strong read and a readonly read.
func (m *member) checkReads(ctx context.Context) error {
	conn, err := m.connect(ctx, zkclient.Session{Timeout: sessionTimeout})
	if err != nil {
		return err
	}
	defer conn.Close()
	if r := conn.Do(ctx, jute.NodeOp{Op: jute.OpGetData, Path: "/full0"}); !r.OK() {
		return fmt.Errorf("strong read = %v, want success", &r)
	}
	if r := conn.Do(ctx, jute.NodeOp{Op: jute.OpExists, Path: "/config"}); r.Code != jute.CodeNoNode {
		return fmt.Errorf("readonly read = %v, want NoNode", &r)
	}
	return nil
}

// writer sequentially writes large values at one member.
type writer struct {
	l *load
	m *member

	done, failed, cut atomic.Int64 // cut counts the failed writes that also lost the connection
	longest           atomic.Int64 // maximum latency in nanoseconds
	lastErr           atomic.Value // string: the last error
}

func (w *writer) run(ctx context.Context) {
	var (
		conn    *zkclient.Conn
		tier    *history.Client
		session = zkclient.Session{Timeout: sessionTimeout}
	)
	defer func() {
		if conn != nil {
			conn.Close()
		}
	}()
	for n := 0; ctx.Err() == nil; n++ {
		if conn == nil {
			dialCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
			next, err := w.m.connect(dialCtx, session)
			cancel()
			if errors.Is(err, zkclient.ErrExpired) {
				session = zkclient.Session{Timeout: sessionTimeout}
			}
			if err != nil {
				pause(ctx, 100*time.Millisecond)
				continue
			}
			conn, session = next, next.Session()
			tier = w.l.rec.Client("writer of "+w.m.Name, w.m.Name, &connTier{conn: conn})
		}
		data := fmt.Appendf(nil, "%s.%d", w.m.Name, n)
		data = append(data, bytes.Repeat([]byte{' '}, payload-len(data))...)
		begin := time.Now()
		p := tier.Submit(ctx, tiers.Txn{Session: tiers.SessionID(session.ID), Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: fmt.Sprint("/full", n%fullNodes), Data: data,
				Version: tiers.AnyVersion}}})
		timer := time.AfterFunc(3*callTimeout, func() { conn.Close() })
		<-p.Done()
		timer.Stop()
		w.longest.Store(max(w.longest.Load(), int64(time.Since(begin))))
		w.l.answered.Add(1)
		if _, err, _ := p.Result(); err == nil {
			w.done.Add(1)
			pause(ctx, writePause)
			continue
		} else {
			w.failed.Add(1)
			w.lastErr.Store(err.Error())
			pause(ctx, 10*writePause)
		}
		if conn.Lost() != nil {
			w.cut.Add(1)
			conn.Close()
			session.Seen = max(session.Seen, conn.Session().Seen)
			conn = nil
		}
	}
}
