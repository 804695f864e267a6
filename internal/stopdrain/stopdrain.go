// Package stopdrain drains the instances that a stopping agent or member has registered for the
// applications on its host, because that host may be shutting down.
package stopdrain

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	reason = "the agent on its host is stopping"
	// recheck is the delay before the second check for ready instances elsewhere, because other
	// processes may be stopping and draining theirs at the same time.
	recheck = 250 * time.Millisecond
)

// Mark sets the ready instances among local, which is keyed by ID, to Draining.
//
// If service is not nil, the process may only be restarting, so Mark leaves the instances ready
// unless that watcher has a ready instance elsewhere.
func Mark(ctx context.Context, local map[string]*discovery.Registration, service *discovery.Watcher) {
	needed := func() bool { return service != nil && !isReadyElsewhere(service.Set(), local) }
	if needed() {
		return
	}
	var work sync.WaitGroup
	defer work.Wait()
	for _, reg := range local {
		work.Go(func() {
			// If an update fails, callers still stop using the instance when its session expires.
			var before discovery.Instance
			_ = reg.Update(ctx, func(i *discovery.Instance) {
				before = *i
				if i.State.TakesCalls() {
					i.State, i.Since, i.By, i.Why = discovery.Draining, time.Now(), "", reason
				}
			})
			if service == nil || retry.Sleep(ctx, recheck) != nil || !needed() {
				return
			}
			_ = reg.Update(ctx, func(i *discovery.Instance) {
				if i.By == "" && i.Why == reason {
					i.State, i.Since, i.Why = before.State, time.Now(), before.Why
				}
			})
		})
	}
}

func isReadyElsewhere(s *discovery.Set, local map[string]*discovery.Registration) bool {
	for i := range s.All() {
		if local[i.ID] == nil && i.State.TakesCalls() {
			return true
		}
	}
	return false
}
