package mirror

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// divergedSource serves feeds from one of two replicas, and counts quarantines.
type divergedSource struct {
	*feedUpstream

	replica     atomic.Pointer[gatedSource]
	quarantines atomic.Uint32
	fullLoads   atomic.Int32
}

func (s *divergedSource) Quarantines() uint32 { return s.quarantines.Load() }

func (s *divergedSource) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	if q.From == nil && len(q.Have) == 0 {
		s.fullLoads.Add(1)
	}
	return s.replica.Load().Feed(q)
}

// The replicas have different data under the same Stat. The relay reloads its cache, and forwards
// the correction to an agent that has not been notified of the quarantine.
func TestQuarantineReplacesDivergedData(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		replica := func(data string) *gatedSource {
			s := newRecordedTree(t)
			if _, err := s.do(set("/a", data)); err != nil {
				t.Fatal(err)
			}
			return &gatedSource{Feeder: s.tree}
		}
		wrong, right, source := replica("wrong"), replica("right"), &divergedSource{feedUpstream: feedsOf(nil)}
		source.replica.Store(wrong)
		relay := New(source, Options{})
		defer relay.Close()
		agent := New(feedsOf(relay), Options{})
		defer agent.Close()
		caches := map[string]*Mirror{"relay": relay, "agent": agent}
		watchers := map[string]*events{"relay": {}, "agent": {}}
		for name, m := range caches {
			if !m.Keep("/a").Wait(t.Context()) ||
				!m.AddWatch("/a", tiers.ScopePersistent, watchers[name]) {
				t.Fatalf("the %s failed to cache and watch /a", name)
			}
		}
		source.replica.Store(right)
		wrong.blocked.Store(true)
		<-time.After(5 * time.Second)
		source.quarantines.Add(1)
		<-time.After(5 * time.Second)
		right.blocked.Store(true) // a later interruption must not cause another full load
		<-time.After(time.Second)
		right.blocked.Store(false)
		<-time.After(5 * time.Second)
		for name, m := range caches {
			c := m.find("/a")
			c.mu.RLock()
			if got := string(c.nodes["/a"].Data); got != "right" {
				t.Errorf("/a at the %s = %q, want right", name, got)
			}
			c.mu.RUnlock()
			want := []string{tiers.NodeDataChanged.String() + " /a right"}
			if got := watchers[name].take(); !slices.Equal(got, want) {
				t.Errorf("events at the %s = %q, want %q", name, got, want)
			}
		}
		if got := source.fullLoads.Load(); got != 2 {
			t.Errorf("the relay loaded /a in full %d times, want 2", got)
		}
	})
}
