package authfile

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPasswordFileIsParsedWithoutLeakingPasswords(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.yaml")
	read := func(text string) (map[string]string, error) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		v, err := FollowPasswords(file, slog.New(slog.DiscardHandler))
		return v.Get(), err
	}
	got, err := read("# users\nbob: hunter2\n\"zoë k\": 'sch: ön'\nnumber: 1234\n")
	if want := map[string]string{"bob": "hunter2", "zoë k": "sch: ön",
		"number": "1234"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("FollowPasswords() = %q, %v; want %q", got, err, want)
	}
	for text, want := range map[string]string{
		"- bob: hunter2\n": "USER: PASSWORD",
		"bob hunter2\n":    "USER: PASSWORD", "bob:\n": "no password",
		"bob: hunter2\nbob: hunter22\n": "same name", "bob: [hunter2]\n": "one password",
		"bob/x: hunter2\n": "slash", "bob@R: hunter2\n": "at sign", "bob: \"hunter2": "line 1",
		"bob:hunter2@x: y\n": "line 1", "bob:hunter2: [x]\n": "line 1",
		"bob:hunter2: x\nbob:hunter2: y\n": "same name",
		"'': hunter2\n":                    "must not be empty",
		"a: x\n\ufeffbob: hunter2\n":       "byte order mark", "\u00a0bob: hunter2\n": "space at one end",
		"bob: hunter2\n  x: y\n": "", "bob:hunter2:\n": "no password",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("FollowPasswords(%q) = %v, want %q and no password", text, err, want)
		}
	}
	if _, err := FollowPasswords(file+".not", slog.New(slog.DiscardHandler)); err == nil {
		t.Error("FollowPasswords of a missing file succeeded, want an error")
	}
}
