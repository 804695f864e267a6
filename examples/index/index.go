// Package index keeps a subtree in memory, like an etcd client that lists a prefix and then watches
// it. See docs/data.md.
//
//	go test ./examples/index
package index

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
)

// Index holds the values below a directory, by path. The zero value is ready for Run.
type Index struct {
	mu     sync.RWMutex
	values map[string]string
	asOf   time.Time
}

// Run loads the index and keeps it current, until ctx is done or the watch fails.
func (x *Index) Run(ctx context.Context, client strata.Client, dir string) error {
	onFresh := data.OnFresh(func(asOf time.Time) {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.asOf = asOf
	})
	var group []data.Event
	for event, err := range data.Watch(ctx, client, dir, data.Recursive(), onFresh) {
		if err != nil {
			return err
		}
		group = append(group, event)
		if !event.Last {
			continue
		}
		x.mu.Lock()
		if event.Kind == data.Complete { // the first group is the whole subtree
			x.values = make(map[string]string)
		}
		for _, e := range group {
			if e.Kind == data.Present && e.Path != dir {
				x.values[e.Path] = string(e.Value)
			} else if e.Kind == data.Deleted {
				delete(x.values, e.Path)
			}
		}
		x.mu.Unlock()
		group = nil
	}
	return nil
}

// View calls f with the values, which f must neither modify nor keep. They include every write
// that was acknowledged before asOf, which is the zero time until the index has loaded.
func (x *Index) View(f func(values map[string]string, asOf time.Time)) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	f(x.values, x.asOf)
}
