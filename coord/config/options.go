package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Option changes how Bind works.
type Option[T any] func(*Value[T])

// options are what the options of a Value say. They are constant once Bind has read them.
type options[T any] struct {
	initial    *T // the default, or a zero value; never nil after complete
	hasDefault bool
	identities []tiers.Identity
	overrides  []variables   // the last one counts most
	maxAge     time.Duration // 0: no bound
	then       func(last T) T
	health     func(now T) error // nil: see WithHealth
	metrics    []metric

	fieldDefaults *T // nil without WithFieldDefaults
}

// WithDefault is what Load returns until the znode holds a good value. With it, Bind succeeds also
// when what the znode holds now can't be decoded. It does not apply to fields that a document
// omits: see [WithFieldDefaults].
func WithDefault[T any](v T) Option[T] {
	return func(b *Value[T]) { b.initial, b.hasDefault = &v, true }
}

const (
	// doubtAfter is the age beyond which a value is said to be old. Elections, and an agent's way
	// to another member, take less.
	doubtAfter = 5 * time.Second
	// leastMaxAge is what a cluster in which all is well keeps to.
	leastMaxAge = 2 * time.Second
)

// WithMaxAge decides what happens when a value may be older than age, as no member with a majority
// could be asked for so long. Then [Status.Expired] is set, [Group.Ready] fails, and Load returns
// what then makes of the last good value, until there is news of the znode. A nil then keeps the
// last good value: WithMaxAge[Limits](time.Minute, nil).
//
// then must return at once. It must not change what its argument refers to. age is at least 2s.
func WithMaxAge[T any](age time.Duration, then func(last T) T) Option[T] {
	return func(b *Value[T]) { b.maxAge, b.then = age, then }
}

// WithIdentity reads and writes the znode as these identities, so that it may be one that an access
// control list protects. A znode that Set or Update creates belongs to them alone. See [Digest].
func WithIdentity[T any](ids ...tiers.Identity) Option[T] {
	return func(b *Value[T]) { b.identities = ids }
}

// complete checks the options and fills in what they leave open.
func (o *options[T]) complete() error {
	if o.initial == nil {
		o.initial = new(T)
	}
	if o.maxAge != 0 && o.maxAge < leastMaxAge {
		return fmt.Errorf("%w: WithMaxAge(%v): want at least %v, as a value can be as old as that "+
			"while all is well", tiers.ErrBadArguments, o.maxAge, leastMaxAge)
	}
	if err := errors.Join(o.override(new(T)), checkMetrics(o.metrics)); err != nil {
		return fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	return nil
}

// doubt is the age beyond which Err says that the value may be old.
func (o *options[T]) doubt() time.Duration {
	if o.maxAge != 0 {
		return min(o.maxAge, doubtAfter)
	}
	return doubtAfter
}

// beginning is what Load returns before there is a good value: the default with what the
// environment and flags say.
func (o *options[T]) beginning() *T {
	if len(o.overrides) == 0 {
		return o.initial
	}
	v := *o.initial
	_ = o.override(&v) // complete has tried it
	return &v
}
