package userenv

import (
	"os"
	"path/filepath"
	"testing"
)

func TestClearSettingsKeepsOnlyVariablesOfTestsAndOtherPrograms(t *testing.T) {
	wantKept := map[string]bool{
		"STRATA_ADMIN": false, "STRATA_MEMBERS": false, "STRATA_TLS_DIR": false,
		"STRATA_BIN": true, "STRATA_TEST_LOG": true, "OTHER_ADMIN": true,
	}
	for name := range wantKept {
		t.Setenv(name, "value")
	}
	ClearSettings()
	for name, want := range wantKept {
		if _, kept := os.LookupEnv(name); kept != want {
			t.Errorf("%s is kept: %t, want %t", name, kept, want)
		}
	}
}

func TestResolveTempDirRemovesLinks(t *testing.T) {
	target, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(target, link); err != nil {
		t.Skipf("symbolic links are unavailable: %v", err)
	}
	t.Setenv("TMPDIR", link)
	t.Setenv("GOTMPDIR", link)
	if os.TempDir() != link {
		t.Skip("this platform does not use TMPDIR")
	}
	ResolveTempDir()
	for _, name := range []string{"TMPDIR", "GOTMPDIR"} {
		if got := os.Getenv(name); got != target {
			t.Errorf("%s = %q, want %q", name, got, target)
		}
	}
}
