package tree

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/tiers"
)

var (
	curatorRequest = createWithPath("/l/"+curatorID+"lock-", tiers.EphemeralSequential)
	kazooRequest   = createWithPath("/l/"+hexID+"__lock__", tiers.EphemeralSequential)
)

const holderSession, curatorSession tiers.SessionID = 1, 2

// treeWithKazooHolder returns a tree in which holderSession holds the lock /l with one of kazoo's
// names, and the path of that znode.
func treeWithKazooHolder(t *testing.T, level Level) (d *driver, holder string) {
	d = newDriver(t)
	d.Raise(level)
	d.must(curatorSession, openSessionOp, createWithPath("/l", tiers.Persistent))
	return d, d.must(holderSession, openSessionOp, kazooRequest).Results[1].Path
}

func (d *driver) expectCuratorRefused(when string) {
	d.t.Helper()
	if _, err := d.do(curatorSession, curatorRequest); !errors.Is(err, locknames.ErrMisordered) {
		d.t.Errorf("%s: Curator's request = %v, want ErrMisordered", when, err)
	}
}

func TestCuratorIsRefusedFromLevel8(t *testing.T) {
	d, _ := treeWithKazooHolder(t, Level7)
	d.must(curatorSession, curatorRequest)
	d.Raise(Level8)
	d.expectCuratorRefused("behind a holder from level 7")
	d.Tree = restored(t, d.Tree)
	d.expectCuratorRefused("after a snapshot")
}

func TestRefusalOfCuratorHasOutcomeAndUsesNoSequenceNumber(t *testing.T) {
	d, _ := treeWithKazooHolder(t, Level8)
	r, _ := d.do(curatorSession, curatorRequest)
	if err := restored(t, d.Tree).Outcome(r.Write).Err; !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("error in the outcome = %v, want ErrBadArguments", err)
	}
	next := d.must(holderSession, kazooRequest).Results[0].Path
	if want := kazooRequest.Path + "0000000001"; next != want {
		t.Errorf("next contender = %s, want %s", next, want)
	}
}

func TestCuratorIsAdmittedAfterLastMisorderedContenderLeaves(t *testing.T) {
	for name, leave := range map[string]func(d *driver, holder string){
		"delete": func(d *driver, holder string) { d.must(holderSession, deleteAny(holder)) },
		"close":  func(d *driver, _ string) { d.must(holderSession, closeSessionOp) },
		"expiry": func(d *driver, _ string) {
			s, _ := d.Session(holderSession)
			d.Expire(5000, []Expiry{{Session: holderSession, Since: s.Since}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, holder := treeWithKazooHolder(t, Level8)
			waiter := d.must(holderSession, kazooRequest).Results[0].Path
			d.must(holderSession, deleteAny(waiter))
			d.expectCuratorRefused("after the waiter has left")
			leave(d, holder)
			d.must(curatorSession, curatorRequest)
		})
	}
}

func TestRefusalOfCuratorSeesEarlierOpsOfMulti(t *testing.T) {
	d, holder := treeWithKazooHolder(t, Level8)
	_, err := d.do(curatorSession, deleteAny(holder), curatorRequest, deleteAny("/missing"))
	if !errors.Is(err, tiers.ErrNoNode) {
		t.Errorf("multi that deletes the holder = %v, want ErrNoNode from its last op", err)
	}
	d.expectCuratorRefused("after the holder's deletion was rolled back")

	d.must(holderSession, deleteAny(holder))
	_, err = d.do(curatorSession, kazooRequest, curatorRequest)
	if !errors.Is(err, locknames.ErrMisordered) {
		t.Errorf("multi that creates a holder = %v, want ErrMisordered", err)
	}
	d.must(curatorSession, curatorRequest)
}

// A move must not lose a znode, so it stores contenders in any order.
func TestGraftedContendersAreCountedButNotRefused(t *testing.T) {
	d, holder := treeWithKazooHolder(t, Level8)
	d.must(holderSession, deleteAny(holder))
	second := curatorRequest.Path + "0000000001"
	owned := tiers.Stat{EphemeralOwner: holderSession}
	d.Graft(1, &Graft{Znodes: []Znode{
		{Path: holder, ACL: tiers.OpenACL, Stat: owned}, {Path: second, ACL: tiers.OpenACL, Stat: owned},
	}})
	if !d.has(second) {
		t.Errorf("%s is missing after the graft", second)
	}
	d.expectCuratorRefused("after the graft")
}

func TestCensusEqualsRecountAndSnapshotsDecideAlike(t *testing.T) {
	refusals := 0
	for seed := range uint64(10) {
		w := lockWorkload{Rand: rand.New(rand.NewPCG(seed, 8))}
		fromLog := newLockTree(t, Level8)
		for round := range lockRounds {
			fromSnapshot := &driver{Tree: restored(t, fromLog.Tree), t: t, n: fromLog.n}
			checkCensus(t, fromSnapshot.Tree)
			for range txnsPerLockRound {
				session, ops := w.txn(fromLog.Tree)
				_, want := fromLog.do(session, ops...)
				_, got := fromSnapshot.do(session, ops...)
				if fmt.Sprint(got) != fmt.Sprint(want) {
					t.Fatalf("seed %d: result after a snapshot = %v, want %v", seed, got, want)
				}
				if errors.Is(want, locknames.ErrMisordered) {
					refusals++
				}
				checkCensus(t, fromLog.Tree)
			}
			if got, want := fromSnapshot.checksum(), fromLog.checksum(); got != want {
				t.Fatalf("seed %d: checksum after a snapshot = %v, want %v", seed, got, want)
			}
			w.endRound(fromLog, round)
			checkCensus(t, fromLog.Tree)
		}
	}
	if refusals == 0 {
		t.Error("the workload caused no refusal")
	}
}

func checkCensus(t *testing.T, tr *Tree) {
	t.Helper()
	for path, kids := range tr.lists {
		var want locknames.Census
		for name := range kids.all() {
			want.Add(name)
		}
		if kids.census != want {
			t.Fatalf("census of %s = %v, want %v", path, kids.census, want)
		}
	}
}
