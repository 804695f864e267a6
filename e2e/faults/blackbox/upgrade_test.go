//go:build foreign

package blackbox

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// A fleet with Role Auto moves from the previous release to this one and back, one instance at a
// time. It does so first with its directories, and then without them, as in a deployment of
// containers. An application of the previous release holds a lock throughout.
func TestRollingUpgradeOfFleet(t *testing.T) {
	builds := absolute(t, cmp.Or(*buildsFlag, t.TempDir()))
	p := &programs{current: buildCurrent(t, builds), previous: buildPrevious(t, builds)}
	d := deploy(t, layout{topology: auto, size: 5, tls: true}, p, t.TempDir())
	f := &fleetUpgrade{run: &run{deployment: d, t: t}, tokens: make(map[string]int64)}
	f.start(t.Context())

	for _, wipe := range []bool{false, true} {
		for _, previous := range []bool{false, true} {
			for _, n := range f.servers {
				f.replace(t.Context(), n, previous, wipe)
			}
		}
	}
	f.checkCrashes()
}

// fleetUpgrade is the state that must survive each step of a fleet's upgrade.
type fleetUpgrade struct {
	*run
	step    string           // for failure messages
	written []string         // the names of the znodes below each of upgradeParents
	tokens  map[string]int64 // the latest fencing token of each shard
}

// upgradeParents are on a strong, a readonly and an eventual route.
var upgradeParents = []string{"/upgrade", "/config/upgrade", "/services/upgrade"}

// require fails the test with the end of each instance's log if err is not nil.
func (f *fleetUpgrade) require(operation string, err error) {
	f.t.Helper()
	if err == nil {
		return
	}
	for _, n := range f.servers {
		log, _ := os.ReadFile(n.logFile())
		f.t.Logf("log of %s:\n%s", n, process.Tail(string(log), 20))
	}
	f.t.Fatalf("%s: %s: %v", f.step, operation, err)
}

func (f *fleetUpgrade) start(ctx context.Context) {
	f.step = "before the upgrade"
	for _, n := range append([]*node{f.observer}, f.servers...) {
		n.previous.Store(true)
		n.start()
	}
	_, err := awaitVoters(ctx, f.servers)
	f.require("wait for the voters", err)
	for _, path := range append([]string{"/config", "/services"}, upgradeParents...) {
		f.require("create "+path, f.ensure(ctx, "open", path))
	}
	f.require("acquire the lock", f.observer.call(ctx, "acquire", "held", "/locks/upgrade").err())
	f.check(ctx, f.servers[0])
}

// replace shuts an instance down, which must succeed, and starts it with the given release.
func (f *fleetUpgrade) replace(ctx context.Context, n *node, previous, wipe bool) {
	f.step = fmt.Sprintf("restart of %s (previous release: %t, wiped: %t)", n, previous, wipe)
	f.require("shut down", n.shutdown(ctx))
	if wipe {
		f.require("delete the directory", os.RemoveAll(n.dir))
	}
	n.previous.Store(previous)
	n.start()
	_, err := awaitVoters(ctx, f.servers)
	f.require("wait for the voters", err)
	f.check(ctx, n)
}

// check writes through one instance, and verifies the znodes, the shards and the lock.
func (f *fleetUpgrade) check(ctx context.Context, writer *node) {
	name := fmt.Sprintf("%03d", len(f.written))
	f.written = append(f.written, name)
	for _, parent := range upgradeParents {
		f.require("write below "+parent, eventually(ctx, func() error {
			return writer.call(ctx, "ensure", "open", parent+"/"+name).err()
		}))
		for _, n := range f.servers {
			f.require("list "+parent, eventually(ctx, func() error {
				r := n.call(ctx, "list", parent)
				if got := slices.Sorted(slices.Values(r.fields)); !slices.Equal(got, f.written) {
					return fmt.Errorf("response of %s = %v, want %v", n, got, f.written)
				}
				return nil
			}))
		}
	}
	f.require("wait for the primaries", eventually(ctx, func() error { return f.pollShards(ctx) }))
	f.require("confirm the lock", f.observer.call(ctx, "holds", "held").err())
}

// pollShards returns an error unless every shard has a primary. It fails the test if the fencing
// token of a shard has decreased since an earlier response.
func (f *fleetUpgrade) pollShards(ctx context.Context) error {
	const shards = 6 // as the Go driver specifies
	served := make(map[string]bool)
	for _, n := range f.servers {
		r := n.call(ctx, "shards", "primaries", shardGroup)
		if !r.ok() {
			return fmt.Errorf("%s: %w", n, r.err())
		}
		for _, grant := range r.fields {
			shard, text, _ := strings.Cut(grant, "=")
			token, err := strconv.ParseInt(text, 10, 64)
			f.require("parse a token", err)
			if token < f.tokens[shard] {
				f.t.Fatalf("%s: token of shard %s at %s = %d, want at least %d",
					f.step, shard, n, token, f.tokens[shard])
			}
			f.tokens[shard] = token
			served[shard] = true
		}
	}
	if len(served) != shards {
		return fmt.Errorf("%d shards have a primary, want %d", len(served), shards)
	}
	return nil
}
