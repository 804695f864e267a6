package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// watchPipelined creates n values and watches them without waiting for each response.
func watchPipelined(c *cluster, a *Agent, n int, w tiers.Watcher) {
	c.net.SetDelay(time.Millisecond, time.Millisecond)
	var last *tiers.Pending
	for i := range n {
		path := fmt.Sprint("/config/", i)
		c.do(create(path, ""))
		last = a.Tier().Follow(c.t.Context(), tiers.Query{
			Path: path, Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData},
		}, last)
		if i == n/4 {
			<-time.After(time.Second) // the route's cache is loaded or rejected
		}
	}
	<-time.After(time.Second)
}

// An agent watches 400 znodes on a route that also has a znode that it may not read. It must not
// open a change feed for each watch.
func TestWatchesShareChangeFeedDespiteUnreadableZnode(t *testing.T) {
	inEachTopology(t, Config{}, func(t *testing.T, c *cluster, a *Agent) {
		c.reconfigure(enforceACLs)
		secret := create("/config/secret", "")
		owner := tiers.Identity{Scheme: "digest", ID: "owner:hash"}
		secret.ACL = []tiers.ACL{{Perms: tiers.PermRead, Who: owner}}
		c.do(secret)
		var once, persistent eventCounter
		watchPipelined(c, a, 400, &once)
		addWatch(t, a, "/config/399", tiers.ScopePersistent, &persistent)
		addWatch(t, a, "/config/missing", tiers.ScopePersistent, &persistent)
		if n := c.feeds.Load(); n > 140 {
			t.Errorf("the member has started %d feeds, want at most 140", n)
		}
		wantError := func(path string, want error) {
			_, err := a.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
			if !errors.Is(err, want) {
				t.Errorf("read %s: got %v, want %v", path, err, want)
			}
		}
		wantError("/config/secret", tiers.ErrNoAuth)
		c.do(set("/config/399", "1"))
		<-time.After(2 * time.Second)
		c.kill(0)
		wantError("/config/missing", tiers.ErrNoNode)
		n, m := once.events.Load(), persistent.events.Load()
		if got := getData(t, a, "/config/399", nil); got != "1" || n != 1 || m != 1 {
			t.Errorf("read %q after %d one-shot and %d persistent events, want 1 after one of each",
				got, n, m)
		}
	})
}

// An agent with a small cache watches 600 znodes on a route that also has a large value.
func TestPipelinedWatchesOpenBoundedNumberOfChangeFeeds(t *testing.T) {
	inEachTopology(t, Config{MirrorBytes: 2 << 20}, func(t *testing.T, c *cluster, a *Agent) {
		c.do(set("/config/a", strings.Repeat("x", 600_000)))
		watchPipelined(c, a, 600, new(eventCounter))
		if n := c.feeds.Load(); n > 270 {
			t.Errorf("the member has started %d feeds, want at most 270", n)
		}
	})
}
