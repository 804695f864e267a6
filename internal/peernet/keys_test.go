package peernet

import (
	"bytes"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestReadKeysParsesFileAndChecksMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	first, second := NewKey(), NewKey()
	if first == second {
		t.Fatal("NewKey returned the same key twice")
	}
	if err := os.WriteFile(path, []byte("# of the cluster\n"+first+"\n\n  "+second+"\r\n"),
		0o640); err != nil {
		t.Fatal(err)
	}
	keys, err := ReadKeys(path)
	if err != nil {
		t.Fatal(err)
	}
	if len(keys) != 2 || base64.StdEncoding.EncodeToString(keys[0]) != first ||
		base64.StdEncoding.EncodeToString(keys[1]) != second {
		t.Errorf("ReadKeys() = %q, want %q and %q", keys, first, second)
	}

	if _, err := ReadKeys(path + ".none"); !errors.Is(err, ErrKeyFile) ||
		!errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "strata key") {
		t.Errorf("ReadKeys of a missing file = %v, want ErrKeyFile with advice to run strata key", err)
	}
	if runtime.GOOS == "windows" {
		return
	}
	for _, mode := range []os.FileMode{0o644, 0o604, 0o602, 0o660} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadKeys(path); !errors.Is(err, ErrKeyFile) ||
			!strings.Contains(err.Error(), "chmod 600 "+path) {
			t.Errorf("ReadKeys with mode %o = %v, want ErrKeyFile with advice to run chmod", mode, err)
		}
	}
}

func TestParseKeysRejectsInvalidFilesWithoutLeakingKeys(t *testing.T) {
	good := NewKey()
	secret := base64.StdEncoding.EncodeToString([]byte("seventeen bytes !"))
	for text, want := range map[string]string{
		"":                                "no key",
		"# nothing\n\n":                   "no key",
		good + "\n" + secret:              "line 2 has a key of 17 bytes",
		"\n" + good[:len(good)-1]:         "line 2 is not valid base64",
		good + " " + good:                 "line 1 is not valid base64",
		strings.Repeat("#\n", maxKeyFile): "bytes",
	} {
		_, err := ParseKeys([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseKeys(%.40q) = %v, want an error containing %q", text, err, want)
			continue
		}
		if strings.Contains(err.Error(), good[:10]) || strings.Contains(err.Error(), secret[:10]) {
			t.Errorf("the error %q contains a key", err)
		}
	}
}

func TestParseKeysAcceptsEncodingsOfWindows(t *testing.T) {
	key := NewKey()
	characters := strings.Split(key+"\r\n", "")
	for name, text := range map[string]string{
		"UTF-8":    "\ufeff" + key + "\r\n",
		"UTF-16LE": "\xff\xfe" + strings.Join(characters, "\x00") + "\x00",
		"UTF-16BE": "\xfe\xff\x00" + strings.Join(characters, "\x00"),
	} {
		keys, err := ParseKeys([]byte(text))
		if err != nil || len(keys) != 1 || base64.StdEncoding.EncodeToString(keys[0]) != key {
			t.Errorf("ParseKeys(%s) = %q, %v, want the key", name, keys, err)
		}
	}
}

func FuzzParseKeys(f *testing.F) {
	f.Add([]byte("# a comment\n" + NewKey() + "\n"))
	f.Add([]byte("AAAA\n"))
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		keys, err := ParseKeys(b)
		if (len(keys) == 0) == (err == nil) {
			t.Fatalf("ParseKeys() = %d keys, %v; want either keys or an error", len(keys), err)
		}
		var again []byte
		for _, k := range keys {
			if len(k) != 16 && len(k) != 24 && len(k) != 32 {
				t.Fatalf("key length = %d, want 16, 24 or 32", len(k))
			}
			again = append(base64.StdEncoding.AppendEncode(again, k), '\n')
		}
		if err != nil {
			return
		}
		same, err := ParseKeys(again)
		if err != nil || !bytes.Equal(bytes.Join(same, nil), bytes.Join(keys, nil)) {
			t.Fatalf("round trip = %q, %v; want %q", same, err, keys)
		}
	})
}
