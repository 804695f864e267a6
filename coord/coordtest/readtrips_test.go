package coordtest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// readRoundTrip is the round trip of every link in the tests of this file.
const readRoundTrip = 50 * time.Millisecond

// A readCall reads the znode at path, or its children.
type readCall func(ctx context.Context, c strata.Client, path string) error

func callGet(ctx context.Context, c strata.Client, path string) error {
	_, _, err := data.Get(ctx, c, path)
	return err
}

func callChildren(ctx context.Context, c strata.Client, path string) error {
	_, err := data.Children(ctx, c, path)
	return err
}

func callBind(ctx context.Context, c strata.Client, path string) error {
	v, err := config.Bind[int](ctx, c, path, config.JSON)
	if err == nil {
		v.Close()
	}
	return err
}

func callFollow(ctx context.Context, c strata.Client, path string) error {
	w, err := discovery.Follow(ctx, c, path)
	if err != nil {
		return err
	}
	defer w.Close()
	if n := len(w.Instances()); n != 2 {
		return fmt.Errorf("the watcher has %d instances, want 2", n)
	}
	return nil
}

// TestReadsStayWithinRoundTripBudget checks every call, not a median. The calls start at different
// phases of the members' periodic work, and each row has a new agent, so its first call counts too.
func TestReadsStayWithinRoundTripBudget(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const calls = 5
		c := seeded.NewCluster(t, 3)
		for _, root := range []string{"/app", "/config", "/services"} {
			for i := range calls {
				for _, child := range []string{"", "/10.0.0.1:80", "/10.0.0.2:80"} {
					var value []byte
					if child == "" && root != "/services" {
						value = []byte("1")
					}
					path := fmt.Sprint(root, "/n", i, child)
					if _, err := data.Put(t.Context(), c.Node(0), path, value); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		c.SetLatency(readRoundTrip/2, readRoundTrip/2)
		time.Sleep(2 * time.Second)
		for _, row := range []struct {
			name, root    string
			call          readCall
			member, agent time.Duration // in round trips
		}{
			{"Get", "/app", callGet, 1, 2},
			{"Get", "/config", callGet, 0, 1},
			{"Children", "/app", callChildren, 1, 2},
			{"Children", "/services", callChildren, 0, 1},
			// An agent sets the watches, and then reads the list of rollouts.
			{"Bind", "/config", callBind, 0, 2},
			{"Bind", "/app", callBind, 1, 4},
			// An agent sets the watches, and then queries the instances that were lost.
			{"Follow", "/services", callFollow, 0, 2},
		} {
			check := func(place string, client strata.Client, budget time.Duration) {
				for i := range calls {
					path, start := fmt.Sprint(row.root, "/n", i), time.Now()
					if err := row.call(t.Context(), client, path); err != nil {
						t.Fatalf("%s(%s) at the %s: %v", row.name, path, place, err)
					}
					if took := time.Since(start); took > budget*readRoundTrip {
						t.Errorf("%s(%s) at the %s took %.1f round trips, want at most %d",
							row.name, path, place, float64(took)/float64(readRoundTrip), budget)
					}
					time.Sleep(237 * time.Millisecond)
				}
			}
			check("leader", c.Node(c.Leader()), row.member)
			check("follower", c.Node((c.Leader()+1)%3), row.member)
			start := time.Now()
			agent := c.Agent(c.AddAgent())
			// The steps are the connection, authentication, the handshake and the agent's session.
			if took := time.Since(start); took > 4*readRoundTrip {
				t.Errorf("agent.Open took %v, want at most 4 round trips of %v", took, readRoundTrip)
			}
			check("agent", agent, row.agent)
		}
	})
}
