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
)

var errSilent = errors.New("the server has stopped responding")

// ping requests a server's status every heartbeatInterval until ctx ends, and calls alive after
// each response. The requests overlap, so that a slow link does not reduce their rate.
func (c *Coordinator) ping(ctx context.Context, name string, alive func()) {
	var calls sync.WaitGroup
	defer calls.Wait()
	q := &Request{Step: StepStatus, Peers: c.Peers, Version: protocolVersion, Heartbeat: c.heartbeats}
	for retry.Sleep(ctx, heartbeatInterval) == nil {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, silenceLimit)
			defer cancel()
			if _, err := c.Transport.Call(ctx, name, q); err == nil {
				alive()
			}
		})
	}
}

// cancelIfSilent pings a server until ctx ends, and calls cancel with errSilent if it does not
// respond for silenceLimit. This distinguishes a slow server from a lost host, whose connections
// can stay open for minutes. alive reports any other sign of life. The caller must wait for work.
func (c *Coordinator) cancelIfSilent(
	ctx context.Context, cancel context.CancelCauseFunc, name string, work *sync.WaitGroup,
) (alive func()) {
	silence := time.AfterFunc(silenceLimit, func() { cancel(errSilent) })
	alive = func() { silence.Reset(silenceLimit) }
	work.Go(func() {
		defer silence.Stop()
		c.ping(ctx, name, alive)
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
