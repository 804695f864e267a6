package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	releases "github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// releaseWitness notes what each commit has made of two values.
type releaseWitness struct{ made map[tiers.Zxid][2]string }

func (w *releaseWitness) Notify(ev tiers.Event) {
	for i, path := range []string{"/config/a", "/config/b"} {
		if ev.Path == path && ev.Data != nil {
			m := w.made[ev.Zxid]
			m[i] = string(ev.Data)
			w.made[ev.Zxid] = m
		}
	}
}

// While leaders die, and with them answers, releases are seen whole or not at all, and none is
// applied twice. Taken back, the last one leaves what the one before it had made.
func TestReleasesAreWhole(t *testing.T) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newLifeCluster(t, 9, 3, disks, nil)
		defer c.close()
		witness := c.members[2] // it lives
		decidedBy(t, witness.now())
		w := &releaseWitness{made: make(map[tiers.Zxid][2]string)}
		if err := witness.now().Tier().AddWatch("/", tiers.ScopeRecursive, w); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		var work sync.WaitGroup
		applied := make([]map[string]bool, 3) // what each was told
		for i, m := range c.members {
			applied[i] = make(map[string]bool)
			random := rand.New(rand.NewPCG(9, uint64(i)))
			work.Go(func() {
				for k := 0; ctx.Err() == nil; k++ {
					<-time.After(time.Duration(random.IntN(200)) * time.Millisecond)
					n, name := m.now(), fmt.Sprintf("%s-%d", m.name, k)
					if n == nil {
						continue
					}
					one, cancel := context.WithTimeout(ctx, 10*time.Second)
					p, err := releases.Prepare(one, n, releases.Release{Name: name, Changes: []releases.Change{
						{Path: "/config/a", Value: []byte(name)}, {Path: "/config/b", Value: []byte(name)},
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
		n := witness.now()
		all, err := releases.Log(t.Context(), n)
		if err != nil {
			t.Fatal(err)
		}
		n.Tier().Unwatch(w, "", tiers.ScopeAny)
		if len(all) != len(w.made) || len(all) < 20 {
			t.Errorf("%d releases, and %d commits", len(all), len(w.made))
		}
		recorded := make(map[string]bool)
		for _, r := range all {
			recorded[r.Name] = true
		}
		for zxid, m := range w.made {
			if m[0] != m[1] || !recorded[m[0]] {
				t.Errorf("commit %v has made %q", zxid, m)
			}
		}
		for _, names := range applied {
			for name, sure := range names {
				if sure && !recorded[name] {
					t.Errorf("%s was applied, and is not recorded", name)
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
