package tree

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// Release 0.1.0 must be able to read what a cluster at the first feature level writes.
func TestFirstLevelWritesFormat2(t *testing.T) {
	tr := New()
	tr.SetSettings([]byte("too early"))
	if raw := snapshotOf(t, tr); raw[len(snapshotMagic)-1] != 2 || tr.Settings() != nil {
		t.Errorf("snapshot format = %d with settings %q, want 2 and none",
			raw[len(snapshotMagic)-1], tr.Settings())
	}
	if few, full := len(AppendEntry(nil, &Entry{})), headerSize+minFields+1; few != full {
		t.Errorf("an empty entry has %d bytes, want %d as in release 0.1.0", few, full)
	}
}

func TestLevelAndSettingsSurviveSnapshotsAndRestores(t *testing.T) {
	tr := New()
	tr.Raise(NewestLevel)
	tr.Raise(FirstLevel)
	tr.SetSettings([]byte("routes"))
	check := func(desc string, x *Tree) {
		t.Helper()
		if x.Level() != NewestLevel || string(x.Settings()) != "routes" {
			t.Errorf("%s: level = %d with settings %q, want %d and routes",
				desc, x.Level(), x.Settings(), NewestLevel)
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
	check("after restoring a backup of the first level", tr)
	for _, s := range stages(t, raw) {
		if err := read.Stage(1, s); err != nil {
			t.Fatal(err)
		}
	}
	check("after restoring a backup of the same level", read)
}

// Data from a newer release is reported as a version error, not as corruption.
func TestNewerFormatsReturnErrVersion(t *testing.T) {
	tr := New()
	tr.Raise(NewestLevel + 1)
	err := New().Restore(bytes.NewReader(snapshotOf(t, tr)))
	if !errors.Is(err, ErrVersion) || errors.Is(err, ErrCorrupt) {
		t.Errorf("Restore of a snapshot from a newer level = %v, want only ErrVersion", err)
	}
	_, err = DecodeEntry(AppendEntry(nil, &Entry{Level: NewestLevel + 1}))
	if !errors.Is(err, ErrVersion) ||
		!strings.Contains(err.Error(), fmt.Sprint("level ", NewestLevel+1)) {
		t.Errorf("DecodeEntry of a raise to an unknown level = %v, want ErrVersion that names the level",
			err)
	}
	full := AppendEntry(nil, &Entry{ChangeLogs: new(ChangeLogConfig)})
	fields, ok := bytes.CutPrefix(full[headerSize:], appendArray(nil, changeLogsField))
	if !ok {
		t.Fatalf("entry = %x, want %d fields", full, changeLogsField)
	}
	more := append(appendArray(bytes.Clone(full[:headerSize]), changeLogsField+1), fields...)
	if _, err = DecodeEntry(addChecksum(appendNil(more), 0)); !errors.Is(err, ErrVersion) {
		t.Errorf("DecodeEntry with an extra field = %v, want ErrVersion", err)
	}
	staged := AppendEntry(nil, &Entry{Stage: &Stage{}})
	staged[headerSize]++
	if _, err = DecodeEntry(addChecksum(appendNil(staged), 0)); !errors.Is(err, ErrVersion) {
		t.Errorf("DecodeEntry with a nil level field = %v, want ErrVersion", err)
	}
}
