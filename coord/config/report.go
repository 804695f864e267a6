package config

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/recipe/stage"
)

// WithHealth sets a health check that runs while this host is a canary for a new value. An error
// rolls the release back on all hosts. The check is called about once a second and must not block.
// It must not call [Group.Snapshot], which waits for its result.
//
//	config.WithHealth(func(Features) error {
//		if share := failed.Rate() / calls.Rate(); share > 0.05 {
//			return fmt.Errorf("%.0f%% of requests are failing", 100*share)
//		}
//		return nil
//	})
//
// The text of the error appears in the release log only if all values of the release are
// world-readable.
func WithHealth[T any](f func(now T) error) Option[T] {
	return func(b *Value[T]) { b.health = f }
}

// healthTTL is how long a canary's health check result is valid. If a check hangs, the host
// therefore stops counting as healthy.
const healthTTL = 3 * time.Second

// redactFailure describes err without any text that could derive from a value, including keys.
func redactFailure(err error) string {
	var (
		decode *DecodeError
		field  *FieldError
		breach *breachError
	)
	switch {
	case errors.Is(err, errProtected):
		return errProtected.Error() + stage.Redacted
	case errors.As(err, &breach):
		return fmt.Sprintf("the rollout's metric condition %v is violated%s", breach.condition, stage.Redacted)
	case !errors.As(err, &decode):
		return stage.Rejected
	case errors.As(err, &field) && field.Line > 0:
		return fmt.Sprintf("decode %s: error at line %d%s", decode.Path, field.Line, stage.Redacted)
	}
	return fmt.Sprintf("decode %s: invalid document%s", decode.Path, stage.Redacted)
}

// reportHealth runs the health checks if this host is a canary for a new value, and sends the
// result to the rollout controller. Only the Value's run goroutine calls it.
func (v *Value[T]) reportHealth(ctx context.Context) {
	s := v.staging
	c := s.canary
	if s.shown == nil {
		v.checked.Store(nil)
	}
	if c == nil {
		return
	}
	v.mu.Lock()
	// While a read is pending, such as during a download, the decoded value and its error still
	// describe the previous version, so the checks are skipped.
	err, good, loaded := v.known.bad, v.good, !v.known.due
	v.mu.Unlock()
	staged, active := s.isShown(), c.state() != canaryEnded
	u := usage{changes: []int{s.change}, expires: time.Now().Add(healthTTL)}
	if staged && loaded && active {
		if err == nil {
			u.metrics, err = s.measure()
		}
		if err == nil && v.health != nil {
			err = v.health(*good)
		}
		if err != nil {
			c.recordFailure(ctx, err)
		}
		// If the release deletes the znode, Load keeps returning the previous value, so passing
		// checks do not show that the deletion is safe.
		u.healthy = len(c.breaches) == 0 && !s.shown.deleted
	}
	if staged && loaded {
		v.checked.Store(&checkResult{s.shown, c.failure != "" && active})
	}
	if loaded {
		c.setApplied(ctx, staged)
	}
	c.publish(ctx, u)
}
