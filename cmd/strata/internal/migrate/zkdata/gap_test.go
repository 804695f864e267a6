package zkdata

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

func txnOf(zxid tiers.Zxid, kind jute.Opcode, body []byte) []byte {
	b := appendInt64(appendInt64(make([]byte, 12), zxid), int64(0))
	return append(jute.AppendInt(b, int32(kind)), body...)
}

func createTxn(zxid tiers.Zxid, path string, creates int32) []byte {
	b := appendACL(jute.AppendBuffer(jute.AppendString(nil, path), nil), tiers.OpenACL)
	return txnOf(zxid, jute.OpCreate, jute.AppendInt(append(b, 0), creates))
}

func TestLoadRejectsLogsMissingBetweenEpochs(t *testing.T) {
	const e1, e2 = firstOfEnsemble, 2<<32 | 1
	a := createTxn(e1, "/a", 1)
	set := func(version int32) []byte {
		return txnOf(e2, jute.OpSetData, jute.AppendInt(jute.AppendBuffer(jute.AppendString(nil, "/a"), nil), version))
	}
	remove := txnOf(e2, jute.OpDelete, jute.AppendString(nil, "/b"))
	digest := appendInt64(jute.AppendInt(createTxn(e2, "/a", 1), digestVersion), int64(1))
	for _, c := range []struct {
		name     string
		snapshot bool // whether there is an empty snapshot.0
		epoch    string
		logs     [][]byte // one transaction each
		want     string   // dirsAt the error; empty if the files are accepted
	}{
		{"standalone", false, "", [][]byte{createTxn(1, "/a", 1)}, ""},
		{"first epoch", false, "1", [][]byte{a}, ""},
		{"first epoch outside an ensemble", false, "", [][]byte{a}, "dataLogDir"},
		{"log directory", false, "", [][]byte{createTxn(e2, "/a", 1)}, "dataLogDir"},
		{"log directory with digests", false, "", [][]byte{digest}, "dataLogDir"},
		{"removed snapshots", false, "2", [][]byte{createTxn(e2, "/a", 1)}, "removed"},
		{"idle first epoch", true, "2", [][]byte{createTxn(e2, "/a", 1)}, ""},
		{"stale snapshot", true, "", [][]byte{createTxn(e2, "/a", 1)}, "currentEpoch"},
		{"lost first epoch", true, "2", [][]byte{createTxn(e2, "/a/b", 1)}, "no parent"},
		{"wrong digest", true, "2", [][]byte{digest}, "digest"},
		{"two epochs", true, "2", [][]byte{a, set(1)}, ""},
		{"lost update", true, "2", [][]byte{a, set(2)}, "earlier updates"},
		{"lost sibling", true, "2", [][]byte{a, createTxn(e2, "/c", 3)}, "earlier siblings"},
		{"lost create", true, "2", [][]byte{a, remove}, "does not exist"},
		{"lost delete", true, "2", [][]byte{a, createTxn(e2, "/a", 2)}, "already exists"},
	} {
		dir := t.TempDir()
		write := func(name string, b []byte) { must(0, os.WriteFile(filepath.Join(dir, name), b, 0o600)) }
		if c.snapshot {
			write("snapshot.0", snapshotOf(initialTree()))
		}
		if c.epoch != "" {
			write("currentEpoch", []byte(c.epoch))
		}
		for _, txn := range c.logs {
			header := []byte(logMagic + strings.Repeat("\x00", 8))
			write(fmt.Sprintf("log.%x", int64(zxidOf(txn))), appendRecord(header, txn))
		}
		_, err := Load(dirsAt(dir))
		refused := errors.Is(err, ErrIncomplete) && strings.Contains(err.Error(), c.want)
		if c.want == "" && err != nil || c.want != "" && !refused {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

func TestLogsWrittenByZooKeeperReplayWithoutConflicts(t *testing.T) {
	for _, dir := range []string{withoutSnapshot, gzipTorn, snappyFuzzy} {
		tree, latest := initialTree(), tiers.Zxid(0)
		if snapshots := must(list(dir, "snapshot.")); len(snapshots) > 0 {
			var err error
			tree, latest, err = readSnapshotFile(snapshots[0])
			must(0, err)
		}
		for _, f := range must(list(dir, "log.")) {
			log := strings.NewReader(string(must(os.ReadFile(f.path))))
			must(0, eachTxn(log, func(txn []byte) error {
				if zxidOf(txn) <= tree.Zxid {
					return nil
				}
				tree.exact = zxidOf(txn) > latest
				return tree.apply(txn)
			}))
		}
		if !tree.exact || tree.conflict != "" {
			t.Errorf("%s: exact=%v: %s", dir, tree.exact, tree.conflict)
		}
	}
}
