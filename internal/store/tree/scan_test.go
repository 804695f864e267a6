package tree

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/tiers"
)

func TestScanVisitsEveryZnodeInAllFormats(t *testing.T) {
	old, err := os.ReadFile(format1)
	if err != nil {
		t.Fatal(err)
	}
	tr := variedTree(t)
	format2 := snapshotOf(t, tr)
	tr.Raise(NewestLevel)
	for i, snapshot := range [][]byte{old, format2, snapshotOf(t, tr)} {
		count := 0
		summary, err := Scan(bytes.NewReader(snapshot), func(z *backupscan.Znode) error {
			count++
			want := tr.znode(z.Path)
			if !bytes.Equal(z.Data, want.data) || !slices.Equal(z.ACL, want.acl.Entries) ||
				z.Counter != want.creates || z.Stat.EphemeralOwner != want.owner || z.TTL != want.ttl {
				t.Errorf("format %d: znode = %+v, want %+v", i+1, z, want)
			}
			return nil
		})
		if err != nil || summary.Zxid != tr.Zxid() || count != tr.Stats().Znodes {
			t.Errorf("format %d: Scan = %+v, %v, with %d znodes", i+1, summary, err, count)
		}
		_, err = Scan(bytes.NewReader(snapshot[:len(snapshot)-1]),
			func(*backupscan.Znode) error { return nil })
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("format %d: Scan of a truncated snapshot = %v, want ErrCorrupt", i+1, err)
		}
	}
}

func TestScanAllocatesForNeitherValuesNorSessions(t *testing.T) {
	d := newLockHolder(t, NewestLevel)
	d.Terminate(1, 7)
	for i := range tiers.SessionID(10_000) {
		d.must(100+i, openSessionOp)
		if i%2 == 0 {
			d.must(100+i, tiers.Op{Kind: tiers.OpCloseSession})
		}
	}
	for i := range 200 {
		d.must(0, tiers.Op{
			Kind: tiers.OpCreate, Path: fmt.Sprint("/", i), Data: make([]byte, 20_000), ACL: tiers.OpenACL,
		})
	}
	snapshot := snapshotOf(t, d.Tree)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := Scan(bytes.NewReader(snapshot), func(*backupscan.Znode) error { return nil })
	runtime.ReadMemStats(&after)
	if err != nil {
		t.Fatal(err)
	}
	if got, limit := after.TotalAlloc-before.TotalAlloc, uint64(1<<20); got > limit {
		t.Errorf("Scan of %d bytes allocated %d, want at most %d", len(snapshot), got, limit)
	}
}
