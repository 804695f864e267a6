package discovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/stopsignal"
)

const (
	// drainPropagation is the time allowed for callers to learn that an instance is leaving.
	drainPropagation = time.Second
	// drainWriteTimeout limits how long Drain tries to publish the Draining state. It is longer
	// than a leader election.
	drainWriteTimeout = 3 * time.Second
)

// Drain shuts an instance down gracefully, so that no caller sees an error. It sets the state to
// Draining, which sends new requests elsewhere. One second later it deregisters the instance, for
// clients that ignore states. After another second it calls finish, which should wait for in-flight
// requests, as http.Server.Shutdown does. finish may be nil.
//
// If ctx is done, Drain skips the remaining delays and still calls finish. If the Draining state
// cannot be published within three seconds, Drain calls finish immediately and returns an error
// that wraps context.DeadlineExceeded. It also returns any error from finish or Close.
func (r *Registration) Drain(ctx context.Context, finish func(context.Context) error) error {
	end := func() error {
		if finish == nil {
			return nil
		}
		if err := finish(ctx); err != nil {
			return fmt.Errorf("drain instance %s: %w", r.path, err)
		}
		return nil
	}
	markCtx, cancel := context.WithTimeout(ctx, drainWriteTimeout)
	defer cancel()
	markErr := r.update(markCtx, func(i *Instance) {
		if i.State != Draining {
			i.State, i.Since, i.By, i.Why = Draining, time.Now(), "", "shutting down"
		}
	})
	// ErrReplaced is not a failure: another session has taken over the instance ID, so this
	// registration no longer receives requests.
	if markErr != nil && !errors.Is(markErr, ErrReplaced) {
		return errors.Join(markErr, end(), r.Close())
	}
	called := r.Registered()
	if called {
		_ = retry.Sleep(ctx, drainPropagation)
	}
	err := r.Close()
	if called {
		_ = retry.Sleep(ctx, drainPropagation)
	}
	return errors.Join(err, end())
}

// DrainAtSignal blocks until the process receives one of the signals or ctx is done, and then calls
// [Registration.Drain] with the given timeout. The finish function must honor its context for that
// timeout to hold. The default signals are SIGTERM and os.Interrupt. A process with several
// instances should call it concurrently for each of them. It is typically the last call in main:
//
//	return reg.DrainAtSignal(ctx, 25*time.Second, server.Shutdown)
//
// A signal within a second of the first is ignored, because supervisors often send a duplicate. A
// later one terminates the process, unless the application catches it too.
func (r *Registration) DrainAtSignal(
	ctx context.Context, within time.Duration, finish func(context.Context) error,
	signals ...os.Signal,
) error {
	if len(signals) == 0 {
		signals = []os.Signal{syscall.SIGTERM, os.Interrupt}
	}
	ended, stop := stopsignal.NotifyContext(ctx, signals...)
	<-ended.Done()
	stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	return r.Drain(ctx, finish)
}
