package disk

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/tiers"
)

// largeValue is one as it stands below tiers.PiecesPath.
type largeValue struct {
	store, list byte
	pieces      []byte // a name each
}

func id(b byte) string { return fmt.Sprintf("%x", bytes.Repeat([]byte{b}, 16)) }

func (v *largeValue) path(name string) string {
	return tiers.PiecesPath + "/" + id(v.store) + "/" + name
}
func (v *largeValue) listPath() string { return v.path(manifest.ListPrefix + id(v.list)) }

func dataOf(piece byte) []byte { return bytes.Repeat([]byte{piece}, 1000) }

// keep reads the value, as somebody who has nothing of it.
func (v *largeValue) keep(p *Pieces) {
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

// has checks which pieces there are.
func (v *largeValue) has(t *testing.T, p *Pieces, want ...byte) {
	t.Helper()
	for b := range byte(10) {
		data, ok := p.Get(v.path(id(b)))
		if wanted := bytes.IndexByte(want, b) >= 0; ok != wanted || ok &&
			!bytes.Equal(data, dataOf(b)) {
			t.Errorf("piece %d of %d: %v, %d bytes", b, v.store, ok, len(data))
		}
	}
}

func TestPieces(t *testing.T) {
	dir := t.TempDir()
	d, _ := start(t, dir, "web", "a:1")
	if _, err := d.Meet(&here); err != nil {
		t.Fatal(err)
	}
	p := d.Pieces()
	a, b := &largeValue{1, 1, []byte{1, 2, 3}}, &largeValue{2, 1, []byte{4, 5}}
	var free, total uint64 = 9, 100
	space := func(string) (uint64, uint64, error) { return free, total, nil }
	p.space = space
	a.keep(p)
	a.has(t, p) // the disk is nearly full
	free, total = 5<<30, 1<<40
	a.keep(p)
	b.keep(p)
	p.Keep(a.path(id(9)), dataOf(9)) // it is of another version
	a.has(t, p, 1, 2, 3)
	b.has(t, p, 4, 5)
	for _, path := range []string{"/config/a", tiers.PiecesPath + "/../x", a.path("turn"),
		a.path("..")} {
		p.Keep(path, []byte("x"))
		if _, ok := p.Get(path); ok {
			t.Errorf("%s is kept", path)
		}
	}

	// What a new version does not need goes, and the next start has the rest.
	a.list, a.pieces = 2, []byte{2, 3, 6}
	a.keep(p)
	again := func() *Pieces {
		t.Helper()
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		d, _ = start(t, dir, "web", "a:1")
		p := d.Pieces()
		p.space = space
		return p
	}
	p = again()
	a.has(t, p, 2, 3, 6)
	if _, ok := p.Get(a.listPath()); !ok {
		t.Error("the list is gone")
	}

	// What is damaged does not count, and is taken again.
	file := filepath.Join(dir, Folder, piecesDir, id(1), id(2))
	if err := os.Truncate(file, 500); err != nil {
		t.Fatal(err)
	}
	a.has(t, p, 3, 6)
	a.keep(p)
	p = again()
	a.has(t, p, 2, 3, 6)

	// The value goes that was not read for the longest time.
	p.maxBytes = p.size + 500
	(&largeValue{3, 1, []byte{7}}).keep(p)
	b.has(t, p)
	a.has(t, p, 2, 3, 6)
	p.Drop(a.listPath())
	a.has(t, p)
	if lists := p.Lists(); len(lists) != 1 {
		t.Errorf("there are still %q", lists)
	}
	other := here
	other.Name = "another cluster"
	if _, err := d.Meet(&here); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Meet(&other); err != nil || len(p.Lists()) != 0 || p.size != 0 {
		t.Errorf("of another cluster: %q, %d bytes, %v", p.Lists(), p.size, err)
	}
}
