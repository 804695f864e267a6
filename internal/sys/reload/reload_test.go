package reload_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func write(t *testing.T, file, text string) {
	t.Helper()
	// Replace the file atomically.
	if err := os.WriteFile(file+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
}

func TestValueReloadsChangedFilesAndKeepsLastGoodValue(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	write(t, file, "one")
	faketime.Test(t, func(t *testing.T) {
		var log strings.Builder
		loads := 0
		v, err := reload.New([]string{file}, func() (string, error) {
			loads++
			b, err := os.ReadFile(file)
			if err == nil && len(b) > 5 {
				err = errors.New("it is too long")
			}
			return string(b), err
		}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		// after advances fake time by d, and checks the value and the number of loads.
		after := func(d time.Duration, want string, loaded int) {
			t.Helper()
			<-time.After(d)
			if got := v.Get(); got != want || loads != loaded {
				t.Errorf("Get() = %q after %d loads, want %q after %d", got, loads, want, loaded)
			}
		}
		after(time.Hour, "one", 1)
		write(t, file, "two")
		after(time.Millisecond, "one", 1) // the file was checked too recently
		after(time.Second, "two", 2)

		write(t, file, "much too long")
		after(time.Second, "two", 3)
		if !strings.Contains(log.String(), "level=WARN") ||
			!strings.Contains(log.String(), "it is too long") {
			t.Errorf("log = %s, want a warning with the load error", log.String())
		}
		after(time.Second, "two", 3) // the retry is not due yet
		write(t, file, "three")
		after(time.Second, "three", 4)

		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		after(time.Second, "three", 5)
		write(t, file, "four")
		if err := v.Reload(); err != nil || v.Get() != "four" {
			t.Errorf("Get() = %q after Reload() = %v, want four and nil", v.Get(), err)
		}
		write(t, file, "much too long")
		if err := v.Reload(); err == nil || v.Get() != "four" {
			t.Errorf("Get() = %q after Reload() = %v, want four and an error", v.Get(), err)
		}
	})
}

// Neither chown nor a freed file descriptor changes a file's size, mode or modification time.
func TestValueRetriesFileThatCouldNotBeRead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	write(t, file, "one")
	faketime.Test(t, func(t *testing.T) {
		var log strings.Builder
		denied := false
		v, err := reload.New([]string{file}, func() (string, error) {
			if denied {
				return "", &os.PathError{Op: "open", Path: file, Err: os.ErrPermission}
			}
			b, err := os.ReadFile(file)
			return string(b), err
		}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}

		denied = true
		write(t, file, "second")
		for range 3 {
			time.Sleep(time.Second)
			if got := v.Get(); got != "one" {
				t.Errorf("Get while the file is unreadable = %q, want the previous value", got)
			}
		}
		if n := strings.Count(log.String(), "level=WARN"); n != 1 {
			t.Errorf("logged %d warnings, want 1", n)
		}

		denied = false
		time.Sleep(time.Second)
		if got := v.Get(); got != "second" {
			t.Errorf("Get once the file is readable = %q, want the new value", got)
		}
	})
}

func TestValueRetriesFailedLoadAndLogsEachCauseOnce(t *testing.T) {
	const seconds = 120 // for which the files stay invalid
	for _, tc := range []struct {
		name                string
		size                int64
		cause               func(attempt int) error
		wantLoads, wantLogs int
	}{
		{"small file", 10, func(int) error { return errors.New("not valid yet") }, 60, 1},
		{"medium file", 640 << 10, func(int) error { return errors.New("not valid yet") }, 12, 1},
		{"huge file", 100 << 20, func(int) error { return errors.New("not valid yet") }, 2, 1},
		{"missing second file", 10, func(int) error { return os.ErrNotExist }, 60, 1},
		{"alternating causes", 10, func(n int) error { return fmt.Errorf("cause %d", n%2) }, 60, 2},
		{"unstable text", 10, func(n int) error { return fmt.Errorf("attempt %d", n) }, 60, 4},
	} {
		t.Run(tc.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "f")
			write(t, file, "one")
			faketime.Test(t, func(t *testing.T) {
				var log strings.Builder
				value, failing, loads := "old", false, 0
				v, err := reload.New([]string{file}, func() (string, error) {
					if loads++; failing {
						return "", tc.cause(loads)
					}
					return value, nil
				}, slog.New(slog.NewTextHandler(&log, nil)))
				if err := errors.Join(err, os.Truncate(file, tc.size)); err != nil {
					t.Fatal(err)
				}

				value, failing, loads = "new", true, 0
				for range seconds {
					time.Sleep(time.Second)
					v.Get()
				}
				if loads != tc.wantLoads {
					t.Errorf("loads in %d s = %d, want %d", seconds, loads, tc.wantLoads)
				}
				if n := strings.Count(log.String(), "level=WARN"); n != tc.wantLogs {
					t.Errorf("logged %d warnings, want %d", n, tc.wantLogs)
				}

				failing = false
				time.Sleep(time.Second)
				if got := v.Get(); got != "new" || v.Err() != nil {
					t.Errorf("after the cause has passed, Get = %q and Err = %v, want the new value", got, v.Err())
				}
				loads = 0
				time.Sleep(time.Hour)
				if v.Get(); loads != 0 {
					t.Errorf("loads after a success = %d, want 0", loads)
				}
			})
		})
	}
}

