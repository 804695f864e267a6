package tree

import (
	"bytes"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// catchUp loads a snapshot of the other tree.
func (d *driver) catchUp(other *driver) {
	d.t.Helper()
	if err := d.Restore(bytes.NewReader(snapshotOf(d.t, other.Tree))); err != nil {
		d.t.Fatal(err)
	}
}

// A member that starts from a snapshot has seen no step of any session.
func TestRestoreReportsEveryMissedChangeOfSession(t *testing.T) {
	const id = tiers.SessionID(7)
	type step func(*driver)
	open := func(d *driver) { d.must(id, openSessionOp, createWithPath("/lock", tiers.Ephemeral)) }
	reopen := func(d *driver) { d.must(id, openSessionOp) }
	move := func(d *driver) {
		txn := &tiers.Txn{Session: id, Ops: []tiers.Op{openSessionOp}}
		if _, err := d.Apply(1, Origin{Member: 2, Incarnation: 1}, 1, txn); err != nil {
			t.Fatal(err)
		}
	}
	write := func(d *driver) { d.must(id, createWithPath("/other", tiers.Ephemeral)) }
	terminate := func(d *driver) { d.Terminate(1, id) }
	closeSession := func(d *driver) { d.must(id, tiers.Op{Kind: tiers.OpCloseSession}) }
	expire := func(d *driver) {
		s, _ := d.Session(id)
		d.Expire(1, []Expiry{{id, s.Since}})
	}
	const moved, terminated, ended = "moved", "terminated", "ended"
	for name, test := range map[string]struct {
		seen, missed []step
		want         []string
	}{
		"opened":                 {nil, []step{open}, []string{moved}},
		"opened and terminated":  {nil, []step{open, terminate}, []string{moved, terminated}},
		"unchanged":              {[]step{open}, nil, nil},
		"wrote":                  {[]step{open}, []step{write}, nil},
		"reopened":               {[]step{open}, []step{reopen}, []string{moved}},
		"moved":                  {[]step{open}, []step{move}, []string{moved}},
		"terminated":             {[]step{open}, []step{terminate}, []string{terminated}},
		"moved and terminated":   {[]step{open}, []step{move, terminate}, []string{moved, terminated}},
		"closed":                 {[]step{open}, []step{closeSession}, []string{ended}},
		"expired":                {[]step{open}, []step{expire}, []string{ended}},
		"terminated and expired": {[]step{open}, []step{terminate, expire}, []string{ended}},
		"still terminating":      {[]step{open, terminate}, nil, nil},
		"no longer terminating":  {[]step{open, terminate}, []step{expire}, []string{ended}},
		"still ended":            {[]step{open, expire}, nil, nil},
	} {
		d, behind := newDriver(t), newDriver(t)
		d.Raise(NewestLevel)
		for _, step := range test.seen {
			step(d)
		}
		behind.catchUp(d)
		for _, step := range test.missed {
			step(d)
		}
		var got []string
		report := func(change string, session tiers.SessionID) {
			got = append(got, change)
			if session != id || behind.Zxid() != d.Zxid() {
				t.Errorf("%s: session %v was reported at zxid %v, want session %v at zxid %v",
					name, session, behind.Zxid(), id, d.Zxid())
			}
		}
		behind.OnSessionTerminate(func(id tiers.SessionID) { report(terminated, id) })
		behind.OnSessionEnd(func(id tiers.SessionID) { report(ended, id) })
		behind.OnSessionMove(func(s SessionInfo) {
			report(moved, s.ID)
			if want, _ := d.Session(id); s.Host != want.Host || s.Since != want.Since {
				t.Errorf("%s: reported session = %+v, want %+v", name, s, want)
			}
		})
		behind.catchUp(d)
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: Restore reported %q, want %q", name, got, test.want)
		}
	}
}

func TestRestoreReportsEachOfSeveralSessions(t *testing.T) {
	const sessions = 40
	d, behind := newDriver(t), newDriver(t)
	d.Raise(NewestLevel)
	for id := tiers.SessionID(1); id <= sessions; id++ {
		d.must(id, openSessionOp, createWithPath("/lock-", tiers.EphemeralSequential))
	}
	behind.catchUp(d)
	var terminated, ended, wantTerminated, wantEnded []tiers.SessionID
	behind.OnSessionTerminate(func(id tiers.SessionID) { terminated = append(terminated, id) })
	behind.OnSessionEnd(func(id tiers.SessionID) { ended = append(ended, id) })
	for id := tiers.SessionID(1); id < sessions; id += 2 {
		d.Terminate(1, id)
		d.must(id+1, tiers.Op{Kind: tiers.OpCloseSession})
		wantTerminated, wantEnded = append(wantTerminated, id), append(wantEnded, id+1)
	}
	behind.catchUp(d)
	slices.Sort(terminated)
	if !slices.Equal(terminated, wantTerminated) {
		t.Errorf("terminated sessions = %d, want %d", terminated, wantTerminated)
	}
	if !slices.Equal(ended, wantEnded) {
		t.Errorf("ended sessions = %d, want %d", ended, wantEnded)
	}
}

func TestRestoreReportsZnodesOfExpiredSessionAsLosses(t *testing.T) {
	d, behind := newLockHolder(t, NewestLevel), newDriver(t)
	behind.catchUp(d)
	s, _ := d.Session(7)
	d.Expire(1, []Expiry{{7, s.Since}})
	behind.catchUp(d)
	v, err := behind.Read(tiers.Query{Path: "/", Want: tiers.WantLosses})
	if err != nil || len(v.Losses) != 1 || v.Losses[0].Name != "lock" {
		t.Errorf("losses below / = %+v, %v; want only lock", v.Losses, err)
	}
}
