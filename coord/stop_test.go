package coord

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Shutdown returns at its deadline even if a goroutine hangs. The directory stays locked until that
// goroutine exits.
func TestShutdownReturnsDespiteHungGoroutine(t *testing.T) {
	c := Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"}
	n, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	s, err := n.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	callback, disk := make(chan struct{}), make(chan struct{})
	defer close(callback)
	s.Go(func(context.Context) { <-callback }) // Shutdown abandons this goroutine
	n.member().work.Go(func() { <-disk })
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := n.Shutdown(ctx); !errors.Is(err, ErrStillStopping) ||
		!errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(),
		"waiting for the ") {
		t.Errorf("Shutdown while a goroutine hangs = %v, want ErrStillStopping that names the step",
			err)
	}
	if _, err := Open(t.Context(), c); !errors.Is(err, ErrDirInUse) {
		t.Errorf("Open during the shutdown = %v, want ErrDirInUse", err)
	}
	close(disk)
	if err := n.Close(); err != nil {
		t.Errorf("Close after the goroutine exited: %v", err)
	}
	n, err = Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

// The shutdown status names the step that hangs.
func TestHungShutdownStepDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		n := new(Node)
		release, wrong := make(chan struct{}), errors.New("wrong")
		n.stopping.steps.run("the disk", func() error { <-release; return wrong })
		taken := false
		n.stopping.steps.run("the port", func() error { taken = true; return nil })
		if got := n.stopping.steps.String(); !taken || got != "waiting for the disk" {
			t.Errorf("status = %q, next step ran = %v, want waiting for the disk and true",
				got, taken)
		}
		close(release)
		if err := n.stopping.steps.wait(); !errors.Is(err, wrong) {
			t.Error(err)
		}
		if got := n.stopping.steps.String(); got != "waiting for the port" {
			t.Errorf("status between steps = %q, want waiting for the port", got)
		}
	})
}
