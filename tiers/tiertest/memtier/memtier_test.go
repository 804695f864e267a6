package memtier_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func create(path string, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(path), Mode: mode,
		ACL: tiers.OpenACL}
}

func exists(t *testing.T, tier tiers.Tier, path string) bool {
	t.Helper()
	_, err := tier.Read(t.Context(), tiers.Query{Path: path})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		t.Fatal(err)
	}
	return err == nil
}

// newSessionTable returns a tier and a session table that allows timeouts from 1s to 1m.
func newSessionTable(t *testing.T) (*memtier.Tier, *memtier.Sessions) {
	tree := memtier.New(memtier.Options{})
	s := memtier.NewSessions(tree, time.Second, time.Minute)
	t.Cleanup(func() {
		s.Stop()
		tree.Close()
	})
	return tree, s
}

func TestSessionIsLocalUntilItsFirstEphemeral(t *testing.T) {
	tree, s := newSessionTable(t)
	l, err := s.Open(t.Context(), time.Hour, func(error) { t.Error("the session was lost") })
	if err != nil {
		t.Fatal(err)
	}
	if l.Timeout != time.Minute {
		t.Errorf("Timeout = %v, want the maximum of 1m", l.Timeout)
	}
	do := func(op tiers.Op) {
		t.Helper()
		if _, err := tiers.Do(t.Context(), s.Tier(),
			tiers.Txn{Session: l.ID, Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
	}
	do(create("/a", tiers.Persistent))
	if n := tree.Stats().Sessions; n != 0 {
		t.Errorf("sessions in the tree = %d, want 0", n)
	}
	do(create("/a/e", tiers.Ephemeral))
	do(create("/a/f", tiers.Ephemeral))
	if n := tree.Stats().Sessions; n != 1 {
		t.Errorf("sessions in the tree = %d, want 1", n)
	}
	if _, err := s.Close(t.Context(), l).Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	if exists(t, tree, "/a/e") || exists(t, tree, "/a/f") || !exists(t, tree, "/a") {
		t.Error("Close must delete the session's ephemerals and nothing else")
	}
	_, err = tiers.Do(t.Context(), s.Tier(),
		tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/b", tiers.Persistent)}})
	if !errors.Is(err, tiers.ErrSessionExpired) {
		t.Errorf("transaction after Close = %v, want ErrSessionExpired", err)
	}
}

func TestSessionExpiresOneTimeoutAfterLastTouch(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, s := newSessionTable(t)
		lost := make(chan error, 1)
		l, err := s.Open(t.Context(), 4*time.Second, func(err error) { lost <- err })
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tiers.Do(t.Context(), s.Tier(),
			tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/e", tiers.Ephemeral)}}); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			<-time.After(3 * time.Second)
			s.Touch(l.ID)
		}
		last := time.Now()
		if err := <-lost; !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("callback error = %v, want ErrSessionExpired", err)
		}
		if d := time.Since(last); d != 4*time.Second {
			t.Errorf("expired %v after the last touch, want 4s", d)
		}
		if exists(t, tree, "/e") {
			t.Error("the ephemeral outlives its session")
		}
		if _, err := s.Attach(t.Context(), l.ID, l.Password[:], time.Second,
			func(error) {}); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("Attach() after expiry = %v, want ErrSessionExpired", err)
		}
	})
}

func TestAttachDisplacesPreviousHolder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, s := newSessionTable(t)
		lost := make(chan error, 1)
		l, err := s.Open(t.Context(), 4*time.Second, func(err error) { lost <- err })
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tiers.Do(t.Context(), s.Tier(),
			tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/e", tiers.Ephemeral)}}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Attach(t.Context(), l.ID, make([]byte, 16), time.Second,
			func(error) {}); !errors.Is(err, tiers.ErrBadPassword) {
			t.Errorf("Attach() with a wrong password = %v, want ErrBadPassword", err)
		}
		synctest.Wait()
		if len(lost) != 0 {
			t.Error("an Attach with a wrong password displaced the holder")
		}
		reattached, err := s.Attach(t.Context(), l.ID, l.Password[:], 10*time.Second, func(error) {
			t.Error("the new holder lost the session")
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := <-lost; !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("previous holder's callback error = %v, want ErrSessionMoved", err)
		}
		s.Detach(l) // ignored, since l no longer holds the session
		if _, err := s.Close(t.Context(), l).Wait(t.Context()); !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("Close() by the previous holder = %v, want ErrSessionMoved", err)
		}
		<-time.After(9 * time.Second)
		if !exists(t, tree, "/e") {
			t.Error("the session expired before its new timeout")
		}
		if _, err := s.Close(t.Context(), reattached).Wait(t.Context()); err != nil {
			t.Error(err)
		}
		if exists(t, tree, "/e") {
			t.Error("the ephemeral outlives its session")
		}
	})
}

