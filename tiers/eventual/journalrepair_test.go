package eventual

import (
	"math"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/tiers/eventual/crdt"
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

func TestDecoderReportsEachRepairedVersion(t *testing.T) {
	for _, c := range []struct{ version, aversion int32 }{{0, 0}, {-1, 0}, {0, -1}} {
		r := record(counterPath, 1)
		r.Whole, r.Version, r.Aversion = true, c.version, c.aversion
		b, err := encode(&message{records: []*crdt.Record{r, record("/later", 2)}})
		if err != nil {
			t.Fatal(err)
		}
		if p, err := decode(b); err != nil || p.repaired != (c.version < 0 || c.aversion < 0) {
			t.Errorf("decode with %+v = %+v, %v; want repaired only if one is negative", c, p, err)
		}
	}
}
