package discovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

const (
	// noticeTime is how long callers have to hear that an instance goes.
	noticeTime = time.Second
	// tellTime bounds how long Drain tries to tell them: longer than an election.
	tellTime = 3 * time.Second
)

// Drain takes the instance out of use without an error for any caller. It marks the instance as
// Draining, so that callers begin their next calls elsewhere, and unregisters it a second later,
// for callers that know no states. After another second it calls finish, which waits for the calls
// under way: http.Server.Shutdown, for example. finish may be nil.
//
// When ctx ends, it goes on at once, so that finish can end what is left. If callers can't be told
// within three seconds, it calls finish then, which needs the time that is left. Errors: those of
// finish and Close; context.DeadlineExceeded, if callers could not be told.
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
	telling, cancel := context.WithTimeout(ctx, tellTime)
	defer cancel()
	told := r.Update(telling, func(i *Instance) {
		if i.State != Draining {
			i.State, i.Since, i.By, i.Why = Draining, time.Now(), "", "it ends"
		}
	})
	if told != nil && !errors.Is(told, ErrReplaced) { // then nobody calls it by this registration
		return errors.Join(told, end(), r.Close())
	}
	called := r.Registered()
	if called {
		_ = retry.Sleep(ctx, noticeTime)
	}
	err := r.Close()
	if called {
		_ = retry.Sleep(ctx, noticeTime)
	}
	return errors.Join(err, end())
}

// DrainAtSignal waits until this process gets one of the signals, or ctx ends, and then drains the
// instance: see [Registration.Drain]. That takes no longer than within, if finish heeds its
// context. Without signals, it is SIGTERM or an interrupt. A program with several instances calls
// it for each, at the same time. It is meant as the last call of main:
//
//	return reg.DrainAtSignal(ctx, 25*time.Second, server.Shutdown)
func (r *Registration) DrainAtSignal(
	ctx context.Context, within time.Duration, finish func(context.Context) error,
	signals ...os.Signal,
) error {
	if len(signals) == 0 {
		signals = []os.Signal{syscall.SIGTERM, os.Interrupt}
	}
	ended, stop := signal.NotifyContext(ctx, signals...)
	<-ended.Done()
	stop() // a second signal ends the process
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	return r.Drain(ctx, finish)
}
