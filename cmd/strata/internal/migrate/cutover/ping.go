package cutover

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

const (
	// heartbeatInterval is the interval between two pings.
	heartbeatInterval = 500 * time.Millisecond
	// silenceLimit is how long a coordinator or a server may be silent before it counts as lost.
	silenceLimit = 5 * time.Second
	// recentContact is how recently a majority must have responded for a coordinator to treat a
	// missing response as a failure. It is below silenceLimit, because servers that fall silent
	// together do not reach that limit at the same instant.
	recentContact = silenceLimit / 2
)

var errSilent = errors.New("the server has stopped responding")

// ping requests a server's status every heartbeatInterval until ctx ends, and calls alive after
// each response. The requests overlap, so that a slow link does not reduce their rate.
func (c *Coordinator) ping(ctx context.Context, name string, alive func()) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for retry.Sleep(ctx, heartbeatInterval) == nil {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, silenceLimit)
			defer cancel()
			if _, err := c.call(ctx, name, Request{Step: StepStatus}); err == nil {
				alive()
			}
		})
	}
}

// cancelIfSilent pings a server until ctx ends, and calls cancel with errSilent if it does not
// respond for silenceLimit. This distinguishes a slow server from a lost host, whose connections
// can stay open for minutes. alive reports any other sign of life. The caller must wait for work.
//
// A coordinator that is cut off from the majority gives up on no server: it could not act on the
// failure, and the fault may be its own link.
func (c *Coordinator) cancelIfSilent(
	ctx context.Context, cancel context.CancelCauseFunc, name string, work *sync.WaitGroup,
) (alive func()) {
	silence := time.NewTimer(silenceLimit)
	alive = func() { silence.Reset(silenceLimit) }
	work.Go(func() { c.ping(ctx, name, alive) })
	work.Go(func() {
		defer silence.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-silence.C:
			}
			if !c.isCutOff(recentContact) {
				cancel(errSilent)
				return
			}
			silence.Reset(silenceLimit)
		}
	})
	return alive
}

// blameSilence returns errSilent if cancelIfSilent has ended ctx and so caused err, or else err.
func blameSilence(ctx context.Context, err error) error {
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		return errSilent
	}
	return err
}
