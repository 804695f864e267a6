package tree

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// release010Hash is the hash that this test computes with release 0.1.0 (commit 6992969), whose
// members apply the same entries in a cluster at FirstLevel. After changing txnGenerator, run the
// test at that commit and update the hash.
const release010Hash = "ca1cc83c7325e8b16c53aede3dd20a6031ca07c82bfd0ddf80997bba15526eb0"

// At FirstLevel, every result and every state must be identical to those of release 0.1.0.
func TestFirstLevelMatchesRelease010(t *testing.T) {
	sum := sha256.New()
	for seed := range uint64(100) {
		w := txnGenerator{rand.New(rand.NewPCG(seed, 77))}
		tr := New()
		tr.SetKey([]byte("key"))
		tr.Register("a", [16]byte{1})
		tr.Register("b", [16]byte{2})
		tr.EnforceQuota(seed%2 == 0)
		if seed%3 == 0 {
			_, _ = tr.Apply(900, Origin{1, 1}, 1, w.quotaTxn())
		}
		var raw []byte
		for round := range int64(12) {
			at := 1000 + 100*round
			for range 60 {
				from := Origin{uint32(1 + w.IntN(2)), 1}
				_, n := tr.Last(from.Member)
				r, err := tr.Apply(at, from, n+1, w.txn(12))
				fmt.Fprint(sum, r.Zxid, codeOf(err))
				for _, x := range r.Results {
					fmt.Fprint(sum, x.Path, x.Stat, codeOf(x.Err))
				}
			}
			var silent []Expiry
			for id := range tiers.SessionID(13) {
				if s, status := tr.Session(id); status == SessionLive && w.IntN(3) == 0 {
					silent = append(silent, Expiry{Session: id, Since: s.Since})
				}
			}
			tr.Expire(at, silent)
			due := tr.dueBy(tr.expiredAt(at + 50))
			slices.SortFunc(due, func(a, b Reaping) int { return strings.Compare(a.Path, b.Path) })
			tr.Reap(at+50, 0, due)
			switch round {
			case 4:
				raw = snapshotOf(t, tr)
			case 8:
				restoreByStages(t, tr, 2000, raw)
			}
			_, _ = sum.Write(snapshotOf(t, tr))
		}
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != release010Hash {
		t.Errorf("hash of all results and states = %s, want %s", got, release010Hash)
	}
}
