package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/internal/sys/errno"
)

const (
	// serverWriteTimeout is how long a server waits to print a line that is not part of its log.
	serverWriteTimeout = time.Second
	// maxPendingWrites limits the writes that wait for a stalled output. Later ones are dropped.
	maxPendingWrites = 1000
)

// ProtectServerOutput keeps a server running, and lets it exit, if the reader of its output stalls
// or exits. It affects the lines that cmd prints, including its final error. It returns the original
// standard error, for a log that has its own queue and for child processes.
//
// Commands that hold a lock, a registration or files on behalf of a service count as servers. Those
// whose job is their output must not call it, because they are meant to end by SIGPIPE, as in
// "strata ls | head".
func ProtectServerOutput(cmd *cobra.Command) (logOutput io.Writer) {
	// Unlike signal.Ignore, this is not inherited by child processes. It lasts until the exit.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	logOutput = cmd.ErrOrStderr()
	cmd.SetOut(&serverWriter{to: cmd.OutOrStdout()})
	cmd.SetErr(&serverWriter{to: logOutput})
	running := commandOf(cmd.Context())
	running.stderr = cmd.ErrOrStderr()
	cmd.SetContext(context.WithValue(cmd.Context(), effectKey{}, running))
	return logOutput
}

// serverWriter treats a stalled or closed pipe as a success. A write that has timed out continues
// in the background, and later writes follow it in order without being waited for.
type serverWriter struct {
	to      io.Writer
	pending atomic.Int32 // writes that have not returned

	mu       sync.Mutex
	previous chan struct{} // closed when the latest write has returned; guarded by mu
}

func (w *serverWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier := w.pending.Load()
	if earlier >= maxPendingWrites {
		return len(b), nil
	}
	w.pending.Add(1)
	previous, done, line := w.previous, make(chan struct{}), slices.Clone(b)
	w.previous = done
	var err error
	go func() { // not joined after a timeout, because a write cannot be interrupted
		defer close(done)
		defer w.pending.Add(-1)
		if previous != nil {
			<-previous
		}
		_, err = w.to.Write(line)
	}()
	if earlier > 0 {
		return len(b), nil
	}
	select {
	case <-done:
		if err != nil && !errno.Is(err, syscall.EPIPE) {
			return 0, err
		}
	case <-time.After(serverWriteTimeout):
	}
	return len(b), nil
}
