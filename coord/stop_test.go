package coord

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A member stops in time although something never returns, and all else of it has stopped.
func TestStopIsBounded(t *testing.T) {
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
	s.Go(func(context.Context) { <-callback }) // it is given up
	n.member().work.Go(func() { <-disk })
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := n.Shutdown(ctx); !errors.Is(err, ErrStillStopping) ||
		!errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(),
		"waiting for the ") {
		t.Errorf("while a disk hangs: %v", err)
	}
	if _, err := Open(t.Context(), c); !errors.Is(err, ErrDirInUse) {
		t.Errorf("another start meanwhile: %v", err)
	}
	close(disk)
	if err := n.Close(); err != nil {
		t.Errorf("then: %v", err)
	}
	n, err = Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

// A step that hangs keeps no other from being taken, and is named.
func TestStepsOfAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(Node)
		release, wrong := make(chan struct{}), errors.New("wrong")
		n.stopping.steps.run("the disk", func() error { <-release; return wrong })
		taken := false
		n.stopping.steps.run("the port", func() error { taken = true; return nil })
		if got := n.stopping.steps.String(); !taken || got != "waiting for the disk" {
			t.Errorf("%q, the next one taken: %v", got, taken)
		}
		close(release)
		if err := n.stopping.steps.wait(); !errors.Is(err, wrong) {
			t.Error(err)
		}
		if got := n.stopping.steps.String(); got != "waiting for the port" {
			t.Errorf("between two steps: %q", got)
		}
	})
}
