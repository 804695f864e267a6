package config

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	heartbeatTimeout = 5 * time.Second // timeout of one heartbeat write
	minHeartbeat     = time.Second     // minimum heartbeat interval, and the delay before a retry
	registerTimeout  = 2 * time.Second // maximum wait for the first heartbeat to be stored
)

// usage is what one Value or Reader reports to the rollout controller in a heartbeat: which of the
// release's changes it uses, whether it is healthy, and which metrics it provides.
type usage struct {
	changes []int // indexes into stage.Release.Changes
	healthy bool
	metrics []string
	expires time.Time // when healthy becomes outdated; if zero, it holds until the next update
}

// heartbeatKey identifies the heartbeat that this process sends during the rollout of a release.
// The values of a Group share a heartbeat if they read with the same ACL identities.
type heartbeatKey struct{ release, identities string }

// heartbeats holds the rollout heartbeats that a Value, Group or Reader is sending. The zero value
// is ready to use.
type heartbeats struct {
	mu      sync.Mutex
	running map[heartbeatKey]*heartbeat // guarded by mu
}

// heartbeat periodically writes a znode that tells the rollout controller that this process is
// alive. It has its own goroutine, so that a long download or reload command is not mistaken for a
// crash.
type heartbeat struct {
	tier    tiers.Tier
	mark    stage.Mark // the suffix of path
	path    string
	labels  map[string]string
	changed notify.Signal
	stop    context.CancelFunc
	done    chan struct{} // closed when run has returned
	// registered is closed after the first successful write, or after registerTimeout.
	registered <-chan struct{}
	denied     atomic.Bool // members have refused to create the znode

	mu       sync.Mutex        // acquired after heartbeats.mu
	users    map[*canary]usage // guarded by mu
	interval time.Duration     // if 0, only changes are written; guarded by mu
	failed   bool              // a removed user had recorded a failure; guarded by mu
}

// update records what one Value or Reader reports in its rollout heartbeat, and starts that
// heartbeat if necessary.
func (hs *heartbeats) update(user *canary, u usage, interval time.Duration) *heartbeat {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.running[user.key]
	if h == nil {
		ctx, stop := context.WithCancel(context.Background())
		registering, registered := context.WithTimeout(ctx, registerTimeout)
		mark := stage.Live(rand.Text())
		h = &heartbeat{
			tier: user.tier, labels: user.host.Labels,
			mark: mark, path: stage.ReportPath(user.key.release, user.host.Name, mark),
			changed: notify.NewSignal(), stop: stop, done: make(chan struct{}),
			registered: registering.Done(), users: map[*canary]usage{user: u}, interval: interval,
		}
		if hs.running == nil {
			hs.running = make(map[heartbeatKey]*heartbeat)
		}
		hs.running[user.key] = h
		go h.run(ctx, registered)
		return h
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.users[user]
	if old.healthy != u.healthy || !slices.Equal(old.changes, u.changes) || h.interval != interval {
		h.changed.Set()
	}
	h.users[user], h.interval = u, interval
	return h
}

// remove unregisters a Value or Reader, and stops the heartbeat if it has no other users. The
// heartbeat's znode is not deleted: a deferred Close also runs during a panic, so it does not
// indicate a clean exit. remove returns the suffix of the heartbeat that it has stopped, if its
// exit may be reported as planned, and otherwise "".
func (hs *heartbeats) remove(user *canary) stage.Mark {
	h, failed := hs.unregister(user)
	if h == nil {
		return ""
	}
	h.stop()
	<-h.done
	// The report of a failure may have been lost, in which case only the silence reveals it.
	if failed || h.denied.Load() {
		return ""
	}
	return h.mark
}

// unregister removes user from its heartbeat. If that has no other users, it returns the heartbeat,
// and whether any of its users has recorded a failure.
func (hs *heartbeats) unregister(user *canary) (unused *heartbeat, failed bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.running[user.key]
	if h == nil {
		return nil, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.users, user)
	h.failed = h.failed || user.failure != ""
	if len(h.users) > 0 {
		return nil, false
	}
	delete(hs.running, user.key)
	return h, h.failed
}

func (h *heartbeat) run(ctx context.Context, registered func()) {
	defer close(h.done)
	var backoff retry.Backoff
	start := time.Now()
	for exists := false; ctx.Err() == nil; {
		data, interval := h.encode()
		var next <-chan time.Time
		if interval > 0 {
			next = time.After(max(interval, minHeartbeat))
		}
		err := h.write(ctx, data, exists)
		h.denied.Store(!exists && errors.Is(err, tiers.ErrNoAuth))
		switch {
		case err == nil:
			exists = true
			registered()
		case time.Since(start) < registerTimeout:
			// The cluster rejects heartbeats until it has received this host's first report on the
			// release. That report may still be in flight, so retry quickly.
			next = time.After(backoff.Next())
		case interval <= 0 || retry.Transient(err):
			next = time.After(minHeartbeat)
		}
		select {
		case <-next:
		case <-h.changed:
		case <-ctx.Done():
		}
	}
}

// encode returns the heartbeat's data, merged from all Values and Readers that share it, and the
// current heartbeat interval.
func (h *heartbeat) encode() ([]byte, time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	beat, now := stage.Heartbeat{Labels: h.labels, Healthy: len(h.users) > 0}, time.Now()
	for _, u := range h.users {
		beat.Uses = append(beat.Uses, u.changes...)
		beat.Metrics = append(beat.Metrics, u.metrics...)
		beat.Healthy = beat.Healthy && u.healthy && (u.expires.IsZero() || now.Before(u.expires))
	}
	slices.Sort(beat.Uses)
	slices.Sort(beat.Metrics)
	beat.Uses, beat.Metrics = slices.Compact(beat.Uses), slices.Compact(beat.Metrics)
	data, _ := json.Marshal(beat) // strings and integers always encode
	return data, h.interval
}

// write creates or updates the heartbeat's znode. The exists argument is only a hint: a response
// may have been lost, and the rollout controller deletes stale heartbeats.
func (h *heartbeat) write(ctx context.Context, data []byte, exists bool) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	first := tiers.Op{Kind: tiers.OpCreate, Path: h.path, Data: data, Mode: tiers.Persistent,
		ACL: tiers.OpenACL}
	second := steps.Set(h.path, data)
	if exists {
		first, second = second, first
	}
	err := steps.Apply(ctx, h.tier, first)
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNodeExists) {
		err = steps.Apply(ctx, h.tier, second)
	}
	return err
}
