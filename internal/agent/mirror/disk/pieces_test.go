package disk

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/tiers"
)

// largeValue describes a chunked value stored below tiers.PiecesPath.
type largeValue struct {
	store, list byte
	pieces      []byte // one byte identifies each chunk
}

func id(b byte) string { return fmt.Sprintf("%x", bytes.Repeat([]byte{b}, 16)) }

func (v *largeValue) path(name string) string {
	return tiers.PiecesPath + "/" + id(v.store) + "/" + name
}
func (v *largeValue) listPath() string { return v.path(manifest.ListPrefix + id(v.list)) }

func dataOf(piece byte) []byte { return bytes.Repeat([]byte{piece}, 1000) }

// storeIn stores the manifest and all chunks, as the first read of the value does.
func (v *largeValue) storeIn(p *Pieces) {
	var list []manifest.Piece
	for _, b := range v.pieces {
		list = append(list, manifest.Piece{Name: manifest.ID(bytes.Repeat([]byte{b}, 16)),
			Size: 1000})
	}
	p.Keep(v.listPath(), manifest.EncodeList(list))
	for _, b := range v.pieces {
		p.Keep(v.path(id(b)), dataOf(b))
	}
}

// checkChunks verifies that p has exactly the wanted chunks of v.
func (v *largeValue) checkChunks(t *testing.T, p *Pieces, want ...byte) {
	t.Helper()
	for b := range byte(10) {
		data, ok := p.Get(v.path(id(b)))
		if wanted := bytes.IndexByte(want, b) >= 0; ok != wanted || ok &&
			!bytes.Equal(data, dataOf(b)) {
			t.Errorf("chunk %d of value %d: present = %v with %d bytes, want present = %v",
				b, v.store, ok, len(data), wanted)
		}
	}
}

func TestChunkStorePersistsAndEvictsValues(t *testing.T) {
	dir := t.TempDir()
	d, _ := openDisk(t, dir, "web", "a:1")
	if _, err := d.Meet(&testCluster); err != nil {
		t.Fatal(err)
	}
	p := d.Pieces()
	a, b := &largeValue{1, 1, []byte{1, 2, 3}}, &largeValue{2, 1, []byte{4, 5}}
	var free, total uint64 = 9, 100
	space := func(string) (uint64, uint64, error) { return free, total, nil }
	p.space = space
	a.storeIn(p)
	a.checkChunks(t, p) // the disk is nearly full
	free, total = 5<<30, 1<<40
	a.storeIn(p)
	b.storeIn(p)
	p.Keep(a.path(id(9)), dataOf(9)) // not in the manifest
	a.checkChunks(t, p, 1, 2, 3)
	b.checkChunks(t, p, 4, 5)
	for _, path := range []string{"/config/a", tiers.PiecesPath + "/../x", a.path("turn"),
		a.path("..")} {
		p.Keep(path, []byte("x"))
		if _, ok := p.Get(path); ok {
			t.Errorf("Get(%s) found data, want the invalid path ignored", path)
		}
	}

	// A new version drops the chunks that it does not use. The others survive a restart.
	a.list, a.pieces = 2, []byte{2, 3, 6}
	a.storeIn(p)
	reopen := func() *Pieces {
		t.Helper()
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		d, _ = openDisk(t, dir, "web", "a:1")
		p := d.Pieces()
		p.space = space
		return p
	}
	p = reopen()
	a.checkChunks(t, p, 2, 3, 6)
	if _, ok := p.Get(a.listPath()); !ok {
		t.Error("the manifest is missing after the restart")
	}

	// A corrupt chunk is a cache miss, and is stored again.
	file := filepath.Join(dir, Folder, piecesDir, id(1), id(2))
	if err := os.Truncate(file, 500); err != nil {
		t.Fatal(err)
	}
	a.checkChunks(t, p, 3, 6)
	a.storeIn(p)
	p = reopen()
	a.checkChunks(t, p, 2, 3, 6)

	// The least recently read value is evicted.
	p.maxBytes = p.size + 500
	(&largeValue{3, 1, []byte{7}}).storeIn(p)
	b.checkChunks(t, p)
	a.checkChunks(t, p, 2, 3, 6)
	p.Drop(a.listPath())
	a.checkChunks(t, p)
	if lists := p.Lists(); len(lists) != 1 {
		t.Errorf("Lists() = %q, want one manifest", lists)
	}
	other := testCluster
	other.Name = "another cluster"
	if _, err := d.Meet(&testCluster); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Meet(&other); err != nil || len(p.Lists()) != 0 || p.size != 0 {
		t.Errorf("after a cluster change: manifests %q, %d bytes, %v; want an empty store",
			p.Lists(), p.size, err)
	}
}
