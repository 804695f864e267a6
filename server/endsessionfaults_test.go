package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// background runs f concurrently, and returns a function that waits for its success.
func (c *endingCluster) background(what string, f func() error) (wait func()) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return func() {
		c.t.Helper()
		if err := <-done; err != nil {
			c.t.Fatalf("%s: %v", what, err)
		}
	}
}

func (c *endingCluster) createEphemeral(s *session.Session, path string) {
	c.t.Helper()
	_, err := tiers.Do(c.t.Context(), s.Tier(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: path, Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
	}})
	if err != nil {
		c.t.Fatalf("create %s: %v", path, err)
	}
}

func (c *endingCluster) setDisk(member int, faults simdisk.Faults) {
	c.Network(member).(*clustertest.Machine).Disk().Set(faults)
}

func (c *endingCluster) backUp() *bytes.Buffer {
	c.t.Helper()
	backup := new(bytes.Buffer)
	if _, err := c.Node(c.leader).Backup(c.t.Context(), backup, false); err != nil {
		c.t.Fatal(err)
	}
	return backup
}

// The holder is partitioned, so neither the request nor the restore can notify it.
func TestSessionEndedAroundRestoreKeepsItsLease(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"before the backup", "before the restore", "during the restore"} {
		withEndingCluster(t, name, func(t *testing.T, c *endingCluster) {
			holder, reader := c.open(endingRelayedAgent), c.open(c.follower)
			held := c.acquire(holder, "/locks/a")
			c.Isolate(endingRelayedAgent)
			endAt := func(moment string) {
				if moment != name {
					return
				}
				if end := c.end(c.other, holder.ID()); end.Ended {
					t.Errorf("EndSession of the holder = %+v, want it to keep its lease", end)
				}
				if end := c.end(c.other, reader.ID()); !end.Ended {
					t.Errorf("EndSession of the reader = %+v, want an ended session", end)
				}
			}
			endAt("before the backup")
			backup := c.backUp()
			endAt("before the restore")
			restored := c.background("restore", func() error {
				_, err := c.Node(c.follower).Restore(t.Context(), backup)
				return err
			})
			time.Sleep(time.Second)
			endAt("during the restore")
			if _, err := c.Node(c.other).EndSession(t.Context(), holder.ID(), true); err != nil {
				t.Errorf("EndSession that waits = %v", err)
			}
			if held.Context().Err() == nil {
				t.Error("the session has ended before its holder has stopped")
			}
			restored()
			for _, s := range []*session.Session{holder, reader} {
				_, err := c.Node(c.other).EndSession(t.Context(), s.ID(), false)
				if !errors.Is(err, tiers.ErrSessionExpired) {
					t.Errorf("EndSession after the restore = %v, want ErrSessionExpired", err)
				}
			}
			c.acquire(c.Node(c.other), "/locks/a")
		})
	}
}

// A move takes some hundred milliseconds here. One session is ended in each of its phases.
func TestSessionEndedDuringRouteMoveLosesOnlyItsZnodes(t *testing.T) {
	t.Parallel()
	for _, to := range []string{coord.TierStrong, coord.TierEventual} {
		withEndingCluster(t, "to "+to, func(t *testing.T, c *endingCluster) {
			c.put(t, c.leader, movedDirectory, "")
			time.Sleep(2 * time.Second) // until gossip has spread it
			if to == coord.TierEventual {
				c.changeRoutes(t, moveOfDirectory(coord.TierStrong))
			}
			pathOf := func(i int) string { return fmt.Sprint(movedDirectory, "/instance", i) }
			owners := make([]*session.Session, 16)
			for i := range owners {
				owners[i] = c.open(i % (endingRelayedAgent + 1))
				c.createEphemeral(owners[i], pathOf(i))
			}
			time.Sleep(time.Second)
			c.SetLatency(5*time.Millisecond, 5*time.Millisecond)
			moved := c.background("move", func() error {
				_, err := c.Node(c.follower).ChangeRoutes(t.Context(), moveOfDirectory(to))
				return err
			})
			for _, s := range owners[1:] {
				if end := c.end(c.other, s.ID()); end.EphemeralCount != 1 {
					t.Errorf("EndSession = %+v, want one znode", end)
				}
			}
			moved()
			time.Sleep(endedTimeout + 2*time.Second)
			for i, s := range owners {
				if alive := s.Context().Err() == nil; alive != (i == 0) {
					t.Errorf("session %d is alive = %v, want only the first", i, alive)
				}
				for member := range 3 {
					if exists := c.exists(member, pathOf(i)); exists != (i == 0) {
						t.Errorf("%s exists at member %d = %v, want only the first", pathOf(i), member, exists)
					}
				}
			}
		})
	}
}

