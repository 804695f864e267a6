//go:build integration || long

package strata_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// results are errors that no call in contractTable has as its own result.
var results = []error{
	tiers.ErrNoNode, tiers.ErrNodeExists, tiers.ErrNotEmpty, tiers.ErrBadVersion, tiers.ErrNoAuth,
	tiers.ErrInvalidACL, tiers.ErrEphemeral, tiers.ErrBadArguments, tiers.ErrQuotaExceeded,
	tiers.ErrTooLarge, tiers.ErrBadValue, tiers.ErrNoWatcher, tiers.ErrBadPassword,
	tiers.ErrRolledBack, tiers.ErrNotTried, tiers.ErrNoSpace, tiers.ErrContract, tiers.ErrNoHistory,
	tiers.ErrNoChangeLog, tiers.ErrCompacted,
	tiers.ErrNoRevision, tiers.ErrHasTTL, lock.ErrHeld, lock.ErrFree, lock.ErrNoLeader,
	data.ErrNotHeld, large.ErrGone, discovery.ErrReplaced, release.ErrNoRelease, rollout.ErrNoRollout,
}

// causes are the errors with which a sibling task can cancel a context.
var causes = slices.Concat(results, []error{
	tiers.ErrUnavailable, tiers.ErrUnknownOutcome, tiers.ErrStale, tiers.ErrSessionExpired,
	tiers.ErrSessionMoved, tiers.ErrClosed, lock.ErrLost, context.DeadlineExceeded,
	&tiers.LimitedError{After: time.Hour},
})

// run starts all calls, cancels them after the delay, and checks their errors.
func (f *fixture) run(t *testing.T, sentinel error, delay time.Duration) {
	cause := fmt.Errorf("sibling task: %w", sentinel)
	ctx, cancel := context.WithCancelCause(f.ctx)
	defer cancel(nil)
	if f.canceledBefore {
		cancel(cause)
	}
	defer time.AfterFunc(delay, func() { cancel(cause) }).Stop()
	deadline := time.Now().Add(delay + 2*time.Second)
	var all sync.WaitGroup
	for name, call := range f.calls {
		all.Go(func() {
			err := call(ctx)
			var want string
			switch {
			case time.Now().After(deadline):
				want = "a prompt return"
			case errors.Is(err, errWrongResult),
				slices.ContainsFunc(results, func(r error) bool { return errors.Is(err, r) }):
				want = "no such result"
			case f.canceledBefore && errors.Is(err, tiers.ErrUnknownOutcome):
				want = "a definite failure"
			case errors.Is(err, cause) && errors.Is(err, context.Canceled):
			case f.canceledBefore, errors.Is(err, context.Canceled):
				want = "context.Canceled and the cause"
			}
			if want != "" {
				t.Errorf("%s, canceled after %v with %q = %v, want %s", name, delay, sentinel, err, want)
			}
		})
	}
	all.Wait()
}

// znodes returns the metadata of the fixture's znodes on all tiers.
func (f *fixture) znodes() map[string]strata.Stat {
	all := map[string]strata.Stat{}
	for _, dir := range []string{f.dir, "/config", "/services", "/zookeeper"} {
		for _, z := range must(data.GetSubtree(f.ctx, f.other, dir)).Znodes {
			all[z.Path] = z.Stat
		}
	}
	return all
}

// awaitNoEphemerals fails the test unless all of the fixture's ephemeral znodes are deleted in
// time.
func (f *fixture) awaitNoEphemerals(t *testing.T, timeout time.Duration) {
	t.Helper()
	time.Sleep(2 * time.Second) // a canceled create may still be in flight
	polltest.UntilNoError(t, "the cleanup", time.Second, timeout, func() (err error) {
		for path, stat := range f.znodes() {
			if stat.EphemeralOwner != 0 {
				err = errors.Join(err, fmt.Errorf("%s was left behind", path))
			}
		}
		return err
	})
}

func TestCallsWithDoneContextChangeNothing(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		f := newFixture(t, top, 0, true)
		defer f.close()
		before := f.znodes()
		for _, cause := range causes {
			f.run(t, cause, 0)
			if t.Failed() {
				break
			}
		}
		time.Sleep(2 * time.Second)
		for path, stat := range f.znodes() {
			// The leader updates a running rollout by itself.
			periodic := strings.HasSuffix(path, "/stages") || strings.Contains(path, "/rollouts/")
			if stat.Czxid != before[path].Czxid || stat != before[path] && !periodic {
				t.Errorf("stat of %s = %+v, want %+v", path, stat, before[path])
			}
		}
	})
}

