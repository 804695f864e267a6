// Package platform skips the tests that cannot work on the current operating system.
package platform

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// Reason explains why a test cannot work on Windows.
type Reason string

// These reasons apply to many tests.
const (
	NoShell     Reason = "the test needs a Unix shell"
	NoFileModes Reason = "the test needs Unix file permissions"
	NoDirSync   Reason = "directories cannot be synced"
	NoFileSync  Reason = `"strata config sync" needs Unix`
	OpenFiles   Reason = "open files cannot be deleted, moved or replaced"
)

// Windows is true on Windows.
const Windows = runtime.GOOS == "windows"

// SkipOnWindows skips the test on Windows. It is not for a gap of Wine; .ci/windows lists those.
func SkipOnWindows(t testing.TB, reason Reason) {
	t.Helper()
	if Windows {
		t.Skip("on Windows, " + string(reason))
	}
}

// HasMode reports whether a file has the given permissions. It is true on Windows, which has none.
func HasMode(info fs.FileInfo, perm fs.FileMode) bool { return Windows || info.Mode().Perm() == perm }

// RequireSymlinks skips the test if Windows does not let this user create symbolic links.
func RequireSymlinks(t testing.TB) {
	t.Helper()
	if !Windows {
		return
	}
	link := filepath.Join(t.TempDir(), "link")
	err := os.Symlink("target", link)
	if err == nil {
		_, err = os.Readlink(link) // Wine reports success without creating a link
	}
	if err != nil {
		t.Skipf("on Windows, symbolic links need Developer Mode or an administrator: %v", err)
	}
}