// The holder's member may apply the request late, and keeps sending its heartbeats until then.
func TestSessionEndedWithSlowDiskKeepsItsLease(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]func(*endingCluster) int{
		"leader": func(c *endingCluster) int { return c.leader },
		"host":   func(c *endingCluster) int { return c.follower },
		"caller": func(c *endingCluster) int { return c.other },
	} {
		for kind, faults := range map[string]simdisk.Faults{
			"slow": {Slow: 1500 * time.Millisecond}, "stalled": {Stall: true},
		} {
			if longtest.Level1() && name != "host" {
				continue
			}
			withEndingCluster(t, kind+" "+name, func(t *testing.T, c *endingCluster) {
				s, waiter := c.open(c.follower), c.Node(c.other)
				held := c.acquire(s, "/locks/a")
				if slow(c) == c.other {
					waiter = c.Node(c.leader)
				}
				c.setDisk(slow(c), faults)
				defer c.setDisk(slow(c), simdisk.Faults{})
				_, err := c.Node(c.other).EndSession(t.Context(), s.ID(), false)
				if err != nil && !retry.Transient(err) {
					t.Fatalf("EndSession = %v, want success or a transient error", err)
				}
				polltest.Until(t, "the lock is free", 10*time.Millisecond, 30*time.Second, func() bool {
					_, err := waiter.Tier().Read(t.Context(), tiers.Query{Path: held.Path()})
					return errors.Is(err, tiers.ErrNoNode)
				})
				if held.Context().Err() == nil {
					t.Error("the lock was freed before its holder had stopped")
				}
			})
		}
	}
}

func TestEndSessionAtLeaderWithStalledDiskHonorsContext(t *testing.T) {
	withEndingCluster(t, "", func(t *testing.T, c *endingCluster) {
		s := c.open(c.follower)
		c.acquire(s, "/locks/a")
		for member := range 3 {
			c.setDisk(member, simdisk.Faults{Stall: true})
			defer c.setDisk(member, simdisk.Faults{})
		}
		const limit = 200 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		begun := time.Now()
		_, err := c.Node(c.leader).EndSession(ctx, s.ID(), false)
		if took := time.Since(begun); !errors.Is(err, context.DeadlineExceeded) || took > limit {
			t.Errorf("EndSession = %v after %v, want the context's error after %v", err, took, limit)
		}
	})
}

// The new member applies the request while it waits for the previous one to hand the session over.
func TestLocalSessionEndedWhileItMovesIsNotResumed(t *testing.T) {
	withEndingCluster(t, "", func(t *testing.T, c *endingCluster) {
		first := c.connect(t, c.follower, zkclient.Session{})
		const delay = 200 * time.Millisecond
		c.net.SetLinkDelay(c.Host(c.follower), c.Host(c.other), delay, delay)
		refused := c.background("resume", func() error {
			resumed := first.Session()
			resumed.Timeout = outageTimeout
			conn, err := zkclient.Dial(t.Context(), c.net.Host("10.0.1.1").Dial,
				c.Host(c.other)+simulatedClientPort, resumed)
			if err == nil {
				conn.Close()
			}
			if !errors.Is(err, zkclient.ErrExpired) {
				return fmt.Errorf("handshake = %v, want an expiry", err)
			}
			return nil
		})
		time.Sleep(delay / 4)
		if end := c.end(c.leader, tiers.SessionID(first.Session().ID)); !end.Ended {
			t.Errorf("EndSession = %+v, want an ended session", end)
		}
		refused()
	})
}
