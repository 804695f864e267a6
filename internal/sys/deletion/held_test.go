package deletion

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

// rewrite replaces a file atomically, as rsync does.
func rewrite(path, content string) error {
	return errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Rename(path+".new", path))
}

// holdNew holds a new file with the content "one".
func holdNew(t *testing.T, rule CopyRule) (w *Watch, h *Held, path string) {
	t.Helper()
	w = new(Watch)
	path = filepath.Join(t.TempDir(), "file")
	must(t, rewrite(path, "one"))
	h = w.Hold(path, rule)
	t.Cleanup(h.Close)
	return w, h, path
}

func expectCheck(t *testing.T, w *Watch, state string, want error) {
	t.Helper()
	if err := w.CheckAll(); !errors.Is(err, want) {
		t.Errorf("CheckAll() %s = %v, want %v", state, err, want)
	}
}

func TestHeldFileAcceptsOnlyCopiesThatSatisfyItsRule(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	for name, c := range map[string]struct {
		rule    CopyRule
		content string
		newDir  bool
		want    error
	}{
		"equal size":                  {EqualSize, "two", true, nil},
		"shorter":                     {EqualSize, "on", false, ErrDeleted},
		"longer":                      {EqualSize, "ones", false, ErrDeleted},
		"equal content":               {EqualContent, "one", true, nil},
		"other content":               {EqualContent, "two", false, ErrDeleted},
		"same directory":              {EqualContentInSameDir, "one", false, nil},
		"same directory, but changed": {EqualContentInSameDir, "two", false, ErrDeleted},
		"other directory":             {EqualContentInSameDir, "one", true, ErrDeleted},
	} {
		t.Run(name, func(t *testing.T) {
			w, _, path := holdNew(t, c.rule)
			must(t, os.Remove(path))
			expectCheck(t, w, "without the file", ErrDeleted)
			if dir := filepath.Dir(path); c.newDir {
				must(t, os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700))
			}
			must(t, rewrite(path, c.content))
			expectCheck(t, w, "with the copy", c.want)
		})
	}
}

func TestHeldOriginalIsAcceptedInAnotherDirectory(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	w, _, path := holdNew(t, EqualContentInSameDir)
	dir := filepath.Dir(path)
	must(t, os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700), os.Rename(dir+".old/file", path))
	expectCheck(t, w, "with the moved original", nil)
}

func TestAcceptedCopyReleasesOriginalAndStaysWatched(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	w, h, path := holdNew(t, EqualContent)
	original := h.file
	must(t, rewrite(path, "one"), w.CheckAll())
	if err := original.Close(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Close() of the original = %v, want ErrClosed", err)
	}

	held := h.file
	must(t, w.CheckAll())
	if h.file != held {
		t.Error("CheckAll() has opened the unchanged copy again, want only a stat")
	}

	accepted, err := os.Stat(path)
	must(t, err)
	for content, modified := range map[string]time.Time{"ones": accepted.ModTime(), "two": time.Unix(1, 0)} {
		must(t, os.WriteFile(path, []byte(content), 0o600), os.Chtimes(path, modified, modified))
		expectCheck(t, w, "after the copy was changed to "+content, ErrDeleted)
	}

	h.Close()
	must(t, rewrite(path, "one"))
	expectCheck(t, w, "with a copy after Close", ErrDeleted)
}

func TestCopyMustEqualLastWriteOfOwner(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	w, h, path := holdNew(t, EqualContent)
	must(t, h.Replace(func() error { return rewrite(path, "two") }), rewrite(path, "one"))
	expectCheck(t, w, "with an outdated copy", ErrDeleted)
	must(t, rewrite(path, "two"))
	expectCheck(t, w, "with a current copy", nil)
}

func TestConcurrentChecksAcceptCopyWhileOwnerReplacesIt(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	w, h, path := holdNew(t, EqualContent)
	must(t, rewrite(path, "one"))
	var checks sync.WaitGroup
	defer checks.Wait()
	for range 8 {
		checks.Go(func() { expectCheck(t, w, "during Replace", nil) })
	}
	must(t, h.Replace(func() error { return rewrite(path, "two") }), w.CheckAll())
}
