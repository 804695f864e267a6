package confparse

import "testing"

func TestParseBytes(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "17": 17, "17 b": 17, "1k": 1024, "1KB": 1000,
		"2Gi": 2 << 30, "512Mi": 512 << 20, "2MiB": 2 << 20, "3 G": 3 << 30, "1TB": 1e12, "-1": -1,
		"1.5Gi": 3 << 29, "1.5G": 3 << 29, "0.25 MB": 250_000, "1.1Ki": 1127, "0.0001k": 1, "010": 10} {
		if got, err := ParseBytes(text); err != nil || got != want {
			t.Errorf("ParseBytes(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "x", "1.5", "1.5b", "1.G", "1e3", "1ib", "9999999999999999999", "9999999999T",
		"1 000"} {
		if got, err := ParseBytes(text); err == nil {
			t.Errorf("ParseBytes(%q) = %d, want an error", text, got)
		}
	}
}
