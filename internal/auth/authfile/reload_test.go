package authfile

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func followFile(t *testing.T, text string) (path string, v *reload.Value[map[string]string]) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "users.yaml")
	writeFile(t, path, text)
	v, err := FollowPasswords(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return path, v
}

func TestReloadOfUnparsableFileKeepsUsers(t *testing.T) {
	for name, text := range map[string]string{
		"not YAML": "bob: \"x", "not a mapping": "bob x\n", "binary": "\x00\x00", "missing": "",
	} {
		path, v := followFile(t, "bob: x\n")
		if text != "" {
			writeFile(t, path, text)
		} else if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		if err := v.Reload(); err == nil {
			t.Errorf("%s: Reload = nil, want an error", name)
		}
		if want := map[string]string{"bob": "x"}; !maps.Equal(v.Get(), want) {
			t.Errorf("%s: users = %q, want %q", name, v.Get(), want)
		}
	}
}

func TestFileWithUnsafeModeOnlyRemovesUsers(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileModes)
	type users = map[string]string
	path, v := followFile(t, "kept: a\nremoved: b\nchanged: c\n")
	for _, step := range []struct {
		name, text string
		mode       os.FileMode
		want       users
	}{
		{"edit", "kept: a\nchanged: new\nadded: d\n", 0o644, users{"kept": "a"}},
		{"removed user returns", "kept: a\nremoved: b\nadded: d\n", 0o660, users{"kept": "a"}},
		{"safe mode", "kept: a\nadded: d\n", 0o640, users{"kept": "a", "added": "d"}},
		{"last user is removed", "", 0o604, nil},
	} {
		writeFile(t, path, step.text)
		if err := os.Chmod(path, step.mode); err != nil {
			t.Fatal(err)
		}
		if err := v.Reload(); err != nil {
			t.Errorf("%s: Reload = %v, want nil", step.name, err)
		}
		if !maps.Equal(v.Get(), step.want) {
			t.Errorf("%s: users = %q, want %q", step.name, v.Get(), step.want)
		}

		_, startErr := FollowPasswords(path, slog.New(slog.DiscardHandler))
		for call, err := range map[string]error{"FollowPasswords": startErr, "ReloadErr": v.ReloadErr()} {
			if unsafe := step.mode != 0o640; strings.Contains(fmt.Sprint(err), "chmod 600") != unsafe {
				t.Errorf("%s: %s = %v, want advice to run chmod: %v", step.name, call, err, unsafe)
			}
		}
	}
}

func TestFileWithoutUsersIsLoggedAtStartAndReload(t *testing.T) {
	const warning = "the credentials file has no users"
	path, _ := followFile(t, "# none\n")
	var log strings.Builder
	v, err := FollowPasswords(path, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil || strings.Count(log.String(), warning) != 1 {
		t.Fatalf("FollowPasswords = %v with the log %q, want nil and one warning", err, &log)
	}

	for _, step := range []struct {
		text            string
		users, warnings int
	}{{"bob: x\n", 1, 0}, {"# none\n", 0, 1}} {
		log.Reset()
		writeFile(t, path, step.text)
		if err := v.Reload(); err != nil || v.ReloadErr() != nil || len(v.Get()) != step.users {
			t.Errorf("%q: Reload = %v with the users %q, want nil and %d", step.text, err, v.Get(), step.users)
		}
		if got := strings.Count(log.String(), warning); got != step.warnings {
			t.Errorf("%q: log = %q, want %d warnings", step.text, &log, step.warnings)
		}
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
		"ann: x\nbob:\n":                   {users{"ann": "x"}, "line 2: the user has no password"},
		"bob: [hunter2]\nann: x\n":         {users{"ann": "x"}, "want one password"},
		"bob@R: hunter2\nann: x\n":         {users{"ann": "x"}, "at sign"},
		"bob: hunter2\nann: x\nbob: y\n":   {users{"ann": "x"}, "line 3 have the same name"},
		"bob: hunter2\nann: x\nbob:\n":     {users{"ann": "x"}, "line 3 have the same name"},
		"bob: y\nann: x\nbob: 'y'\n":       {users{"ann": "x", "bob": "y"}, ""},
		"bob: y\nann: x\nbob: z\nbob: y\n": {users{"ann": "x"}, "have the same name"},
		"ann: x\n---\nbob hunter2\n":       {users{"ann": "x"}, "line 3: want lines like"},
		"ann: x\n---\n---\nbob: hunter2\n": {users{"ann": "x"}, "line 4: the text follows an empty YAML document"},
		"---\n---\nbob hunter2\n":          {nil, "line 3: the text follows an empty YAML document"},
		"bob: *hunter2\n":                  {nil, "line 1: the YAML alias"},
		"ann: x\nbob: hunter2-Z\xfcrich\n": {users{"ann": "x"}, "line 2: the entry is not valid UTF-8"},
	} {
		path := filepath.Join(t.TempDir(), "users.yaml")
		writeFile(t, path, "removed: x\n")
		var log strings.Builder
		v, err := FollowPasswords(path, slog.New(slog.NewTextHandler(&log,
			&slog.HandlerOptions{Level: slog.LevelWarn})))
		if err != nil {
			t.Fatal(err)
		}

		writeFile(t, path, text)
		_, err = FollowPasswords(path, slog.New(slog.DiscardHandler))
		if got := fmt.Sprint(err); (err == nil) != (want.warning == "") ||
			!strings.Contains(got, want.warning) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: Follow = %v, want %q and no password", text, err, want.warning)
		}

		if err := v.Reload(); err != nil {
			t.Errorf("%q: Reload = %v, want nil", text, err)
		}
		if err := v.ReloadErr(); (err == nil) != (want.warning == "") {
			t.Errorf("%q: ReloadErr = %v, want %q", text, err, want.warning)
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
