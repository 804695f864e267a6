package config

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/tiers"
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

// reports tells the rollout controller how one Value or Reader fares with one release. Fields that
// mu does not guard belong to the goroutine that reads the values.
type reports struct {
	tier  tiers.Tier // carries the identities that read the values
	beats *heartbeats
	host  stage.Host
	key   heartbeatKey

	usage    usage                         // the most recently published usage
	applied  bool                          // a staged value has been in use
	denied   bool                          // the cluster denied permission to write the heartbeat
	failure  string                        // the first failure, safe to publish
	breaches map[stage.Condition]time.Time // the start of each ongoing violation

	mu   sync.Mutex
	sent map[stage.Mark]bool // includes reports in flight; guarded by mu
}

func (p *plans) newReports(h stage.Host, release string, ids ...tiers.Identity) *reports {
	return &reports{
		tier: tiers.As(p.tier, ids...), beats: &p.beats, host: h,
		key:      heartbeatKey{release, fmt.Sprintf("%q", ids)},
		breaches: make(map[stage.Condition]time.Time), sent: make(map[stage.Mark]bool),
	}
}

// close stops the heartbeat.
func (to *reports) close() { to.beats.remove(to) }

// publish sends this host's current usage and health to the rollout controller, and resends earlier
// reports that were lost. The first call on a canary waits for the heartbeat to be stored, so that
// the controller notices even an immediate crash.
func (to *reports) publish(ctx context.Context, r *stage.Release, u usage) {
	canary := r.Has.Has(r.Name, to.host)
	switch {
	case r.State != stage.Staged:
		to.close()
		return
	case to.host.Name == "" || !canary && !r.Tells.Has(r.Name, to.host):
		return
	}
	to.send(ctx, stage.Uses, func() []byte {
		data, _ := json.Marshal( // strings always encode
			stage.Report{Labels: to.host.Labels, Addrs: addresses(), Heartbeats: true})
		return data
	})
	if to.failure != "" {
		u.healthy = false
		to.send(ctx, stage.DoesBad, func() []byte { return []byte(to.failure) })
	} else if to.applied {
		to.send(ctx, stage.HasNew, nil)
	}
	for _, name := range u.metrics {
		to.send(ctx, stage.Measures(name), nil) // needed by a controller that runs 0.2.0
	}
	to.usage = u
	if h := to.beats.update(to, u, r.Heartbeat); canary {
		select {
		case <-h.registered:
			to.denied = h.denied.Load()
		case <-ctx.Done():
		}
	}
}

// setApplied records whether the application uses the release's new values. After a rollback, it
// tells the rollout controller once the application has returned to the old ones.
func (to *reports) setApplied(ctx context.Context, r *stage.Release, applied bool) {
	to.applied = to.applied || applied
	if to.applied && !applied && r.State == stage.Back && to.host.Name != "" {
		to.send(ctx, stage.WentBack, nil)
	}
}

// fail records err as the reason to roll back release r. Errors often quote the configuration, and
// the report is public. It is therefore redacted unless the release's values and the given input
// znodes are all world-readable.
func (to *reports) fail(ctx context.Context, r *stage.Release, err error, inputs ...string) {
	if to.failure != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	reason := redactFailure(err)
	if r.IsPublic(ctx, to.tier, inputs...) {
		reason = err.Error()
	}
	to.failure = cmp.Or(stage.TrimReason(reason), "no reason given")
}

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

// send reports an event to the rollout controller by creating a znode, at most once for each kind
// of event. If data is nil, the znode is empty.
func (to *reports) send(ctx context.Context, m stage.Mark, data func() []byte) {
	to.mu.Lock()
	sent := to.sent[m]
	to.sent[m] = true
	to.mu.Unlock()
	if sent {
		return
	}
	op := tiers.Op{Kind: tiers.OpCreate, Path: stage.ReportPath(to.key.release, to.host.Name, m),
		Mode: tiers.Persistent, ACL: tiers.OpenACL}
	if data != nil {
		op.Data = data()
	}
	// Ignore cancellation, so that the report reaches the rollout controller even if Bind fails in
	// the meantime.
	to.tier.Submit(context.WithoutCancel(ctx),
		tiers.Txn{Ops: []tiers.Op{op}}).Then(func(_ tiers.Receipt, err error) {
		// Do not resend the report if another process or value on this host has already sent it, or
		// if the release has been removed.
		settled := errors.Is(err, tiers.ErrNodeExists) || errors.Is(err, tiers.ErrNoNode)
		if err != nil && !settled {
			to.mu.Lock()
			delete(to.sent, m)
			to.mu.Unlock()
		}
	})
}

// reportHealth runs the health checks if this host is a canary for a new value, and sends the
// result to the rollout controller. Only the Value's run goroutine calls it.
func (v *Value[T]) reportHealth(ctx context.Context) {
	s := v.staging
	r, to := s.release, s.reports
	if s.shown == nil {
		v.checked.Store(nil)
	}
	if r == nil {
		return
	}
	v.mu.Lock()
	// While a read is pending, such as during a download, the decoded value and its error still
	// describe the previous version, so the checks are skipped.
	err, good, loaded := v.known.bad, v.good, !v.known.due
	v.mu.Unlock()
	staged := s.shown != nil && s.shown.release == r.Name
	u := usage{changes: []int{s.change}, expires: time.Now().Add(healthTTL)}
	if staged && loaded && r.State == stage.Staged {
		if err == nil {
			u.metrics, err = s.measure()
		}
		if err == nil && v.health != nil {
			err = v.health(*good)
		}
		if err != nil {
			to.fail(ctx, r, err)
		}
		// If the release deletes the znode, Load keeps returning the previous value, so passing
		// checks do not show that the deletion is safe.
		u.healthy = len(to.breaches) == 0 && !s.shown.deleted
	}
	if staged && loaded {
		v.checked.Store(&checkResult{s.shown, to.failure != "" && r.State == stage.Staged})
	}
	if loaded {
		to.setApplied(ctx, r, staged)
	}
	to.publish(ctx, r, u)
}
