package cli

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

// serverWriteTimeout is how long a server waits to print a line that is not part of its log.
const serverWriteTimeout = time.Second

// ProtectServerOutput keeps a server running, and lets it exit, if the reader of its output stalls
// or exits. It affects the few lines that cmd prints, including its final error. It returns the
// original standard error for the server's log, which has its own queue.
//
// Other commands must not call it: they are meant to end by SIGPIPE, as in "strata ls | head".
func ProtectServerOutput(cmd *cobra.Command) (logOutput io.Writer) {
	// Unlike signal.Ignore, this is not inherited by child processes. It lasts until the exit.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	logOutput = cmd.ErrOrStderr()
	cmd.SetOut(&serverWriter{to: cmd.OutOrStdout()})
	cmd.SetErr(&serverWriter{to: logOutput})
	return logOutput
}

// serverWriter treats a stalled or closed pipe as a success. A write that has timed out continues
// in the background, and later writes follow it in order without being waited for.
type serverWriter struct {
	to io.Writer

	mu       sync.Mutex
	previous chan struct{} // closed when the latest write has returned; guarded by mu
}

func (w *serverWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	previous, done, line := w.previous, make(chan struct{}), slices.Clone(b)
	w.previous = done
	timeout := serverWriteTimeout
	if previous != nil && !isClosed(previous) {
		timeout = 0
	}
	var err error
	go func() { // not joined after a timeout, because a write cannot be interrupted
		defer close(done)
		if previous != nil {
			<-previous
		}
		_, err = w.to.Write(line)
	}()
	select {
	case <-done:
		if err != nil && !errors.Is(err, syscall.EPIPE) {
			return 0, err
		}
	case <-time.After(timeout):
	}
	return len(b), nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