func TestNewReturnsErrorOfFirstLoad(t *testing.T) {
	broken := errors.New("broken")
	if _, err := reload.New(nil, func() (int, error) { return 0, broken },
		slog.New(slog.DiscardHandler)); !errors.Is(err, broken) {
		t.Errorf("New() = %v, want %v", err, broken)
	}
}

func TestHungFileSystemDelaysCallersOnlyOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	write(t, file, "one")
	faketime.Test(t, func(t *testing.T) {
		var hang time.Duration
		v, err := reload.New([]string{file}, func() (string, error) {
			time.Sleep(hang)
			b, err := os.ReadFile(file)
			return string(b), err
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		hang = time.Minute
		write(t, file, "second")
		time.Sleep(time.Second)
		start := time.Now()
		for range 3 {
			if got := v.Get(); got != "one" {
				t.Errorf("Get during the hang = %q, want the previous value", got)
			}
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("the calls took %v, want 1s", took)
		}
		if err := v.Reload(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Reload during the hang = %v, want a timeout", err)
		}
		time.Sleep(hang)
		if got := v.Get(); got != "second" || v.Err() != nil {
			t.Errorf("after the hang, Get = %q and Err = %v, want the new value", got, v.Err())
		}
	})
}

func TestEmptiedFileIsLoadedOnceItHasStayedEmpty(t *testing.T) {
	const delay = 3 * time.Second
	type step struct {
		text string        // the new content, or "-" to keep the file
		wait time.Duration // before the call of Get
		want string
	}
	for name, tc := range map[string]struct {
		skew  time.Duration // of the file system's clock
		steps []step
	}{
		"rewritten": {0, []step{{"", delay - time.Second, "old"}, {"new", time.Second, "new"}}},
		"stays empty": {0, []step{
			{"", time.Second, "old"}, {"-", time.Second, "old"}, {"-", time.Second, ""},
		}},
		"only a header": {0, []step{
			{"\ufeff# generated\r\n\r\n", delay - time.Second, "old"}, {"new", time.Second, "new"},
		}},
		"emptied again":       {0, []step{{"", time.Second, "old"}, {"", delay - time.Second, "old"}}},
		"first check is late": {0, []step{{"", time.Minute, ""}}},
		"clock is ahead":      {time.Hour, []step{{"", time.Second, "old"}, {"-", delay, ""}}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				file, v := followText(t, "old")
				for i, s := range tc.steps {
					if s.text != "-" {
						write(t, file, s.text)
						if err := os.Chtimes(file, time.Time{}, time.Now().Add(tc.skew)); err != nil {
							t.Fatal(err)
						}
					}
					time.Sleep(s.wait)
					if got, err := v.Get(), v.ReloadErr(); got != s.want || err != nil {
						t.Errorf("step %d: value = %q with the error %v, want %q and nil", i, got, err, s.want)
					}
				}
			})
		})
	}
}

func TestReloadLoadsEmptiedFileImmediately(t *testing.T) {
	file, v := followText(t, "old")
	write(t, file, "")
	if err := v.Reload(); err != nil || v.Get() != "" {
		t.Errorf("Reload = %v with the value %q, want nil and an empty value", err, v.Get())
	}
}

func followText(t *testing.T, text string) (file string, v *reload.Value[string]) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "f")
	write(t, file, text)
	v, err := reload.New([]string{file}, func() (string, error) {
		b, err := os.ReadFile(file)
		return string(b), err
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return file, v
}
