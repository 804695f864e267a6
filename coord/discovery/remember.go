package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// RememberIn caches the service's instances in a file, which must not be shared with another
// watcher. If the cluster does not respond within two seconds after a restart, Follow starts with
// the cached instances, and [Set.Rule] reports [KeptCut]. Without this option, Follow waits for the
// cluster.
//
// The file holds the whole service, regardless of [Matching]. If none of its instances matches,
// Follow waits for the cluster.
//
// The file is written after changes, at most every 30 seconds, and on Close.
func RememberIn(file string) Option { return func(o *options) { o.file = file } }

const (
	// cacheWriteInterval is the minimum time between two writes of the cache file.
	cacheWriteInterval = 30 * time.Second
	// cacheFallbackDelay is how long Follow waits for the cluster before it uses the cache file.
	cacheFallbackDelay = 2 * time.Second
)

// cacheFile is the file configured with RememberIn. It belongs to the watcher's goroutine.
type cacheFile struct {
	file string
	set  *Set      // the set that was last saved
	at   time.Time // when it was saved
}

// remembered is the JSON format of the cache file. Files from other releases may have more or fewer
// fields.
type remembered struct {
	Service   string            `json:"service"`
	Instances map[string][]byte `json:"instances"` // znode data, by znode name
}

// load returns the cached instances of the service, or nil if the file does not exist. An
// unreadable or corrupt file must not prevent startup, so that problem is returned separately from
// fatal errors.
func (m *cacheFile) load(dir string) (known map[string][]byte, damage, err error) {
	text, damage := os.ReadFile(m.file)
	if errors.Is(damage, os.ErrNotExist) {
		return nil, nil, nil
	}
	var r remembered
	if damage == nil {
		damage = json.Unmarshal(text, &r)
	}
	switch {
	case damage != nil:
		damage = fmt.Errorf("read instance cache file %s: %w", m.file, damage)
		return nil, damage, nil
	case r.Service != dir:
		return nil, nil, fmt.Errorf("cache file %s belongs to service %q: use a separate file for each service: %w", m.file, r.Service, tiers.ErrBadArguments)
	}
	return r.Instances, nil, nil
}

// save writes the ready instances of the whole service to the cache file if they have changed,
// because the next start may select others. For a fail-closed service it saves none, because
// callers must not use stale instances.
func (m *cacheFile) save(dir string, b *setBuilder, now time.Time, last bool) error {
	s := b.set
	live := s.rule == Live && len(b.retained) == 0
	if m == nil || s == m.set || !live && !s.failClosed {
		return nil
	}
	if !last && m.set != nil && s.failClosed == m.set.failClosed &&
		now.Sub(m.at) < cacheWriteInterval {
		return nil
	}
	r := remembered{Service: dir, Instances: make(map[string][]byte)}
	for _, i := range b.known {
		if !s.failClosed && b.isReady(i) {
			r.Instances[i.ID] = i.Data
		}
	}
	text, err := json.Marshal(&r)
	if err == nil {
		err = atomicfile.IgnoreDirSync(atomicfile.WriteFile(m.file, text, 0o600))
	}
	if err != nil {
		return fmt.Errorf("write instance cache file for %s: %w", dir, err)
	}
	m.set, m.at = s, now
	return nil
}

// begin performs the initial read of the service, falling back to the cache file if there is one.
// It retries until ctx is done.
func (w *Watcher) begin(ctx context.Context) error {
	var known map[string][]byte
	var damage error
	if w.cache != nil {
		var err error
		if known, damage, err = w.cache.load(w.dir); err != nil {
			return err
		}
	}
	if !w.builder.selectsCached(known) {
		known = nil
	}
	patient := ctx
	if len(known) > 0 {
		var cancel context.CancelFunc
		patient, cancel = context.WithTimeout(ctx, cacheFallbackDelay)
		defer cancel()
	}
	var attempts retry.Attempts
	for {
		began := time.Now()
		_, err := w.refresh(patient)
		switch {
		case err == nil:
			w.noteAsOf(began)
			return nil
		case len(known) > 0 && ctx.Err() == nil && patient.Err() != nil:
			w.useCached(known, err)
			return nil
		case !retry.Transient(err):
			return errors.Join(attempts.Explain(ctx, err), damage)
		}
		err = attempts.Wait(patient, err)
		if err != nil && (len(known) == 0 || ctx.Err() != nil) {
			return errors.Join(err, damage)
		}
	}
}

// useCached publishes the instances from the cache file, because the cluster is unreachable.
func (w *Watcher) useCached(known map[string][]byte, why error) {
	now := time.Now()
	w.partitioned = why
	w.builder.begin()
	for name, data := range known {
		w.builder.learn(name, instanceOf(name, data, now), nil, now)
	}
	w.commit(true)
}
