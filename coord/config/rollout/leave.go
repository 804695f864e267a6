package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Leave declares that the processes that now run on the named host are about to exit as planned.
// Rollouts in progress continue without them, instead of rolling back when their heartbeats stop.
// It returns the names of those rollouts. A process that starts later is tested as usual, and a
// failure that the host reports still rolls a release back.
//
// Leave is for a script that stops the host's applications. A Go application can declare its own
// exit with config.Value.Leave. The caller needs the same permissions as the host's applications,
// or must be a super user.
//
// So that it does not conceal a crash, Leave waits for each process's next heartbeat, which takes
// some seconds, and skips the processes that send none. A paused rollout has no heartbeats, so
// there it covers all processes.
func Leave(ctx context.Context, t Tree, host string) (names []string, err error) {
	if host == "" {
		return nil, fmt.Errorf("leave the rollouts: %w: the host name is empty", tiers.ErrBadArguments)
	}
	p, err := readPlan(ctx, t.Tier(), true)
	if err != nil {
		return nil, err
	}
	left, errs := make([]bool, len(p.Releases)), make([]error, len(p.Releases))
	_ = steps.Each(len(left), func(i int) error { // an error must not affect the other rollouts
		if in := &p.Releases[i]; in.State == stage.Staged {
			left[i], errs[i] = leave(ctx, t.Tier(), in, host)
		}
		return nil
	})
	for i := range left {
		if left[i] {
			names = append(names, p.Releases[i].Name)
		}
	}
	return names, errors.Join(errs...)
}

// leavePoll is how often Leave checks for new heartbeats.
const leavePoll = 250 * time.Millisecond

// leave implements Leave for one rollout. It reports whether it has declared any exit.
func leave(ctx context.Context, t tiers.Tier, in *stage.Release, host string) (bool, error) {
	waiting, err := heartbeatsOf(ctx, t, in.Name, host)
	if err != nil {
		return false, err
	}
	left, deadline := false, time.Now().Add(freshFor(in.Heartbeat))
	for {
		current, err := heartbeatsOf(ctx, t, in.Name, host)
		if err != nil {
			return left, err
		}
		for mark, zxid := range waiting {
			if current[mark] == zxid && in.Heartbeat > 0 {
				continue
			}
			if err := stage.ReportExit(ctx, t, in.Name, host, mark); err != nil {
				return left, err
			}
			left = true
			delete(waiting, mark)
		}
		if len(waiting) == 0 || time.Now().After(deadline) {
			return left, nil
		}
		if err := retry.Sleep(ctx, leavePoll); err != nil {
			return left, fmt.Errorf("wait for the heartbeats of %q in staged release %s: %w",
				host, in.Name, err)
		}
	}
}

// heartbeatsOf returns the zxid of the last heartbeat of each process on host that has not declared
// an exit, by the suffix of its znode.
func heartbeatsOf(
	ctx context.Context, t tiers.Tier, release, host string,
) (map[stage.Mark]tiers.Zxid, error) {
	dir := stage.ReportsPath + "/" + release
	list, err := t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantChildren, Fresh: true})
	var marks []stage.Mark
	for _, name := range list.Children {
		if sender, mark, ok := stage.ParseReport(name); ok && sender == host {
			marks = append(marks, mark)
		}
	}
	zxids := make(map[stage.Mark]tiers.Zxid)
	for _, mark := range marks {
		if !mark.IsLive() || slices.Contains(marks, mark.Left()) {
			continue
		}
		v, readErr := t.Read(ctx, tiers.Query{Path: stage.ReportPath(release, host, mark), Fresh: true})
		if readErr == nil {
			zxids[mark] = v.Stat.Mzxid
		} else if !errors.Is(readErr, tiers.ErrNoNode) {
			err = readErr
		}
	}
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, fmt.Errorf("read the reports of release %s: %w", release, err)
	}
	return zxids, nil
}
