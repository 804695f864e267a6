package config_test

import "testing"

// FuzzDecode checks that no document makes a decoder panic or hang.
func FuzzDecode(f *testing.F) {
	for _, text := range documents {
		f.Add([]byte(text))
	}
	for _, text := range []string{"\xff\xfe", "[[", "a: &a [*a]", "<<: *x", "a: !!int x", "- - -", "? a\n: b",
		"a = 1979-05-27T07:32:00Z", "[a]\n[[a]]", "A='\nB=\"", "\"\\ud800\"", "1e999", "a: |\n  b"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for format := range documents {
			_ = format.Decode(data, new(shop))
			_ = format.Strict().Decode(data, new(shop))
			var m map[string]string
			_ = format.Decode(data, &m)
		}
	})
}
