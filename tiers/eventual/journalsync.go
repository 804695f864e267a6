package eventual

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// sync blocks until the queued records are on disk.
func (j *journal) sync(ctx context.Context) error {
	if j == nil {
		return nil
	}
	healthy := make(chan bool, 1)
	select {
	case j.syncs <- healthy:
	case <-j.done:
		return errClosed
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
	select {
	case ok := <-healthy:
		if !ok {
			return fmt.Errorf("eventual: write %s: %w: the member's log names the disk error",
				j.path, tiers.ErrUnavailable)
		}
		return nil
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
}
