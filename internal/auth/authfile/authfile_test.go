package authfile

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadUsersParsesFileWithoutLeakingPasswords(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.yaml")
	read := func(text string) (map[string]string, error) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return ReadUsers(file)
	}
	got, err := read("# users\nbob: hunter2\n\"zoë k\": 'sch: ön'\nnumber: 1234\n")
	if want := map[string]string{"bob": "hunter2", "zoë k": "sch: ön",
		"number": "1234"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("ReadUsers() = %q, %v; want %q", got, err, want)
	}
	for text, want := range map[string]string{
		"": "no users", "# none\n": "no users", "- bob: hunter2\n": "USER: PASSWORD",
		"bob hunter2\n": "USER: PASSWORD", "bob:\n": "no password",
		"bob: hunter2\nbob: hunter2\n": "", "bob: [hunter2]\n": "one password",
		"bob/x: hunter2\n": "bob/x", "bob@R: hunter2\n": "at sign", "bob: \"hunter2": "",
		"bob: hunter2\n  x: y\n": "",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ReadUsers(%q) = %v, want %q and no password", text, err, want)
		}
	}
	if _, err := ReadUsers(file + ".not"); err == nil {
		t.Error("ReadUsers of a missing file succeeded, want an error")
	}
}
