package tree

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// newLockHolder returns a tree in which session 7 owns /lock.
func newLockHolder(t *testing.T, level Level) *driver {
	d := newDriver(t)
	d.Raise(level)
	d.must(7, openSessionOp, createWithPath("/lock", tiers.Ephemeral))
	return d
}

func TestTerminatingSessionKeepsZnodesUntilItExpires(t *testing.T) {
	d := newLockHolder(t, Level5)
	want, _ := d.Session(7)
	want.Terminating = true
	d.Terminate(1, 7)
	zxid := d.Zxid()
	d.Terminate(1, 7)
	reopen := tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Hour}
	for _, op := range []tiers.Op{
		reopen, {Kind: tiers.OpCloseSession}, createWithPath("/other", tiers.Ephemeral),
		{Kind: tiers.OpDelete, Path: "/lock", Version: tiers.AnyVersion},
	} {
		if _, err := d.do(7, op); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("%v in a terminating session = %v, want ErrSessionExpired", op.Kind, err)
		}
	}
	_, err := d.Apply(1, Origin{2, 1}, 1, &tiers.Txn{Session: 7, Ops: []tiers.Op{reopen}})
	if !errors.Is(err, tiers.ErrSessionExpired) {
		t.Errorf("move of a terminating session = %v, want ErrSessionExpired", err)
	}
	if got, _ := d.Session(7); got != want || d.Zxid() != zxid {
		t.Errorf("session = %+v at zxid %v, want %+v at %v", got, d.Zxid(), want, zxid)
	}
	d.Expire(1, []Expiry{{7, want.Since}})
	if s := d.Stats(); s.Sessions != 0 || s.Ephemerals != 0 {
		t.Errorf("Stats after the expiry = %+v, want no sessions or ephemeral znodes", s)
	}
}

func TestTerminateEndsSessionWithoutLeaseImmediately(t *testing.T) {
	d := newLockHolder(t, Level5)
	d.must(8, openSessionOp)
	var calls []tiers.SessionID
	d.OnSessionTerminate(func(id tiers.SessionID) { calls = append(calls, -id) })
	d.OnSessionEnd(func(id tiers.SessionID) { calls = append(calls, id) })
	for _, id := range []tiers.SessionID{8, 9, 9} { // 9 is not registered
		d.Terminate(1, id)
		if _, err := d.do(id, openSessionOp); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("registration of session %v = %v, want ErrSessionExpired", id, err)
		}
	}
	if want := []tiers.SessionID{-8, 8, -9, 9}; !slices.Equal(calls, want) {
		t.Errorf("callbacks = %d, want %d", calls, want)
	}
}

func TestTerminateDoesNothingBelowLevel5(t *testing.T) {
	d := newLockHolder(t, Level4)
	before := snapshotOf(t, d.Tree)
	d.Terminate(5000, 7)
	d.Terminate(5000, 8)
	if !bytes.Equal(snapshotOf(t, d.Tree), before) {
		t.Error("Terminate changed the state at level 4")
	}
}

func TestTerminationSurvivesEncodingAndSnapshots(t *testing.T) {
	if e, err := DecodeEntry(AppendEntry(nil, &Entry{Terminate: -7})); err != nil || e.Terminate != -7 {
		t.Errorf("DecodeEntry = %+v, %v; want the termination of session -7", e, err)
	}
	d, lagging := newLockHolder(t, Level5), newLockHolder(t, Level5)
	d.Terminate(1, 7)
	if d.checksum().Sessions == lagging.checksum().Sessions {
		t.Error("the checksum does not cover the mark of a terminating session")
	}
	var reported []tiers.SessionID
	lagging.OnSessionTerminate(func(id tiers.SessionID) { reported = append(reported, id) })
	for range 2 {
		if err := lagging.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := lagging.Session(7); !got.Terminating || got.Ephemerals != 1 {
		t.Errorf("restored session = %+v, want a terminating one with its znode", got)
	}
	if got, want := lagging.checksum(), d.checksum(); got != want {
		t.Errorf("restored checksum = %+v, want %+v", got, want)
	}
	if !slices.Equal(reported, []tiers.SessionID{7}) {
		t.Errorf("Restore reported the terminations %v, want session 7 once", reported)
	}
}
