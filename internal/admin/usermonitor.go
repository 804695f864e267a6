package admin

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/retry"
)

// userCheckInterval is how often idle streams check whether the users have changed.
const userCheckInterval = time.Second

// userMonitor detects changes of the users. All streams share its copy of them, and its timer.
type userMonitor struct {
	access *Access
	latest atomic.Pointer[[]User]
	waits  longpoll.Groups[*[]User, struct{}]
}

// snapshot returns the current users. A different pointer means that they may have changed.
func (m *userMonitor) snapshot() *[]User {
	users, latest := m.access.currentUsers(), m.latest.Load()
	if latest == nil || !slices.Equal(users, *latest) {
		latest = new(slices.Clone(users))
		m.latest.Store(latest)
	}
	return latest
}

// awaitChange blocks until snapshot differs from seen, or ctx is done.
func (m *userMonitor) awaitChange(ctx context.Context, seen *[]User) error {
	_, err := m.waits.Do(ctx, seen, longpoll.Work[struct{}]{
		Wait: func(ctx context.Context) error {
			for {
				if err := retry.Sleep(ctx, userCheckInterval); err != nil || m.snapshot() != seen {
					return err
				}
			}
		},
	})
	return err
}
