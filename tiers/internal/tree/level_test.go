package tree

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// A cluster at the first level writes what 0.1.0 reads.
func TestFirstLevelWritesFormat2(t *testing.T) {
	tr := New()
	tr.SetSettings([]byte("too early"))
	if raw := snapshotOf(t, tr); raw[len(snapshotMagic)-1] != 2 || tr.Settings() != nil {
		t.Errorf("format %d, settings %q", raw[len(snapshotMagic)-1], tr.Settings())
	}
	if few, full := len(AppendEntry(nil, &Entry{})), headerSize+minFields+1; few != full {
		t.Errorf("an empty entry takes %d bytes, and %d in 0.1.0", few, full)
	}
}

func TestLevelIsKept(t *testing.T) {
	tr := New()
	tr.Raise(NewestLevel)
	tr.Raise(FirstLevel)
	tr.SetSettings([]byte("routes"))
	check := func(what string, x *Tree) {
		t.Helper()
		if x.Level() != NewestLevel || string(x.Settings()) != "routes" {
			t.Errorf("%s: level %d, settings %q", what, x.Level(), x.Settings())
		}
	}
	check("after a lower level", tr)
	raw := snapshotOf(t, tr)
	read := New()
	if err := read.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	check("from a snapshot", read)
	for _, s := range stages(t, snapshotOf(t, New())) {
		if err := tr.Stage(1, s); err != nil {
			t.Fatal(err)
		}
	}
	check("behind a backup of the first level", tr)
	for _, s := range stages(t, raw) {
		if err := read.Stage(1, s); err != nil {
			t.Fatal(err)
		}
	}
	check("behind a backup of its own level", read)
}

// What a later release writes is called that, not damaged.
func TestLaterLevels(t *testing.T) {
	tr := New()
	tr.Raise(NewestLevel + 1)
	err := New().Restore(bytes.NewReader(snapshotOf(t, tr)))
	if !errors.Is(err, ErrVersion) || errors.Is(err, ErrCorrupt) {
		t.Errorf("a snapshot of a later level: %v", err)
	}
	_, err = DecodeEntry(AppendEntry(nil, &Entry{Level: NewestLevel + 1}))
	if !errors.Is(err, ErrVersion) ||
		!strings.Contains(err.Error(), fmt.Sprint("level ", NewestLevel+1)) {
		t.Errorf("an entry that raises the level further: %v", err)
	}
	full := AppendEntry(nil, &Entry{History: &History{}})
	if full[headerSize] != 0x90|historyField {
		t.Fatalf("an entry begins with %x", full[headerSize])
	}
	more := append(appendArray(bytes.Clone(full[:headerSize]), historyField+1), full[headerSize+1:]...)
	if _, err = DecodeEntry(addChecksum(appendNil(more), 0)); !errors.Is(err, ErrVersion) {
		t.Errorf("an entry with one field more: %v", err)
	}
	staged := AppendEntry(nil, &Entry{Stage: &Stage{}})
	staged[headerSize]++
	if _, err = DecodeEntry(addChecksum(appendNil(staged), 0)); !errors.Is(err, ErrVersion) {
		t.Errorf("an entry with a level that is not set: %v", err)
	}
}
