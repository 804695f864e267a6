package eventual

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// openStandalone opens a tier without peers.
func openStandalone(b testing.TB) *Tier { return openAt(b, simnet.New(1), "m1", "10.0.0.1") }

// openAt opens a tier without seeds on the given network.
func openAt(b testing.TB, network *simnet.Net, name, ip string) *Tier {
	port, err := peernet.Open(network.Host(ip), ip+":7400", peernet.Options{})
	if err != nil {
		b.Fatal(err)
	}
	t, err := Open(Config{Name: name, Port: port, Mounts: []string{"/services"}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := t.Close(); err != nil {
			b.Error(err)
		}
		if err := port.Close(); err != nil {
			b.Error(err)
		}
	})
	return t
}

// instances returns n service registrations from another member, each with its own session.
func instances(n int) (rs []*crdt.Record) {
	now, host := millisToClock(time.Now().UnixMilli()), crdt.Origin{Name: "m2", Incarnation: 1}
	for i := range n {
		c := now + uint64(i)
		rs = append(rs,
			&crdt.Record{Path: fmt.Sprintf("/services/s%d/10.0.%d.%d:80", i%100, i>>8, i&255),
				Epoch: c, Clock: c, Origin: host, Seq: uint64(i + 1), Data: make([]byte, 100),
				Session: int64(i + 1), Timeout: 30_000, Host: host, Attached: c,
				Whole: true, Created: c, Changed: c, ListChange: uint32(i/100 + 1)})
	}
	return rs
}

// BenchmarkRead measures reading one instance and listing a service.
func BenchmarkRead(b *testing.B) {
	t := openStandalone(b)
	t.replicator.mergeAndLearn(instances(10_000), nil)
	for name, q := range map[string]tiers.Query{
		"instance": {Path: "/services/s1/10.0.0.1:80", Want: tiers.WantData},
		"list":     {Path: "/services/s1", Want: tiers.WantChildren},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := t.Read(b.Context(), q); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkMerge measures the time and memory needed to merge one remote registration.
func BenchmarkMerge(b *testing.B) {
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	t := openStandalone(b)
	before := heap()
	rs := instances(b.N)
	b.ResetTimer()
	for i := range rs {
		t.replicator.mergeAndLearn(rs[i:i+1], nil)
	}
	b.StopTimer()
	b.ReportMetric(float64(heap()-before)/float64(b.N), "B/record")
	runtime.KeepAlive(rs)
}

// BenchmarkSend measures the cost of queuing a write for all peers, excluding network I/O.
func BenchmarkSend(b *testing.B) {
	for _, peers := range []int{30, 300} {
		b.Run(fmt.Sprint(peers, " peers"), func(b *testing.B) {
			s := &replicator{t: openStandalone(b), peers: make(map[string]*peer),
				outboxGrew: make(chan struct{}, 1)}
			for i := range peers {
				s.peers[fmt.Sprint(i)] = &peer{s: s}
			}
			rs := instances(1)
			for b.Loop() {
				s.send(rs)
				for _, p := range s.peers {
					s.nextBatch(p)
				}
			}
		})
	}
}
