package eventual

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// shuffledJournal returns a directory whose journal has n records in random order, as a compaction
// leaves them.
func shuffledJournal(t testing.TB, n int) (dir string) {
	rs := instances(n)
	rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { rs[i], rs[j] = rs[j], rs[i] })
	fs, err := frames(rs, &message{})
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, journalFile), slices.Concat(fs...), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestJournalCheckDoesNotAllocatePerRecord(t *testing.T) {
	const records = 5000
	dir := shuffledJournal(t, records)
	allocs := testing.AllocsPerRun(1, func() {
		if err := Check(dir, testLogger()); err != nil {
			t.Fatal(err)
		}
	})
	if allocs >= records {
		t.Errorf("Check() made %v allocations, want fewer than one for each of %d records", allocs, records)
	}
}

func BenchmarkRestart(b *testing.B) {
	for _, n := range []int{15_000, 150_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			dir := shuffledJournal(b, n)
			for b.Loop() {
				if err := Check(dir, testLogger()); err != nil {
					b.Fatal(err)
				}
				records := crdt.New()
				j, err := openJournal(dir, records, unlimitedDisk(), nil, testLogger())
				if err != nil {
					b.Fatal(err)
				}
				newView(records, []string{"/services"}, func() tiers.Zxid { return 0 })
				if err := j.close(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