func TestDetachedSessionLivesForItsTimeout(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, s := newSessionTable(t)
		l, err := s.Open(t.Context(), 4*time.Second, func(error) {
			t.Error("a detached holder was notified")
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tiers.Do(t.Context(), s.Tier(),
			tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/e", tiers.Ephemeral)}}); err != nil {
			t.Fatal(err)
		}
		s.Detach(l)
		<-time.After(3 * time.Second)
		if !exists(t, tree, "/e") {
			t.Error("the session expired before its timeout")
		}
		<-time.After(2 * time.Second)
		synctest.Wait()
		if exists(t, tree, "/e") {
			t.Error("the session outlived its timeout")
		}
	})
}

func TestUnsupportedOpsAndMountDeletionAreRejected(t *testing.T) {
	tier := memtier.New(memtier.Options{Contract: tiers.Contract{Tier: "small", Ephemeral: true},
		Mounts: []string{"/services"}})
	defer tier.Close()
	ok := create("/services/a", tiers.Persistent)
	closed := []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: "world", ID: "anyone"}}}
	for name, ops := range map[string][]tiers.Op{
		"several ops": {ok, create("/services/b", tiers.Persistent)},
		"sequential":  {create("/services/a", tiers.PersistentSequential)},
		"container":   {create("/services/a", tiers.Container)},
		"ACL":         {{Kind: tiers.OpCreate, Path: "/services/a", ACL: closed}},
		"setACL": {{Kind: tiers.OpSetACL, Path: "/services", ACL: closed,
			Version: tiers.AnyVersion}},
		"conditional": {{Kind: tiers.OpSetData, Path: "/services", Version: 0}},
		"check":       {{Kind: tiers.OpCheck, Path: "/services", Version: tiers.AnyVersion}},
	} {
		r, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: ops})
		if ce := (*tiers.ContractError)(nil); !errors.As(err, &ce) || ce.Tier != "small" ||
			len(r.Results) != len(ops) {
			t.Errorf("%s: Do() = %v with %d results, want a ContractError and one result per op",
				name, err, len(r.Results))
		}
	}
	_, err := tiers.Do(t.Context(), tier,
		tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: "/services",
			Version: tiers.AnyVersion}}})
	if !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("deleting the mount = %v, want ErrBadArguments", err)
	}
	if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{ok}}); err != nil {
		t.Error(err)
	}
}

func TestHoldDelaysRequestsAndKeepsOrder(t *testing.T) {
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	release := tier.Hold()
	w := tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create("/a", tiers.Persistent)}})
	r := tier.Follow(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantData}, w)
	d := tier.Submit(t.Context(),
		tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: "/a", Version: tiers.AnyVersion}}})
	for _, p := range []*tiers.Pending{w, r, d} {
		if _, _, done := p.Result(); done {
			t.Error("a request completed while the tier was held")
		}
	}
	release()
	for _, p := range []*tiers.Pending{w, r, d} {
		if _, err, done := p.Result(); !done || err != nil {
			t.Errorf("after release: done = %v, error = %v; want true, nil", done, err)
		}
	}
	if rec, _, _ := r.Result(); string(rec.View.Data) != "/a" {
		t.Errorf("read between create and delete = %q, want /a", rec.View.Data)
	}
}

func TestUnavailableOrClosedTierRejectsRequests(t *testing.T) {
	tier := memtier.New(memtier.Options{})
	tier.SetUnavailable(tiers.ErrUnavailable)
	if _, err := tiers.Do(t.Context(), tier,
		tiers.Txn{Ops: []tiers.Op{create("/a", tiers.Persistent)}}); !errors.Is(err,
		tiers.ErrUnavailable) {
		t.Errorf("Do() = %v, want ErrUnavailable", err)
	}
	if _, err := tier.Read(t.Context(), tiers.Query{Path: "/"}); !errors.Is(err, tiers.ErrUnavailable) {
		t.Errorf("Read() = %v, want ErrUnavailable", err)
	}
	tier.SetUnavailable(nil)
	if exists(t, tier, "/a") {
		t.Error("a rejected transaction was applied")
	}
	tier.Close()
	if _, err := tiers.Do(t.Context(), tier, tiers.Txn{}); !errors.Is(err, tiers.ErrClosed) {
		t.Errorf("Do() after Close = %v, want ErrClosed", err)
	}
}
