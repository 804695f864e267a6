package manifest

import (
	"bytes"
	"testing"
)

func TestManifestRoundTripsAndRejectsLookalikes(t *testing.T) {
	t.Parallel()
	m := Manifest{Key: [32]byte{1, 2}, Size: 50 << 20, Store: ID{3}, List: ID{4}, ACL: 5}
	data := m.Encode("/config/a")
	if got, ok := Read("/config/a", data); !ok || got != m || len(data) != Size {
		t.Errorf("Read() = %+v, %v from %d bytes; want the original manifest in Size bytes", got,
			ok, len(data))
	}
	for i := range data {
		bad := bytes.Clone(data)
		if bad[i]++; Is("/config/a", bad) {
			t.Errorf("Is() = true with byte %d corrupt, want false", i)
		}
	}
	for _, other := range [][]byte{nil, {}, data[:len(data)-1], append(bytes.Clone(data), 0),
		bytes.Repeat([]byte{0}, Size), []byte(magic)} {
		if Is("/config/a", other) {
			t.Errorf("Is(%q) = true, want false", other)
		}
	}
	if Is("/config/b", data) {
		t.Error("Is() = true for a manifest copied to another path, want false")
	}
}

func TestReadIgnoresFieldsOfLaterVersions(t *testing.T) {
	t.Parallel()
	m := Manifest{Size: 7, ACL: 1}
	longer := append(m.Encode("/a")[:Size-tagSize], "more"...)
	longer = append(longer, tag("/a", longer)...)
	if got, ok := Read("/a", longer); !ok || got != m {
		t.Errorf("Read() = %+v, %v; want %+v", got, ok, m)
	}
}
