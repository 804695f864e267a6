package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Option configures [Bind].
type Option[T any] func(*Value[T])

// options holds the settings of a Value. They are immutable once Bind has applied them.
type options[T any] struct {
	initial    *T // the default, or a zero value; never nil after complete
	hasDefault bool
	identities []tiers.Identity
	overrides  []variables   // later entries take precedence
	maxAge     time.Duration // 0 means no limit
	fallback   func(last T) T
	health     func(now T) error // set by WithHealth; may be nil
	metrics    []metric

	fieldDefaults *T // nil without WithFieldDefaults
}

// WithDefault sets the value that Load returns until the znode holds a valid document. With a
// default, Bind succeeds even if the current document cannot be decoded. The default does not apply
// to individual fields that a document omits; use [WithFieldDefaults] for that.
func WithDefault[T any](v T) Option[T] {
	return func(b *Value[T]) { b.initial, b.hasDefault = &v, true }
}

const (
	// defaultStaleAfter is the age at which a value is reported as stale. It is longer than a
	// leader election or an agent's failover to another member.
	defaultStaleAfter = 5 * time.Second
	// minMaxAge is the lowest limit that WithMaxAge accepts. Values can reach this age in a healthy
	// cluster.
	minMaxAge = 2 * time.Second
)

// WithMaxAge limits how stale a value may become. If no member with quorum has confirmed the value
// within the given age, which must be at least 2 seconds, [Status.Expired] is set and [Group.Ready]
// fails. Until the value is confirmed again, Load returns a fallback, which the given function
// computes from the last valid value. If the function is nil, Load keeps returning the last valid
// value:
//
//	config.WithMaxAge[Limits](time.Minute, nil)
//
// The function must not block, and must not modify the maps and slices of its argument.
func WithMaxAge[T any](age time.Duration, then func(last T) T) Option[T] {
	return func(b *Value[T]) { b.maxAge, b.fallback = age, then }
}

// WithIdentity reads and writes the znode with the given identities, which gives access to a znode
// that is protected by an ACL. If Set or Update creates the znode, only these identities can access
// it. See [Digest].
func WithIdentity[T any](ids ...tiers.Identity) Option[T] {
	return func(b *Value[T]) { b.identities = ids }
}

// complete validates the options and applies defaults.
func (o *options[T]) complete() error {
	if o.initial == nil {
		o.initial = new(T)
	}
	if o.maxAge != 0 && o.maxAge < minMaxAge {
		return fmt.Errorf("%w: WithMaxAge(%v): want at least %v, because values can reach that age in a healthy cluster", tiers.ErrBadArguments, o.maxAge, minMaxAge)
	}
	if err := errors.Join(o.override(new(T)), checkMetrics(o.metrics)); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	return nil
}

// staleAfter returns the age at which Err reports the value as stale.
func (o *options[T]) staleAfter() time.Duration {
	if o.maxAge != 0 {
		return min(o.maxAge, defaultStaleAfter)
	}
	return defaultStaleAfter
}

// initialValue returns the value to use before there is a valid document: the default, with
// overrides from the environment and flags applied.
func (o *options[T]) initialValue() *T {
	if len(o.overrides) == 0 {
		return o.initial
	}
	v := deepCopy(o.initial) // an override writes through pointers
	_ = o.override(v)        // already validated by complete
	return v
}
