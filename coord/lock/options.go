package lock

import (
	"context"
	"time"
)

// Option configures a lock, an election or any other type in this package.
type Option func(*options)

type options struct {
	identifier []byte
	curator    bool
	latch      bool
	policy     policy
}

func newOptions(opts []Option) options {
	o := options{identifier: []byte{}}
	for _, set := range opts {
		set(&o)
	}
	return o
}

// Identifier sets the contender's display name, which is stored as the data of its znode. Operators
// and kazoo's contenders() method see this name. The default is empty.
func Identifier(name string) Option { return func(o *options) { o.identifier = []byte(name) } }

// CuratorNames selects Curator's znode names and layouts. Use it for recipes that are shared with
// Curator clients. See the package documentation for details.
func CuratorNames() Option { return func(o *options) { o.curator = true } }

// LatchNames selects the znode names of Curator's LeaderLatch. Use it for an [Election] that is
// shared with LeaderLatch clients.
func LatchNames() Option { return func(o *options) { o.latch = true } }

// policy determines when a holder gives up its lock voluntarily. With the zero value, it keeps the
// lock for as long as is safe.
type policy struct {
	yields bool          // give up the lock after grace in jeopardy
	grace  time.Duration // zero means immediately

	check    func(context.Context) error // health check; nil if none
	every    time.Duration
	failures int
}

// YieldAtExpiry keeps the lock until just before the cluster could grant it to another contender.
// This is the default. The holder survives leader elections and short network outages, but after a
// longer outage the next contender must wait for the session timeout.
func YieldAtExpiry() Option { return func(o *options) { o.policy.yields = false } }

// YieldOnDisconnect gives up the lock as soon as the holder's session renewals are late
// ([InJeopardy]). Use it for work that must stop when the holder loses contact with the cluster.
// Other contenders can acquire the lock once the holder reconnects or its session expires.
func YieldOnDisconnect() Option { return YieldAfter(0) }

// YieldAfter gives up the lock once the holder's session renewals have been late ([InJeopardy])
// continuously for the grace period.
func YieldAfter(grace time.Duration) Option {
	return func(o *options) { o.policy.yields, o.policy.grace = true, max(grace, 0) }
}

// Healthy gives up the lock after a health check has failed the given number of consecutive times,
// so that a healthy process can take over from one that is running but cannot work.
//
// While the lock is held, the check runs at the given interval, never concurrently. Its context is
// canceled after that interval or when the lock ends, and it must then return. A call that takes
// longer counts as a failure, but if it then succeeds, that still resets the count of failures. An
// interval that is not positive defaults to one second, and a number of failures below 1 defaults
// to 1.
func Healthy(check func(ctx context.Context) error, every time.Duration, failures int) Option {
	if every <= 0 {
		every = time.Second
	}
	return func(o *options) {
		o.policy.check, o.policy.every, o.policy.failures = check, every,
			max(failures, 1)
	}
}
