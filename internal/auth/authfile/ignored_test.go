package authfile

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestReloadOfUnparsableFileKeepsUsers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.yaml")
	writeFile(t, path, "bob: x\n")
	v, err := Follow(path, ReadUsers, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, path, "bob: \"x")
	if err := v.Reload(); err == nil {
		t.Error("Reload = nil, want an error")
	}
	if want := map[string]string{"bob": "x"}; !maps.Equal(v.Get(), want) {
		t.Errorf("users = %q, want %q", v.Get(), want)
	}
}

func TestFaultyEntryFailsStartAndIsIgnoredByReload(t *testing.T) {
	type users = map[string]string
	for text, want := range map[string]struct {
		users   users
		warning string
	}{
		"bob: !!str 1234\n":                {users{"bob": "1234"}, ""},
		"bob: &p hunter2\nann: *p\n":       {users{"bob": "hunter2", "ann": "hunter2"}, ""},
		"\ufeffbob: x\n":                   {users{"bob": "x"}, ""},
		"\xff\xfeb\x00:\x00 \x00x\x00":     {users{"b": "x"}, ""},
		"# Z\xfcrich\nbob: x\n":            {users{"bob": "x"}, ""},
		"ann: x\nbob: !ENV hunter2\n":      {users{"ann": "x"}, "line 2: the YAML tag"},
		"bob: &hunter2\nann: x\n":          {users{"ann": "x"}, "line 1: the YAML anchor"},
		"bob: *hunter2\n":                  {nil, "line 1: the YAML alias"},
		"ann: x\nbob: hunter2-Z\xfcrich\n": {users{"ann": "x"}, "line 2: the entry is not valid UTF-8"},
	} {
		path := filepath.Join(t.TempDir(), "users.yaml")
		writeFile(t, path, "removed: x\n")
		var log strings.Builder
		v, err := Follow(path, ReadUsers, nil, slog.New(slog.NewTextHandler(&log,
			&slog.HandlerOptions{Level: slog.LevelWarn})))
		if err != nil {
			t.Fatal(err)
		}

		writeFile(t, path, text)
		_, err = Follow(path, ReadUsers, nil, slog.New(slog.DiscardHandler))
		if got := fmt.Sprint(err); (err == nil) != (want.warning == "") ||
			!strings.Contains(got, want.warning) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: Follow = %v, want %q and no password", text, err, want.warning)
		}

		if err := v.Reload(); err != nil {
			t.Errorf("%q: Reload = %v, want nil", text, err)
		}
		if !maps.Equal(v.Get(), want.users) {
			t.Errorf("%q: users = %q, want %q", text, v.Get(), want.users)
		}
		if got := log.String(); want.warning == "" && got != "" || !strings.Contains(got, want.warning) ||
			strings.Contains(got, "hunter2") {
			t.Errorf("%q: log = %q, want %q and no password", text, got, want.warning)
		}
	}
}
