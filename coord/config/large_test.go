package config_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/tiers"
)

// plain is the codec of a document that is no more than its bytes.
type plain struct{}

func (plain) Encode(v any) ([]byte, error) { return v.([]byte), nil }
func (plain) Decode(data []byte, into any) error {
	*into.(*[]byte) = bytes.Clone(data)
	return nil
}

// A large value is current everywhere at once, or not at all, whoever dies while it is written.
func TestLargeValue(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		next := make([]byte, 5<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(next)
		if _, err := data.Put(t.Context(), c.Node(0), path, []byte("small")); err != nil {
			t.Fatal(err)
		}
		bind := func(n config.Node) *config.Value[[]byte] {
			v, err := config.Bind(t.Context(), n, path, plain{}, config.WithDefault([]byte(nil)))
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		member, behind := bind(c.Node(1)), bind(c.agent)
		defer member.Close()
		defer behind.Close()
		// while calls f in the middle of a write.
		while := func(f func()) func(done, total int64) {
			return func(done, total int64) {
				if done > total/3 && f != nil {
					if got := member.Load(); len(got) != 5 {
						t.Errorf("half a value is shown: %d bytes", len(got))
					}
					f()
					f = nil
				}
			}
		}
		shown := func() {
			t.Helper()
			<-time.After(3 * time.Second)
			for _, v := range []*config.Value[[]byte]{member, behind} {
				if got := v.Load(); !bytes.Equal(got, next) || v.Err() != nil {
					t.Errorf("%d bytes, want %d; %v", len(got), len(next), v.Err())
				}
			}
		}

		ctx := data.WithProgress(t.Context(), while(func() { c.Crash(0) }))
		if err := behind.Set(ctx, next); err != nil {
			t.Fatal(err)
		}
		shown()

		// A majority is lost, and comes back.
		if _, err := data.Put(t.Context(), c.Node(1), path, []byte("small")); err != nil {
			t.Fatal(err)
		}
		<-time.After(3 * time.Second)
		next[1]++
		ctx = data.WithProgress(t.Context(), while(func() {
			c.Crash(2)
			time.AfterFunc(10*time.Second, func() { c.Restart(0) })
		}))
		if err := behind.Set(ctx, next); err != nil {
			t.Fatal(err)
		}
		shown()

		err := behind.Update(t.Context(), func(doc *[]byte) error {
			*doc = append(*doc, "more"...)
			return nil
		})
		next = slices.Concat(next, []byte("more"))
		if err != nil {
			t.Fatal(err)
		}
		shown()
		v, err := c.agent.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		if size, is := large.Size(path, v.Data); err != nil || !is || int(size) != len(next) {
			t.Errorf("its znode has %d bytes, %v", len(v.Data), err)
		}
		got, stat, err := data.Get(t.Context(), c.agent, path)
		if err != nil || !bytes.Equal(got, next) || int(stat.DataLength) != len(next) {
			t.Errorf("%d bytes, %+v, %v", len(got), stat, err)
		}
		if stat, err = data.Stat(t.Context(), c.agent, path); int(stat.DataLength) != len(next) {
			t.Errorf("%+v, %v", stat, err)
		}

		// An agent that starts again has it from its disk, also without members.
		again := agent.Config{Network: c.net.Host("10.0.1.2"), Dir: t.TempDir()}
		for i := range members {
			again.Members = append(again.Members, c.Host(i)+":7400")
		}
		starts := func() {
			t.Helper()
			a, err := agent.Open(t.Context(), again)
			if err != nil {
				t.Fatal(err)
			}
			v := bind(a)
			<-time.After(3 * time.Second)
			if got := v.Load(); !bytes.Equal(got, next) {
				t.Errorf("an agent that starts has %d bytes; %v", len(got), v.Err())
			}
			v.Close()
			if err := a.Close(); err != nil {
				t.Error(err)
			}
		}
		sent := func() (n int64) {
			for i := range members {
				n += c.net.Sent(c.Host(i))
			}
			return n
		}
		starts()
		before := sent()
		starts()
		if n := sent() - before; n > int64(len(next)/10) {
			t.Errorf("%d of %d bytes were sent again", n, len(next))
		}
		c.net.Down("10.0.1.2")
		starts()

		// What is lost for longer than a while is refused, and the old value stays.
		c.Crash(0)
		err = behind.Set(t.Context(), next[1:])
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("without a majority: %v", err)
		}
	})
}

// The leader sends a large value to the other members alone. Relays get it from these once, also
// when the leader is the member that they are connected to, and agents from their relay.
func TestLargeValueReachesManyAgents(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		// The leader serves chunks until a relay has connected to a follower. With latency, those
		// would be a large part of a value this small.
		c.SetLatency(0, 0)
		value := make([]byte, 3<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(value)
		if _, err := large.Put(t.Context(), c.Node(0).Tier(), large.Write{
			Path: path, Value: value, Version: tiers.AnyVersion,
		}); err != nil {
			t.Fatal(err)
		}
		// Put returns at a quorum. The slower follower's catch-up must not count as relay traffic.
		<-time.After(time.Second)
		leader := c.Leader()
		open := func(cfg agent.Config) *agent.Agent {
			t.Helper()
			a, err := agent.Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = a.Close() })
			return a
		}
		var agents []*agent.Agent
		for i := range 2 {
			host := c.net.Host(fmt.Sprint("10.0.2.", i+1))
			relay := open(agent.Config{Members: []string{c.Node(leader).Addr().String()},
				Network: host, Listen: fmt.Sprintf("10.0.2.%d:7400", i+1)})
			for range 3 {
				agents = append(agents, open(agent.Config{Members: []string{relay.Addr().String()},
					Network: host}))
			}
		}
		copies := func() (all []float64) {
			for i := range members {
				all = append(all, float64(c.net.Sent(c.Host(i)))/float64(len(value)))
			}
			return all
		}
		before := copies()
		var work sync.WaitGroup
		for _, a := range agents {
			work.Go(func() {
				if got, _, err := data.Get(t.Context(), a, path); err != nil ||
					!bytes.Equal(got, value) {
					t.Errorf("%d bytes, %v", len(got), err)
				}
			})
		}
		work.Wait()
		sum := 0.0
		for i, n := range copies() {
			n -= before[i]
			if sum += n; i == leader && n > 0.3 {
				t.Errorf("the leader has sent %.2f copies to relays", n)
			}
		}
		if sum < 2 || sum > 2.2 {
			t.Errorf("members have sent %.2f copies to two relays", sum)
		}
	})
}
