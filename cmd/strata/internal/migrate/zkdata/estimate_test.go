package zkdata

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

func TestEstimateSizeCountsLogsAndUncompressedSnapshot(t *testing.T) {
	const size = 100_000
	snapshot := append(make([]byte, size), terminator...)
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	w.Write(snapshot)
	w.Close()
	logOf := func(paths ...string) []byte {
		log := []byte(logMagic + strings.Repeat("\x00", 8))
		for i, path := range paths {
			body := jute.AppendInt(jute.AppendBuffer(jute.AppendString(nil, path), make([]byte, size)), 1)
			log = appendRecord(log, txnOf(tiers.Zxid(i+1), jute.OpSetData, body))
		}
		return append(log, make([]byte, 5*size)...) // ZooKeeper preallocates its logs
	}
	for name, c := range map[string]struct {
		files  map[string][]byte
		values uint64
	}{
		"compressed":         {map[string][]byte{"snapshot.0.gz": compressed.Bytes()}, 1},
		"unfinished":         {map[string][]byte{"snapshot.0": snapshot, "snapshot.5": {1}}, 1},
		"only a log":         {map[string][]byte{"log.1": logOf("/a", "/b", "/c")}, 3},
		"repeated updates":   {map[string][]byte{"log.1": logOf("/a", "/a", "/a")}, 1},
		"log after snapshot": {map[string][]byte{"snapshot.2": snapshot, "log.1": logOf("/a", "/b", "/c")}, 2},
	} {
		dir := t.TempDir()
		for file, content := range c.files {
			if err := os.WriteFile(filepath.Join(dir, file), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := EstimateSize(dirsAt(dir)); got/size != c.values {
			t.Errorf("%s: EstimateSize = %d, want about %d", name, got, c.values*size)
		}
	}
}
