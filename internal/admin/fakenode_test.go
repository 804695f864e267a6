package admin

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/tiers"
)

// FakeNode is a Node for tests. By default, every operation succeeds.
type FakeNode struct {
	// Called receives the name and the arguments of each operation whose own field is nil,
	// such as "Leave true". Its result is that of the operation.
	Called func(call string) error

	OnBackup         func(w io.Writer, stale bool) error
	OnRestore        func(io.Reader) (coord.Restored, error)
	OnRestoreSubtree func(coord.SubtreeOptions) error
	OnChangeRoutes   func(coord.RouteChange) (coord.RoutePlan, error)
	OnEndSession     func(id tiers.SessionID, wait bool) error
}

// Open implements Config.Node.
func (n FakeNode) Open() (Node, error) { return n, nil }

func (n FakeNode) call(words ...any) error {
	if n.Called == nil {
		return nil
	}
	return n.Called(strings.TrimSpace(fmt.Sprintln(words...)))
}

func (n FakeNode) Backup(_ context.Context, w io.Writer, stale bool) (coord.BackupInfo, error) {
	if n.OnBackup == nil {
		return coord.BackupInfo{}, n.call("Backup", stale)
	}
	return coord.BackupInfo{}, n.OnBackup(w, stale)
}

func (n FakeNode) Restore(_ context.Context, r io.Reader) (coord.Restored, error) {
	if n.OnRestore == nil {
		return coord.Restored{}, n.call("Restore")
	}
	return n.OnRestore(r)
}

func (n FakeNode) RestoreNow(context.Context, io.Reader) (coord.Restored, error) {
	return coord.Restored{}, n.call("RestoreNow")
}

func (n FakeNode) RestoreSubtree(
	_ context.Context, _ io.Reader, options coord.SubtreeOptions,
) (coord.SubtreeReport, error) {
	if n.OnRestoreSubtree == nil {
		return coord.SubtreeReport{}, n.call("RestoreSubtree", options.Path)
	}
	return coord.SubtreeReport{}, n.OnRestoreSubtree(options)
}

func (n FakeNode) LockHolders(context.Context) (map[tiers.SessionID]time.Duration, error) {
	return nil, n.call("LockHolders")
}

// CompareMembers reports maxPaths differences.
func (n FakeNode) CompareMembers(_ context.Context, maxPaths int) (*divergence.Report, error) {
	return &divergence.Report{TotalPaths: maxPaths}, n.call("CompareMembers", maxPaths)
}

func (n FakeNode) ChangeMember(_ context.Context, name string, c coord.MemberChange, force bool) error {
	return n.call("ChangeMember", name, c, force)
}

func (n FakeNode) PrepareStopWith(_ context.Context, options coord.StopOptions) error {
	return n.call("PrepareStop", options.Demote)
}

func (n FakeNode) Leave(_ context.Context, force bool) error { return n.call("Leave", force) }

func (n FakeNode) Upgrade(context.Context) (coord.Upgrade, error) {
	return coord.Upgrade{}, n.call("Upgrade")
}

func (n FakeNode) FinalizeMigration(context.Context) error { return n.call("FinalizeMigration") }

func (n FakeNode) ChangeRoutes(_ context.Context, c coord.RouteChange) (coord.RoutePlan, error) {
	if n.OnChangeRoutes == nil {
		return coord.RoutePlan{}, n.call("ChangeRoutes")
	}
	return n.OnChangeRoutes(c)
}

// Settings returns routes that were committed at the Unix time 1.
func (FakeNode) Settings() coord.ClusterSettings {
	return coord.ClusterSettings{Since: time.Unix(1, 0).UTC()}
}

func (n FakeNode) EndSession(_ context.Context, id tiers.SessionID, wait bool) (coord.SessionEnd, error) {
	if n.OnEndSession == nil {
		return coord.SessionEnd{}, n.call("EndSession", id, wait)
	}
	return coord.SessionEnd{}, n.OnEndSession(id, wait)
}

// fakeOutcome is the outcome of every write.
var fakeOutcome = tiers.Outcome{Fate: tiers.FateApplied, Zxid: 7}

func (n FakeNode) Outcome(_ context.Context, id tiers.WriteID) (tiers.Outcome, error) {
	return fakeOutcome, n.call("Outcome", id)
}

func (n FakeNode) LookOutcome(_ context.Context, id tiers.WriteID) (tiers.Outcome, error) {
	return fakeOutcome, n.call("LookOutcome", id)
}

func (n FakeNode) OutcomeOf(
	_ context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time, settle bool,
) (tiers.Outcome, error) {
	var within time.Duration
	if !sent.IsZero() {
		within = time.Since(sent).Round(time.Minute)
	}
	return fakeOutcome, n.call("OutcomeOf", session, int64(request), within, settle)
}
