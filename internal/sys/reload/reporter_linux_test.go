package reload_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// The remedy for a key that other users can read is chmod, which changes only the file's mode.
func TestReloadErrReportsFailureUntilModeIsFixed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	write(t, file, "secret")
	errOpen := errors.New("other users can read the file")
	faketime.Test(t, func(t *testing.T) {
		v, err := reload.New([]string{file}, func() (os.FileInfo, error) {
			info, err := os.Stat(file)
			if err == nil && info.Mode().Perm() != 0o600 {
				err = errOpen
			}
			return info, err
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			desc string
			mode os.FileMode
			want error
		}{{"ReloadErr reports the failure", 0o644, errOpen}, {"ReloadErr is nil again", 0o600, nil}} {
			if err := os.Chmod(file, step.mode); err != nil {
				t.Fatal(err)
			}
			polltest.Until(t, step.desc, time.Second, time.Minute,
				func() bool { return errors.Is(v.ReloadErr(), step.want) })
		}
	})
}

func TestRefusedReloadOfPipeIsNotReported(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	w.Close()
	name := fmt.Sprintf("/proc/self/fd/%d", r.Fd())
	v, err := reload.New([]string{name}, func() ([]byte, error) { return os.ReadFile(name) },
		slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if v.Reload() == nil {
		t.Fatal("Reload = nil, want an error")
	}
	if err := v.ReloadErr(); err != nil {
		t.Errorf("ReloadErr = %v, want nil", err)
	}
}
