package eventual

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
)

// frames returns the journal frames that hold the records and vectors.
func frames(rs []*crdt.Record, known *message) (fs [][]byte, err error) {
	err = encodeFrames(rs, known, func(f []byte) error {
		fs = append(fs, f)
		return nil
	})
	return fs, err
}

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
				j, err := openJournal(atomicfile.FS{}, dir, records, unlimitedDisk(), nil, testLogger())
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

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A journal can be several times as large as the data, and thus exceed the memory limit.
func TestJournalScanDoesNotLoadWholeFile(t *testing.T) {
	const size = 32 << 20
	rs, value := instances(32), make([]byte, size/32)
	for _, r := range rs {
		r.Data = value
	}
	j := &journal{path: filepath.Join(t.TempDir(), journalFile), log: testLogger()}
	if err := j.rewrite(rs, nil, false); err != nil {
		t.Fatal(err)
	}
	defer j.file.Close()
	before, peak := liveHeap(), int64(0)
	n, err := j.scan(func(b []byte) (int, error) {
		peak = max(peak, liveHeap()-before)
		return verifyFrame(b)
	})
	if err != nil || n < size || peak > size/4 {
		t.Errorf("scan() = %d, %v with %d bytes in memory, want at least %d with at most %d",
			n, err, peak, size, size/4)
	}
}

// Encoding all records before the first write would double the member's memory use. The test
// interrupts a compaction at its last record, and expects the earlier frames in the temporary file.
func TestJournalCompactionWritesOneFrameAtATime(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)          // the panic leaves the temporary file open
	rs, value := instances(4), make([]byte, maxBatchBytes) // one frame per record
	for _, r := range rs {
		r.Data = value
	}
	j := &journal{path: filepath.Join(t.TempDir(), journalFile), log: testLogger()}
	func() {
		defer func() { _ = recover() }()
		err := j.rewrite(append(rs, nil), nil, false)
		t.Fatalf("rewrite() = %v, want a panic at the nil record", err)
	}()
	temps, err := filepath.Glob(j.path + ".*")
	if err != nil || len(temps) != 1 {
		t.Fatalf("temporary files = %q, %v, want one", temps, err)
	}
	j.path = temps[0]
	want := int64(len(rs)-1) * maxBatchBytes // the last frame was still being assembled
	if n, err := j.scan(verifyFrame); err != nil || n < want {
		t.Errorf("scan() of the temporary file = %d, %v, want at least %d bytes", n, err, want)
	}
}
