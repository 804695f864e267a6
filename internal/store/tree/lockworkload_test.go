package tree

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// These IDs begin the names of contenders; see locknames.Census.
const (
	curatorID = "_c_6ba7b810-9dad-41d1-80b4-00c04fd430cf-"
	strataID  = "_c_6ba7b810-9dad-81d1-80b4-00c04fd430cf-"
	hexID     = "6ba7b8109dad41d180b400c04fd430cf"
)

const lockRounds, txnsPerLockRound = 8, 40

// lockWorkload generates the requests of all libraries for the locks /a and /b, with releases,
// failing multis, session expiries and a restore.
type lockWorkload struct {
	*rand.Rand
	session tiers.SessionID // the highest that has expired
	backup  []byte
}

func newLockTree(t *testing.T, level Level) *driver {
	d := newDriver(t)
	d.Raise(level)
	d.must(0, createWithPath("/a", tiers.Persistent), createWithPath("/b", tiers.Persistent))
	return d
}

func (w *lockWorkload) txn(tr *Tree) (tiers.SessionID, []tiers.Op) {
	ops := []tiers.Op{openSessionOp}
	for range 1 + w.IntN(3) {
		ops = append(ops, w.op(tr))
	}
	return w.session + tiers.SessionID(1+w.IntN(2)), ops
}

func (w *lockWorkload) op(tr *Tree) tiers.Op {
	dir := []string{"/a", "/b"}[w.IntN(2)]
	if names := tr.lists[dir].list(); len(names) > 0 && w.IntN(2) == 0 {
		return deleteAny(dir + "/" + names[w.IntN(len(names))])
	}
	prefixes := []string{
		curatorID + "lock-", curatorID + "latch-", curatorID + "__READ__", curatorID + "__WRIT__",
		strataID + "lock-", strataID + "latch-", strataID + "__READ__", strataID + "__WRIT__",
		hexID + "__lock__", hexID + "__rlock__", "_c_" + hexID + "-lock-", "lock-", "block-",
	}
	op := createWithPath(dir+"/"+prefixes[w.IntN(len(prefixes))], tiers.EphemeralSequential)
	switch w.IntN(10) {
	case 0:
		op.Mode = tiers.PersistentSequential
	case 1:
		op.Version = tiers.Implicit
	}
	return op
}

// endRound expires the older session. In two of the rounds, it takes or restores a backup.
func (w *lockWorkload) endRound(d *driver, round int) {
	at := d.At()
	w.session++
	s, _ := d.Session(w.session)
	d.Expire(at, []Expiry{{Session: w.session, Since: s.Since}})
	switch round {
	case 2:
		w.backup = snapshotOf(d.t, d.Tree)
	case 5:
		restoreByStages(d.t, d.Tree, at, w.backup)
		w.session += 2 // the restore has ended the sessions
	}
}

// A stored log must replay with the results that its clients saw. The hash of level 7 is the one
// that this test computes with release 0.11.0 (commit 55c86843). After changing lockWorkload, run
// the test with the release that introduced each level, and update the hashes.
func TestLockRequestsKeepTheirResultsAtEachLevel(t *testing.T) {
	for level, want := range map[Level]string{
		7: "c71804632b86dc7032b28e544ea0ff924087130295694ed920d50b7177b478bd",
		8: "d077e6f7d53e9f3d7d9e6c44c9f487fae8af0ac0cb084794d3c4d58f0342ca57",
	} {
		sum := sha256.New()
		for seed := range uint64(10) {
			w := lockWorkload{Rand: rand.New(rand.NewPCG(seed, 7))}
			d := newLockTree(t, level)
			for round := range lockRounds {
				for range txnsPerLockRound {
					session, ops := w.txn(d.Tree)
					r, err := d.do(session, ops...)
					fmt.Fprint(sum, r.Zxid, codeOf(err))
					for _, x := range r.Results {
						fmt.Fprint(sum, x.Path, x.Stat, codeOf(x.Err))
					}
				}
				w.endRound(d, round)
				_, _ = sum.Write(snapshotOf(t, d.Tree))
			}
		}
		if got := hex.EncodeToString(sum.Sum(nil)); got != want {
			t.Errorf("level %d: hash of all results and states = %s, want %s", level, got, want)
		}
	}
}
