package filesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

const (
	defaultHookTimeout = time.Minute
	maxHookTimeout     = 24 * time.Hour
	// shutdownGrace is how long the reload of an update and that of its rollback may continue, in
	// total, after the Syncer's context is canceled. It is independent of Config.HookTimeout.
	shutdownGrace = time.Minute
)

var errStopping = errors.New("the command was interrupted because file sync is stopping")

// withholdsOutput reports whether the output of hooks could quote a protected value. That is also
// so for a reload that a previous process has left pending, until the values have been read.
func (s *Syncer) withholdsOutput() bool { return s.protected || !s.rendered }

// runHook runs a check or reload command in a shell. It kills the command's process group after
// Config.HookTimeout, or when ctx is done.
func (s *Syncer) runHook(ctx context.Context, command string, output io.Writer, env ...string) error {
	limited, cancel := context.WithTimeout(ctx, s.cfg.HookTimeout)
	defer cancel()
	c := exec.CommandContext(limited, "sh", "-c", command)
	c.Env = append(os.Environ(), env...)
	c.WaitDelay = time.Second // then kill the shell itself, in case it has left its group
	killGroupOnCancel(c)
	if s.withholdsOutput() {
		output = io.Discard
	}
	err := runWithOutput(c, output)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		err = errStopping
	case limited.Err() != nil:
		err = fmt.Errorf("the command timed out after %v: raise --hook-timeout if it needs longer", s.cfg.HookTimeout)
	case s.withholdsOutput():
		err = fmt.Errorf("%w (the output could quote a protected value: to read it, redirect it to a file)", err)
	}
	return fmt.Errorf("%s: %w", command, err)
}

// withGrace returns a context that is canceled once ctx has been done for the given time. Reloads
// use it, because an interrupted restart could leave the service down.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		select {
		case <-ctx.Done():
		case <-extended.Done():
			return
		}
		select {
		case <-time.After(grace):
		case <-extended.Done():
		}
	}()
	return extended, func() {
		cancel()
		<-done
	}
}
