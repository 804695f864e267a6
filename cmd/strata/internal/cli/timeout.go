package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

// longRunning lists the commands that a time limit must not interrupt: servers, and commands that
// hold a lock or a registration, or that supervise other processes.
var longRunning = []string{
	"strata serve", "strata agent", "strata lock", "strata migrate", "strata config sync",
	"strata services register",
}

// AddTimeouts adds --timeout to every command at or below cmd that sends requests to a cluster. It
// also makes those commands report a long wait for stdin.
func AddTimeouts(cmd *cobra.Command) {
	if slices.Contains(longRunning, cmd.CommandPath()) {
		return
	}
	for _, sub := range cmd.Commands() {
		AddTimeouts(sub)
	}
	run := cmd.RunE
	if run == nil || cmd.Flag("members") == nil && cmd.Flag("admin") == nil {
		return
	}
	var limit time.Duration
	DurationVar(cmd.Flags(), &limit, "timeout", 0,
		"stop the command after this `DURATION`, such as 10s (default: no overall limit)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if stdin, ok := cmd.InOrStdin().(fs.File); ok {
			cmd.SetIn(ReportInputWaits(cmd.ErrOrStderr(), "stdin", stdin))
		}
		if limit < 0 {
			return fmt.Errorf("--timeout %v: want a positive duration, or 0 for no limit", limit)
		} else if limit == 0 {
			return run(cmd, args)
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), limit)
		defer cancel()
		cmd.SetContext(ctx)
		if stdin, ok := cmd.InOrStdin().(fs.File); ok {
			cmd.SetIn(timedInput{stdin, ctx})
		}
		err := run(cmd, args)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("timed out after %v (--timeout): %w", limit, err)
		}
		return err
	}
}

// awaitInput returns the result of read, which may read a pipe, or fails once ctx is done.
// Opening or reading a pipe cannot be interrupted portably, so read is then abandoned: it ends with
// the pipe or the process.
func awaitInput[T any](ctx context.Context, read func() (T, error)) (T, error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		var none T
		return none, fmt.Errorf("wait for input: %w", ctx.Err())
	}
}

// timedInput is a stream whose reads fail once ctx is done.
type timedInput struct {
	fs.File
	ctx context.Context
}

func (in timedInput) Read(p []byte) (int, error) { return Interruptible(in.ctx, in.File).Read(p) }

// Interruptible returns a reader whose reads fail once ctx is done. A command that catches SIGINT
// and SIGTERM needs it for a terminal or a pipe, or it would ignore them until more input arrives.
func Interruptible(ctx context.Context, r io.Reader) io.Reader { return interruptibleReader{r, ctx} }

type interruptibleReader struct {
	r   io.Reader
	ctx context.Context
}

func (in interruptibleReader) Read(p []byte) (int, error) {
	size := min(len(p), 64<<10)
	b, err := awaitInput(in.ctx, func() ([]byte, error) {
		b := make([]byte, size) // an abandoned read must not write to p
		n, err := in.r.Read(b)
		return b[:n], err
	})
	return copy(p, b), err
}
