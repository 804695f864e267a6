package coord

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// tracer records spans.
type tracer struct {
	mu    sync.Mutex
	steps map[string]string // span ID to the path of span names from the root; guarded by mu
	ended int               // guarded by mu
}

func (x *tracer) Begin(
	_ context.Context, s *traffic.Step,
) (id string, end func(time.Time, error)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	id = fmt.Sprint("step ", len(x.steps))
	x.steps[id] = x.steps[s.Parent] + "/" + s.Name
	return id, func(at time.Time, err error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.ended++; err == nil && at.Before(s.Begin) {
			x.steps[id] += " ended too early"
		}
	}
}

// The trace of an agent's write covers its member, the commit and the disk write, whichever member
// leads.
func TestAgentWriteIsTracedToLeaderDisk(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x := &tracer{steps: make(map[string]string)}
		c := newTestCluster(t, 1, 3, func(cfg *Config) { cfg.Tracer = x })
		defer c.close()
		for _, m := range c.members {
			a, err := Open(t.Context(), Config{Role: Agent, Join: []string{m.host + ":7400"},
				Network: c.net.Host("10.0.1.1"), Tracer: x})
			if err != nil {
				t.Fatal(err)
			}
			ready(t, a)
			x.mu.Lock()
			clear(x.steps)
			x.ended = 0
			x.mu.Unlock()
			if _, err := data.Put(t.Context(), a, "/"+m.name, []byte("1"),
				data.IfMissing()); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Second)
			x.mu.Lock()
			var all []string
			for _, s := range x.steps {
				if strings.HasPrefix(s, "/strata create") { // skip the agent's background requests
					all = append(all, s)
				}
			}
			slices.Sort(all)
			const create = "/strata create"
			if want := []string{create, create + create, create + create + "/strata commit",
				create + create + "/strata commit/strata write to disk"}; !slices.Equal(all,
				want) ||
				x.ended != len(x.steps) {
				t.Errorf("write through %s with leader %s: spans = %q, %d of %d ended, want %q, all ended",
					m.name, c.Leader(), all, x.ended, len(x.steps), want)
			}
			x.mu.Unlock()
			if err := a.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}
