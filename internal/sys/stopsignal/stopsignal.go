// Package stopsignal handles the signals that request a graceful shutdown.
//
// The first signal starts the shutdown, and a later one terminates the process. One request often
// arrives twice, however: timeout(1) signals both its child and its process group, and systemd
// signals every process of a unit, including wrappers that forward the signal. A signal that
// closely follows the first is therefore ignored.
package stopsignal

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"time"
)

// RepeatWindow is the time after a signal during which another one counts as its duplicate.
const RepeatWindow = time.Second

// NotifyContext is like [signal.NotifyContext], but also stops catching the signals once the
// context is done. If a signal has arrived, that is delayed by RepeatWindow, even if the caller
// calls stop earlier.
func NotifyContext(
	parent context.Context, signals ...os.Signal,
) (ctx context.Context, stop context.CancelFunc) {
	received := make(chan os.Signal, 1)
	signal.Notify(received, signals...)
	ctx, cancel := signal.NotifyContext(parent, signals...)
	stop = sync.OnceFunc(func() {
		cancel() // waits until a signal in flight has reached all channels
		if len(received) == 0 {
			signal.Stop(received)
			return
		}
		time.AfterFunc(RepeatWindow, func() { signal.Stop(received) })
	})
	context.AfterFunc(ctx, stop)
	return ctx, stop
}
