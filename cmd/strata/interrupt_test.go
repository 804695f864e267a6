package main

import (
	"context"
	"os"
	"testing"
	"time"
)

// interruptingInput interrupts the command that reads it, as SIGINT or SIGTERM would.
type interruptingInput struct {
	*os.File
	interrupt func()
}

func (in interruptingInput) Read(p []byte) (int, error) {
	in.interrupt()
	return in.File.Read(p)
}

func TestInterruptEndsWaitForStandardInput(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	for _, line := range []string{
		"set /a -", "config release apply -", "restore - --yes", "restore - --path /a",
	} {
		t.Run(line, func(t *testing.T) {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			defer w.Close()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			root := newRoot()
			root.SetIn(interruptingInput{r, cancel})

			watchdog := time.AfterFunc(20*time.Second, func() { w.Close() })
			code := execute(ctx, root, splitCommand(line), t.Output(), t.Output())
			if !watchdog.Stop() {
				t.Error("the command kept waiting for its input, want an exit after the interrupt")
			}
			if code != 1 {
				t.Errorf("exit code = %d, want 1", code)
			}
		})
	}
}
