package tree

import (
	"bytes"
	"errors"
	"testing"
)

func TestCheckDetectsCorruptionAndTruncation(t *testing.T) {
	s, err := New().Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	whole := b.Bytes()
	if err := Check(bytes.NewReader(whole)); err != nil {
		t.Fatal(err)
	}
	for i := range whole {
		if i == len(snapshotMagic)-1 {
			continue // the format byte may become another valid format
		}
		bad := bytes.Clone(whole)
		bad[i] ^= 1
		for _, b := range [][]byte{bad, whole[:i]} {
			if err := Check(bytes.NewReader(b)); !errors.Is(err, ErrCorrupt) &&
				!errors.Is(err, ErrVersion) {
				t.Errorf("Check with byte %d of %d flipped or cut (%d bytes) = %v, want ErrCorrupt or ErrVersion",
					i, len(whole), len(b), err)
			}
		}
	}
	if err := Check(bytes.NewReader(append(bytes.Clone(whole), 0))); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Check with a trailing byte = %v, want ErrCorrupt", err)
	}
}
