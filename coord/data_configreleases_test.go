package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	releases "github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// commitRecorder records the values that each commit writes to /config/a and /config/b.
type commitRecorder struct{ made map[tiers.Zxid][2]string }

func (w *commitRecorder) Notify(ev tiers.Event) {
	for i, path := range []string{"/config/a", "/config/b"} {
		if ev.Path == path && ev.Data != nil {
			m := w.made[ev.Zxid]
			m[i] = string(ev.Data)
			w.made[ev.Zxid] = m
		}
	}
}

// While leaders crash and responses are lost, each configuration release is applied atomically and
// at most once. Undoing the last release restores the values of the previous one.
func TestConfigReleasesAreAtomicAcrossLeaderCrashes(t *testing.T) {
	longtest.Search(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 9, 3, nil)
		defer c.close()
		witness := c.members[2] // never crashes
		awaitSettings(t, witness.current())
		w := &commitRecorder{made: make(map[tiers.Zxid][2]string)}
		if err := witness.current().Tier().AddWatch("/", tiers.ScopeRecursive, w); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		var work sync.WaitGroup
		applied := make([]map[string]bool, 3) // per member; false if the outcome is unknown
		for i, m := range c.members {
			applied[i] = make(map[string]bool)
			random := rand.New(rand.NewPCG(9, uint64(i)))
			work.Go(func() {
				for k := 0; ctx.Err() == nil; k++ {
					<-time.After(time.Duration(random.IntN(200)) * time.Millisecond)
					n, name := m.current(), fmt.Sprintf("%s-%d", m.name, k)
					if n == nil {
						continue
					}
					one, cancel := context.WithTimeout(ctx, 10*time.Second)
					p, err := releases.Prepare(one, n,
						releases.Release{Name: name, Changes: []releases.Change{
							{Path: "/config/a", Value: []byte(name)}, {Path: "/config/b",
								Value: []byte(name)},
						}})
					if err == nil {
						_, err = p.Apply(one)
					}
					cancel()
					if err == nil || errors.Is(err, tiers.ErrUnknownOutcome) {
						applied[i][name] = err == nil
					}
				}
			})
		}
		for range 4 {
			<-time.After(2 * time.Second)
			if leader := c.Leader(); leader == witness.name {
				c.Handover(leader)
			} else if leader != "" {
				c.Kill(leader, simdisk.TailKept)
				<-time.After(time.Second)
				if err := c.Start(leader); err != nil {
					t.Error(err)
				}
			}
		}
		end()
		work.Wait()
		n := witness.current()
		all, err := releases.Log(t.Context(), n)
		if err != nil {
			t.Fatal(err)
		}
		n.Tier().Unwatch(w, "", tiers.ScopeAny)
		if len(all) != len(w.made) || len(all) < 20 {
			t.Errorf("%d releases in %d commits, want one commit each and at least 20",
				len(all), len(w.made))
		}
		recorded := make(map[string]bool)
		for _, r := range all {
			recorded[r.Name] = true
		}
		for zxid, m := range w.made {
			if m[0] != m[1] || !recorded[m[0]] {
				t.Errorf("commit %v wrote %q, want both values from one recorded release", zxid, m)
			}
		}
		for _, names := range applied {
			for name, sure := range names {
				if sure && !recorded[name] {
					t.Errorf("release %s succeeded, but is missing from the log", name)
				}
			}
		}
		p, err := releases.Undo(t.Context(), n, all[0].Name)
		if err == nil {
			_, err = p.Apply(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"/config/a", "/config/b"} {
			if v, _, err := data.Get(t.Context(), n, path); err != nil || string(v) != all[1].Name {
				t.Errorf("%s is %q, %v; want %q", path, v, err, all[1].Name)
			}
		}
	})
}
