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
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// plain is a codec for raw bytes.
type plain struct{}

func (plain) Encode(v any) ([]byte, error) { return v.([]byte), nil }
func (plain) Decode(data []byte, into any) error {
	*into.(*[]byte) = bytes.Clone(data)
	return nil
}

// Readers see a large value completely or not at all, even if members crash during the write.
func TestLargeValueIsAtomicAcrossCrashes(t *testing.T) {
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
		member, remote := bind(c.Node(1)), bind(c.agent)
		defer member.Close()
		defer remote.Close()
		// duringUpload returns a progress callback that calls f once, a third into the write.
		duringUpload := func(f func()) func(done, total int64) {
			return func(done, total int64) {
				if done > total/3 && f != nil {
					if got := member.Load(); len(got) != 5 {
						t.Errorf("value during the upload has %d bytes, want the previous 5",
							len(got))
					}
					f()
					f = nil
				}
			}
		}
		expectPublished := func() {
			t.Helper()
			<-time.After(3 * time.Second)
			for _, v := range []*config.Value[[]byte]{member, remote} {
				if got := v.Load(); !bytes.Equal(got, next) || v.Err() != nil {
					t.Errorf("Load = %d bytes, want the %d bytes written (Err: %v)",
						len(got), len(next), v.Err())
				}
			}
		}

		ctx := data.WithProgress(t.Context(), duringUpload(func() { c.Crash(0) }))
		if err := remote.Set(ctx, next); err != nil {
			t.Fatal(err)
		}
		expectPublished()

		// The quorum is lost during the write, and then restored.
		if _, err := data.Put(t.Context(), c.Node(1), path, []byte("small")); err != nil {
			t.Fatal(err)
		}
		<-time.After(3 * time.Second)
		next[1]++
		ctx = data.WithProgress(t.Context(), duringUpload(func() {
			c.Crash(2)
			time.AfterFunc(10*time.Second, func() { c.Restart(0) })
		}))
		if err := remote.Set(ctx, next); err != nil {
			t.Fatal(err)
		}
		expectPublished()

		err := remote.Update(t.Context(), func(doc *[]byte) error {
			*doc = append(*doc, "more"...)
			return nil
		})
		next = slices.Concat(next, []byte("more"))
		if err != nil {
			t.Fatal(err)
		}
		expectPublished()
		v, err := c.agent.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		if size, is := large.Size(path, v.Data); err != nil || !is || int(size) != len(next) {
			t.Errorf("the znode has %d bytes, %v, want a manifest of the value", len(v.Data), err)
		}
		got, stat, err := data.Get(t.Context(), c.agent, path)
		if err != nil || !bytes.Equal(got, next) || int(stat.DataLength) != len(next) {
			t.Errorf("Get = %d bytes, %+v, %v, want the whole value", len(got), stat, err)
		}
		if stat, err = data.Stat(t.Context(), c.agent, path); int(stat.DataLength) != len(next) {
			t.Errorf("Stat = %+v, %v, want the length of the whole value", stat, err)
		}

		// A restarted agent loads the value from its disk, even if it cannot reach a member.
		again := agent.Config{Network: c.net.Host("10.0.1.2"), Dir: t.TempDir()}
		for i := range members {
			again.Members = append(again.Members, c.Host(i)+":7400")
		}
		startAgent := func() {
			t.Helper()
			a, err := agent.Open(t.Context(), again)
			if err != nil {
				t.Fatal(err)
			}
			v := bind(a)
			<-time.After(3 * time.Second)
			if got := v.Load(); !bytes.Equal(got, next) {
				t.Errorf("a new agent has %d bytes, want the whole value (Err: %v)",
					len(got), v.Err())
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
		startAgent()
		before := sent()
		startAgent()
		if n := sent() - before; n > int64(len(next)/10) {
			t.Errorf("%d of %d bytes were sent again, want at most a tenth", n, len(next))
		}
		c.net.Down("10.0.1.2")
		startAgent()

		// If the quorum stays lost, the write fails.
		c.Crash(0)
		err = remote.Set(t.Context(), next[1:])
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Set without a quorum = %v, want ErrUnavailable", err)
		}
	})
}

// The leader sends a large value only to the other members. Each relay fetches it once from a
// follower, even if it is connected to the leader, and agents fetch it from their relay.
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
					t.Errorf("Get = %d bytes, %v, want the whole value", len(got), err)
				}
			})
		}
		work.Wait()
		sum := 0.0
		for i, n := range copies() {
			n -= before[i]
			sum += n
			if i == leader && n > 0.3 {
				t.Errorf("the leader has sent %.2f copies to relays, want at most 0.3", n)
			}
		}
		if sum < 2 || sum > 2.2 {
			t.Errorf("members have sent %.2f copies to two relays, want 2 to 2.2", sum)
		}
	})
}
