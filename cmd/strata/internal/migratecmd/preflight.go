package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// logWait limits how long a rehearsal waits for the running ZooKeeper server to log a
	// transaction that another server or its own snapshot already has.
	logWait = 3 * time.Second
)

// addProblem adds err to the problems of r, and reports whether there was an error.
func addProblem(r *cutover.Report, err error) bool {
	if err != nil {
		r.Problems = append(r.Problems, err.Error())
	}
	return err != nil
}

func (h *host) liveZooKeeper() zkdata.Dirs {
	data, logs := h.zooDirs()
	return zkdata.Dirs{Snapshots: string(data), Logs: string(logs), Live: true}
}

func (h *host) Preflight(ctx context.Context, current *cutover.Plan) (r cutover.Report) {
	for _, d := range append(h.dirs(cutover.ZooKeeper), h.dirs(cutover.Strata)...) {
		if err := d.Probe(); err != nil {
			addProblem(&r, fmt.Errorf("cannot fence %s: %w: \"strata migrate run\" must be able to write %s, on a local Linux file system",
				d, err, filepath.Dir(string(d))))
		}
	}
	// The commands cannot run yet, but the shell can parse them.
	addProblem(&r, checkSyntax(ctx, "--stop-command", h.stopCommand))
	addProblem(&r, checkSyntax(ctx, "--start-command", h.startCommand))
	if current.System == cutover.Strata {
		h.checkCluster(&r)
		addProblem(&r, h.checkZooKeeperPorts(ctx))
		return r
	}
	h.checkSettings(&r)
	if d := h.dirs(cutover.Strata)[0]; d.InUse() {
		addProblem(&r, fmt.Errorf("%s exists: remove it, or set --data-dir to a path that does not exist", d))
	}
	addProblem(&r, h.checkListeners(ctx))
	addProblem(&r, h.loadLive(ctx, &r))
	return r
}

// checkCluster reports the properties of the running Strata cluster that affect a rollback.
func (h *host) checkCluster(r *cutover.Report) {
	node := h.node.Load()
	if node == nil {
		r.Warnings = append(r.Warnings, "the member is not running")
		return
	}
	s := node.Status()
	if !s.Ready {
		r.Warnings = append(r.Warnings, "the member is not ready: "+s.Reason)
		return
	}
	var voters []string
	for _, m := range s.Members {
		if m.Role == string(coord.Voter) {
			voters = append(voters, m.Name)
		}
	}
	r.Znodes, r.Sessions = s.Tree.Znodes, s.Tree.Sessions
	r.Problems = append(r.Problems, h.rollbackProblems(migration.Phase(s.Migration), voters)...)
	if node.InheritsACLs() {
		r.Warnings = append(r.Warnings, "ACL inheritance is on, but ZooKeeper lacks it: after a rollback, new znodes get the ACL that their client sends, which is usually open")
	}
	if s.Agents > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%d Strata agents are connected, and cannot use ZooKeeper after a rollback", s.Agents))
	}
}

// loadLive loads, verifies and converts the running ZooKeeper server's files into h.preload.
func (h *host) loadLive(ctx context.Context, r *cutover.Report) error {
	d := h.liveZooKeeper()
	h.preload.Store(nil) // the operator may have replaced the files since the last rehearsal
	debug.FreeOSMemory()
	if err := checkMemory(2 * zkdata.EstimateSize(d)); err != nil { // the tree and its conversion
		return err
	}
	p, invalid, err := h.followLog(ctx, d, func(p *preload) error { return p.server.Verify(d) })
	if err != nil {
		return fmt.Errorf("%w: %s", err, unreadableRemedy(err))
	}
	// Invalid data still takes part in the comparison, which shows which server is wrong.
	if invalid != nil {
		addProblem(r, fmt.Errorf("%w: %s", invalid, unreadableRemedy(invalid)))
	}
	s := p.server
	r.Position, r.Znodes, r.Sessions = new(p.position()), s.Znodes(), len(s.Sessions)
	if r.Sessions > 0 {
		r.ShortestTimeout = slices.Min(slices.Collect(maps.Values(s.Sessions)))
	}
	h.checkSchemes(r, s.Schemes())
	if s.Has(aclinherit.Path) {
		r.Problems = append(r.Problems, importsInheritance+`: delete it; to use inheritance, run "strata acl inherit on" after the cutover`)
	}
	return nil
}

func unreadableRemedy(err error) string {
	if errors.Is(err, zkdata.ErrCorrupt) || errors.Is(err, zkdata.ErrIncomplete) {
		return "if the leader has the correct data, stop this ZooKeeper server, move its version-2 directories away, and start it again, so that it copies that data"
	}
	return "\"strata migrate run\" must be able to read dataDir and dataLogDir"
}

// followLog follows the running server's log until check stops returning zkdata.ErrIncomplete, or
// for logWait after the data is loaded. It returns the last result of check as unmet.
func (h *host) followLog(
	ctx context.Context, d zkdata.Dirs, check func(*preload) error,
) (p *preload, unmet, err error) {
	for deadline := (time.Time{}); ; {
		if p, err = h.catchUp(d); err != nil {
			return nil, nil, err
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(logWait)
		}
		unmet = check(p)
		if !errors.Is(unmet, zkdata.ErrIncomplete) || time.Now().After(deadline) ||
			retry.Sleep(ctx, 10*pollInterval) != nil {
			return p, unmet, nil
		}
	}
}
