package eventual

import (
	"math"
	"path/filepath"
	"testing"
)

func TestRepairedJournalIsRewritten(t *testing.T) {
	dir := t.TempDir()
	r := record(counterPath, 1)
	r.Version = math.MinInt32
	load(t, writeJournal(t, dir, r, record("/later", 2)))
	j := &journal{path: filepath.Join(dir, journalFile), log: testLogger()}
	if _, err := j.scan(func(b []byte) (int, error) {
		p, n, err := readFrame(b)
		if err == nil && p.repaired {
			t.Error("the journal still has a negative version, which release 0.6.0 cannot read")
		}
		return n, err
	}); err != nil {
		t.Fatal(err)
	}
}
