//go:build integration || long

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// brokenPipe returns the writing end of a pipe whose reader has exited, or has stopped reading.
func brokenPipe(t *testing.T, readerExits bool) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	if readerExits {
		r.Close()
		return w
	}
	if err := w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, 4<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("fill the pipe = %v, want a timeout", err)
	}
	return w
}

func TestOnlyServersOutliveTheirOutput(t *testing.T) {
	for name, readerExits := range map[string]bool{"closed pipe": true, "full pipe": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pipe := brokenPipe(t, readerExits)
			run := func(args ...string) *process.Process {
				cmd := exec.Command(binary, args...)
				cmd.Stdout, cmd.Stderr = pipe, pipe
				return process.StartForTest(t, cmd, process.Options{})
			}
			admin, bind := freePort(t), freePort(t)
			m := newMember(t, "one", "--admin-listen", admin, "--bind", bind)
			m.Admin, m.Process = admin, run(m.Args...)
			until(t, "the member is ready", func() error {
				_, err := m.Get("/readyz")
				return err
			})
			if code, err := run("serve", "--config", m.dir+"/missing").Wait(waitTimeout); code != 1 {
				t.Errorf("failed start: exit code = %d, %v, want 1", code, err)
			}
			// The session timeout is out of range, which the command reports before it takes the lock.
			locker := run("lock", "/locks/job", "--members", bind, "--session-timeout", "1000h", "--", "true")
			if code, err := locker.Wait(waitTimeout); code != 0 || err != nil {
				t.Errorf("lock: exit code = %d, %v, want 0", code, err)
			}
			if readerExits {
				ls := run("ls", "/", "--members", bind)
				_, err := ls.Wait(waitTimeout)
				if got := ls.State(); got == nil || got.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
					t.Errorf("ls ended with %v, %v, want SIGPIPE", got, err)
				}
			}
			if code := m.signal(t, syscall.SIGTERM); code != 0 {
				t.Errorf("exit code after SIGTERM = %d, want 0", code)
			}
		})
	}
}
