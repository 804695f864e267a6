//go:build unix

package discovery_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const benchInstances = 10_000

type reader struct{ tier tiers.Tier }

func (r reader) Tier() tiers.Tier { return r.tier }

func instance(n, version int) []byte {
	return fmt.Appendf(nil,
		`{"addr":"10.0.%d.%d:80","meta":{"version":"%d","zone":"%c"},"load":0.%d}`,
		n>>8, n&255, version, 'a'+n%3, n*7919%100)
}

// watchLargeService creates a service of benchInstances instances, and a watcher of it.
func watchLargeService(b *testing.B, opts ...discovery.Option) (*memtier.Tier, *discovery.Watcher) {
	b.Helper()
	tier := memtier.New(memtier.Options{Mounts: []string{service}})
	b.Cleanup(tier.Close)
	for n := range benchInstances {
		mustWrite(b, tier, tiers.Op{Kind: tiers.OpCreate, Path: fmt.Sprintf("%s/%d", service, n),
			Data: instance(n, 0), ACL: tiers.OpenACL})
	}
	w, err := discovery.Follow(b.Context(), reader{tier}, service, opts...)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(w.Close)
	return tier, w
}

func mustWrite(b *testing.B, tier tiers.Tier, op tiers.Op) {
	if _, err := tiers.Do(context.Background(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkPick chooses one of 10,000 instances.
func BenchmarkPick(b *testing.B) {
	for _, x := range []struct {
		name   string
		weight int // the weight of every third instance; the others have weight 1
		opts   []discovery.Option
	}{
		{"equal", 1, nil}, {"weighted", 3, nil},
		{"zone", 1, []discovery.Option{discovery.InZone("b")}},
		{"load", 1, []discovery.Option{discovery.PickBy(discovery.LeastLoaded)}},
	} {
		b.Run(x.name, func(b *testing.B) {
			tier, w := watchLargeService(b, x.opts...)
			for n := 0; x.weight > 1 && n < benchInstances; n += 3 {
				mustWrite(b, tier, tiers.Op{Kind: tiers.OpSetData, Version: tiers.AnyVersion,
					Path: fmt.Sprintf("%s/%d", service, n),
					Data: fmt.Appendf(nil, `{"addr":"a:1","meta":{"weight":"%d"}}`, x.weight)})
			}
			for x.weight > 1 && w.Set().Get("9999").Weight == 1 {
				<-w.Changed()
			}
			b.ReportAllocs()
			for b.Loop() {
				if _, err := w.Pick(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkInstances lists 10,000 instances, when nothing has changed.
func BenchmarkInstances(b *testing.B) {
	_, w := watchLargeService(b)
	b.ReportAllocs()
	for b.Loop() {
		if len(w.Instances()) != benchInstances {
			b.Fatalf("Instances() has %d instances, want %d", len(w.Instances()), benchInstances)
		}
	}
}

// processCPUTime returns the user and system CPU time that this process has used.
func processCPUTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkChange changes one of 10,000 instances and waits until every watcher has reported it.
// The CPU time is per watcher, and includes a share of the write and of garbage collection.
func BenchmarkChange(b *testing.B) {
	for _, watchers := range []int{1, 11} {
		b.Run(fmt.Sprintf("watchers=%d", watchers), func(b *testing.B) {
			tier, w := watchLargeService(b)
			ws := []*discovery.Watcher{w}
			for len(ws) < watchers {
				w, err := discovery.Watch(b.Context(), reader{tier}, service)
				if err != nil {
					b.Fatal(err)
				}
				defer w.Close()
				ws = append(ws, w)
			}
			b.ReportAllocs()
			n, before := 0, processCPUTime(b)
			for b.Loop() {
				n++
				mustWrite(b, tier, tiers.Op{Kind: tiers.OpSetData, Version: tiers.AnyVersion,
					Path: fmt.Sprintf("%s/%d", service,
						n%benchInstances), Data: instance(n%benchInstances, n)})
				for _, w := range ws {
					<-w.Changed()
				}
			}
			took := float64((processCPUTime(b) - before).Microseconds())
			b.ReportMetric(took/float64(n*watchers), "cpu-µs/watcher")
		})
	}
}
