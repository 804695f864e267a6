package datadir

import (
	"strings"
	"testing"
)

func TestIdentityFileRoundTripsAndRejectsCorruption(t *testing.T) {
	key := []byte("0123456789abcdef0123456789abcdef")
	c := ClusterIdentity{
		Member:   "00ff",
		Cluster:  ClusterID(key),
		Key:      key,
		Number:   3,
		Settings: []byte(`{"routes":["/a=strong","<&>"]}`),
	}
	b, err := encodeIdentity(&c)
	if err != nil {
		t.Fatal(err)
	}
	back, err := DecodeIdentity(b, "00ff")
	if err != nil || back.Cluster != c.Cluster || string(back.Key) != string(key) ||
		back.Number != 3 ||
		!strings.Contains(string(back.Settings), "/a=strong") {
		t.Fatalf("DecodeIdentity = %+v, %v, want %+v", back, err, c)
	}
	for desc, text := range map[string]string{
		"changed member ID": strings.Replace(string(b), "00ff", "00fe", 1),
		"a changed number":  strings.Replace(string(b), `"number": 3`, `"number": 4`, 1),
		"a later format":    strings.Replace(string(b), `"format": 1`, `"format": 2`, 1),
		"truncated":         string(b[:len(b)/2]),
		"empty":             "",
	} {
		if _, err := DecodeIdentity([]byte(text), "00ff"); err == nil {
			t.Errorf("%s: DecodeIdentity succeeded, want an error:\n%s", desc, text)
		}
	}
	if _, err := DecodeIdentity(b, "00fe"); err == nil {
		t.Error("DecodeIdentity for another directory's ID succeeded, want an error")
	}
}

func FuzzDecodeIdentity(f *testing.F) {
	b, err := encodeIdentity(&ClusterIdentity{Member: "00"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"format":1,"crc32c":"","identity":null}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := DecodeIdentity(b, "00"); err == nil && (c == nil || c.Member != "00") {
			t.Errorf("DecodeIdentity(%q) = %+v, want member 00 or an error", b, c)
		}
	})
}
