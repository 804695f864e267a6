package limits_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// tree adapts an in-memory tier to the interface that the package requires.
type tree struct{ m *memtier.Tier }

func (t tree) Tier() tiers.Tier { return t.m }

func names(all []limits.Limit) (s []string) {
	for i := range all {
		s = append(s, fmt.Sprint(all[i].Name(), " ", all[i].Rate))
	}
	return s
}

// Follow and List reflect each limit that is set, replaced, removed or expired.
func TestFollowAndListTrackLimitChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m := memtier.New(memtier.Options{})
		defer m.Close()
		c, ctx, g := tree{m}, t.Context(), gate.New()
		following, stop := context.WithCancel(ctx)
		var log bytes.Buffer
		var work sync.WaitGroup
		work.Go(func() { throttle.Follow(following, c, g, slog.New(slog.NewTextHandler(&log, nil))) })
		want := func(expected string) {
			t.Helper()
			synctest.Wait()
			var enforced []limits.Limit
			for _, x := range g.Counts(time.Now()) {
				enforced = append(enforced, x.Limit)
			}
			all, err := limits.List(ctx, c)
			if err != nil || fmt.Sprint(names(all)) != expected || fmt.Sprint(names(enforced)) != expected {
				t.Errorf("List = %q, %v and the gate has %q, want %q", names(all), err, names(enforced),
					expected)
			}
		}
		do := func(err error) {
			t.Helper()
			if err != nil {
				t.Error(err)
			}
		}
		want("[]")
		do(limits.Set(ctx, c, limits.Limit{Client: "10.0.0.7", Path: "/a b%/c", Rate: 1}))
		do(limits.Set(ctx, c, limits.Limit{Tag: "x", Rate: 2}))
		do(limits.Set(ctx, c, limits.Limit{Tag: "x", Rate: 3, Until: time.Now().Add(time.Hour)}))
		want("[client=10.0.0.7 path=/a b%/c 1 tag=x 3]")
		time.Sleep(time.Hour)
		want("[client=10.0.0.7 path=/a b%/c 1]")
		do(limits.Remove(ctx, c, limits.Limit{Path: "/a b%/c", Client: "::ffff:10.0.0.7"}))
		want("[]")
		if err := limits.Remove(ctx, c, limits.Limit{Tag: "y"}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Remove of a missing limit = %v, want ErrNoNode", err)
		}
		for _, bad := range []limits.Limit{{Rate: 1}, {Tag: "x"},
			{Tag: "x", Rate: 1, Until: time.Now()}} {
			if err := limits.Set(ctx, c, bad); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Set(%+v) = %v, want ErrBadArguments", bad, err)
			}
		}

		// Ordinary clients cannot write limits directly. Records that are invalid, or have fields
		// of a later release, are ignored.
		at := tiers.OwnPath + "/limits"
		if _, err := data.Put(ctx, c, at+"/mine", nil); !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("direct write of a limit = %v, want ErrNoAuth", err)
		}
		for name, text := range map[string]string{"new": `{"tag":"x","rate":1,"zone":"a"}`, "bad": "x"} {
			_, err := tiers.Do(ctx, m, tiers.Txn{Caller: []tiers.Identity{{Scheme: "super"}},
				Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: at + "/" + name, Data: []byte(text),
					ACL: tiers.OpenACL}}})
			do(err)
		}
		want("[]")
		for i := range gate.MostLimits {
			do(limits.Set(ctx, c, limits.Limit{Tag: fmt.Sprint(i), Rate: 1}))
		}
		if err := limits.Set(ctx, c, limits.Limit{Tag: "x", Rate: 1}); !errors.Is(err,
			limits.ErrTooMany) {
			t.Errorf("Set above the maximum number of limits = %v, want ErrTooMany", err)
		}
		do(limits.Set(ctx, c, limits.Limit{Tag: "7", Rate: 2}))
		stop()
		work.Wait()
		if strings.Count(log.String(), "client rate limits changed") < 4 {
			t.Errorf("Follow logged %q, want at least 4 changes", &log)
		}
	})
}
