package zkdata

import (
	"bytes"
	"hash/maphash"
	"io"
	"os"
	"slices"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// znodeOverhead is the size of a znode in a snapshot, without its path and data.
const znodeOverhead = 76

// EstimateSize returns the approximate size that the result of Load would have as an uncompressed
// snapshot, without keeping the data in memory. It adds the znodes that the logs write to the
// newest complete snapshot, so a znode in both counts twice. It skips what it cannot read, which
// Load reports.
func EstimateSize(d Dirs) uint64 {
	var size uint64
	var after tiers.Zxid
	snapshots, _ := list(d.Snapshots, "snapshot.")
	for _, f := range slices.Backward(snapshots) {
		if n, complete := uncompressedSize(f); complete {
			size, after = n, f.zxid
			break
		}
	}
	g := growth{seed: maphash.MakeSeed(), sizes: make(map[uint64]uint64)}
	logs, _ := logsFrom(d, after+1, 0)
	for _, f := range logs {
		g.addLog(f, after)
	}
	return size + g.peak
}

func uncompressedSize(f file) (size uint64, complete bool) {
	in, err := os.Open(f.path)
	if err != nil {
		return 0, false
	}
	defer in.Close()
	r, err := decompress(in)
	if err != nil {
		return 0, false
	}
	end := new(lastBytes)
	n, _ := io.Copy(end, r) // a snappy stream always ends with an error, so check the content
	return uint64(n), bytes.Equal(end.b, []byte(terminator))
}

// growth measures the znodes that transactions write. It counts only the latest value of each, so
// that a long log of updates to a few znodes does not suggest a large tree.
type growth struct {
	seed        maphash.Seed
	sizes       map[uint64]uint64 // by the hash of the path
	total, peak uint64
}

func (g *growth) addLog(f file, after tiers.Zxid) {
	in, err := os.Open(f.path)
	if err != nil {
		return
	}
	defer in.Close()
	_ = eachTxn(in, func(txn []byte) error { // a live log can end with a partial record
		if zxidOf(txn) > after {
			d := &decoder{r: bytes.NewReader(txn[txnHeaderSize-4:])} // the type ends the header
			g.addTxn(d.kind(), d)
		}
		return nil
	})
}

func (g *growth) addTxn(kind jute.Opcode, d *decoder) {
	switch kind {
	case jute.OpMulti:
		d.list(func() { g.addOp(d.kind(), &decoder{r: bytes.NewReader(d.buffer())}) })
	case jute.OpCloseSession: // from 3.6, it lists the ephemeral znodes
		d.list(func() { g.set(d.string(), 0) })
	default:
		g.addOp(kind, d)
	}
}

func (g *growth) addOp(kind jute.Opcode, d *decoder) {
	switch kind {
	case jute.OpCreate, jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL, jute.OpSetData:
		path := d.string()
		g.set(path, uint64(znodeOverhead+len(path)+len(d.buffer())))
	case jute.OpDelete, jute.OpDeleteContainer:
		g.set(d.string(), 0)
	}
}

// set records the size of a znode, which is 0 after its deletion.
func (g *growth) set(path string, size uint64) {
	key := maphash.String(g.seed, path)
	g.total = g.total - g.sizes[key] + size
	g.peak = max(g.peak, g.total)
	if size == 0 {
		delete(g.sizes, key)
	} else {
		g.sizes[key] = size
	}
}