// Each round cancels the calls at a later step. The long run uses every cause.
func TestCanceledCallsLeaveNothingBehind(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		top.SetLatency(time.Millisecond, time.Millisecond)
		rounds := longtest.Pick(3, len(causes))
		for round, cause := range causes[:rounds] {
			f := newFixture(t, top, round, false)
			f.run(t, cause, time.Millisecond/2+time.Duration(round*60/rounds)*time.Millisecond)
			f.close()
			f.awaitNoEphemerals(t, 5*time.Second)
		}
	})
}

func TestCallsDuringOutageLeaveNothingBehind(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		top.SetLatency(time.Millisecond, time.Millisecond)
		for round, seconds := range longtest.Pick([]int{7}, []int{1, 2, 4, 6, 7, 8, 10, 12, 15, 20}) {
			f, outage := newFixture(t, top, round, false), time.Duration(seconds)*time.Second
			var fault sync.WaitGroup
			fault.Go(func() {
				time.Sleep(time.Duration(1+3*round) * time.Millisecond)
				top.Isolate(top.index)
				time.Sleep(outage)
				top.Heal()
			})
			f.run(t, causes[round], outage/2)
			f.close()
			fault.Wait()
			top.WaitReady()
			f.awaitNoEphemerals(t, time.Minute)
		}
	})
}

// notInTable lists the functions with a context parameter that contractTable does not name.
var notInTable = []string{
	// Cleanup takes effect with a done context; see TestCleanupWorksWithDoneContext.
	"lock.Held.Release", "lock.Leadership.Resign", "discovery.Registration.Drain",
	"discovery.Registration.DrainAtSignal", "coord.Node.Shutdown",
	// These close their value even with a done context, and send a request only during a rollout.
	"config.Value.Leave", "config.Group.Leave", "config.Reader.Leave",
	// These send no request.
	"data.WithProgress", "lock.Held.Watch", "discovery.Watcher.Changes", "shard.FromContext",
	"shard.Fail", "shard.Instance.Admit", "shard.Router.Guard", "agent.Agent.ReadErr",
	// These return no error.
	"coord.Node.MemberList", "coord.Node.Voters", "config.Reader.Concerned", "config.Reader.Report",
	// Only members and other calls run these steps.
	"release.Plan.Pack", "rollout.Steerer.Step",
}

func TestContractTableCoversEveryBlockingCall(t *testing.T) {
	covered := slices.Clone(notInTable)
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t, newTopology(t, "member"), 0, true)
		defer f.close()
		for key := range f.calls {
			for _, client := range []string{"coord.Node", "agent.Agent"} {
				names := strings.ReplaceAll(strings.Fields(key)[0], "Client", client)
				covered = append(covered, strings.Split(names, ",")...)
			}
		}
	})
	for _, dir := range []string{"agent", "coord", "coord/data", "coord/lock", "coord/shard",
		"coord/discovery", "coord/limits", "coord/config", "coord/config/release",
		"coord/config/rollout", "coord/config/rules"} {
		for _, file := range must(filepath.Glob(dir + "/*.go")) {
			for _, name := range contextFunctions(file) {
				if !strings.HasSuffix(file, "_test.go") && !slices.Contains(covered, name) {
					t.Errorf("%s takes a context, but is not in contractTable", name)
				}
			}
		}
	}
}

// contextFunctions returns a file's exported functions whose first parameter is a context.
func contextFunctions(path string) (names []string) {
	file := must(parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution))
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || !f.Name.IsExported() || f.Type.Params.NumFields() == 0 ||
			types.ExprString(f.Type.Params.List[0].Type) != "context.Context" {
			continue
		}
		name := f.Name.Name
		if f.Recv != nil {
			receiver, _, _ := strings.Cut(types.ExprString(f.Recv.List[0].Type), "[")
			name = strings.TrimPrefix(receiver, "*") + "." + name
		}
		if ast.IsExported(name) {
			names = append(names, file.Name.Name+"."+name)
		}
	}
	return names
}
