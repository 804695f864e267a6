package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/datadir/transfer"
	"github.com/strata-coord/strata/internal/migration"
)

const (
	// trialTimeout limits the wait until the member of a rehearsal is ready.
	trialTimeout = time.Minute
	// trialBind is the address of that member, which must not meet the other servers.
	trialBind = "127.0.0.1:0"
)

func (h *host) Rehearse(ctx context.Context, next *cutover.Plan, fetch cutover.Fetch) (r cutover.Report) {
	h.stopResponder()
	if next.System == cutover.Strata {
		addProblem(&r, h.rehearseCutover(ctx, next, fetch, &r))
	} else {
		addProblem(&r, h.rehearseRollback(ctx, &r))
	}
	runtime.GC() // rather than during the pause that may follow
	return r
}

// rehearseCutover stages the source's data, starts a member from it, and rolls that member back.
func (h *host) rehearseCutover(
	ctx context.Context, next *cutover.Plan, fetch cutover.Fetch, r *cutover.Report,
) (err error) {
	local, at := h.preload.Load(), &next.Position
	if local == nil || next.Source == "" {
		return nil // Preflight has reported the cause
	}
	// ZooKeeper delivers the transactions that a cutover fetches from the source.
	if d := h.liveZooKeeper(); local.tree.Zxid < at.Zxid {
		d.Until = at.Zxid
		local, _, err = h.followLog(ctx, d, func(p *preload) error {
			if p.tree.Zxid < at.Zxid && !p.hasReached(at) {
				return zkdata.ErrIncomplete
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%w: %s", err, unreadableRemedy(err))
		}
	}
	if err := errors.Join(h.checkSpace(cutover.Strata, local.size), checkMemory(local.size)); err != nil {
		return err
	}
	start := time.Now()
	data, c, err := reconcile(local, next, fetch)
	r.Content, r.Differences = c.content, c.differences
	if err != nil {
		return err
	} else if c.content == 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("this server's log does not reach that of %s, so their data was not compared", next.Source))
	}
	trial := h.cluster(next, data.tree)
	trial.Members = []migration.Member{{Name: h.name, Address: trialBind, Voter: true}}
	return h.dirs(cutover.Strata)[0].Rehearse(func(dir string) error {
		return data.importer.Write(dir, h.name, trial, data.tree.Sessions)
	}, func(dir string) error {
		if err := h.tryMember(ctx, dir, func() { estimatePause(r, time.Since(start), data.tree) }); err != nil {
			return fmt.Errorf("a member cannot start from this server's data: %w", err)
		}
		x, err := transfer.ExportDir(dir)
		if err != nil {
			return err
		}
		return h.tryExport(x)
	})
}

func estimatePause(r *cutover.Report, took time.Duration, tree *zkdata.Tree) {
	// A single member elects itself immediately, whereas a cluster first waits for a timeout.
	const electionTime = 600 * time.Millisecond
	r.Pause = (took + electionTime).Round(100 * time.Millisecond)
	for _, timeout := range tree.Sessions {
		if r.Pause > timeout/3 {
			r.Warnings = append(r.Warnings, "the estimated pause exceeds a third of the shortest session timeout, so clients may give up their sessions")
			return
		}
	}
}

// tryMember runs a single-member cluster without listeners in dir, and calls ready once it serves.
func (h *host) tryMember(ctx context.Context, dir string, ready func()) error {
	c := h.member.NodeConfig(h.routes)
	c.Dir, c.Bind, c.Advertise, c.Join = dir, trialBind, "", nil
	c.Role, c.BootstrapExpect, c.Logger = coord.Voter, 1, slog.New(slog.DiscardHandler)
	node, err := coord.Open(ctx, c)
	if err != nil {
		return settings.ExplainMemberError(err, h.member)
	}
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	if err = node.Ready(ctx); err == nil {
		ready()
	}
	return errors.Join(err, node.Close())
}

// rehearseRollback exports the running member. A member that cannot provide its data is no reason
// to refuse, because a rollback is the remedy for a failing cluster, and checks the data again.
func (h *host) rehearseRollback(ctx context.Context, r *cutover.Report) error {
	node := h.node.Load()
	if node == nil || node.ReadyErr() != nil {
		return h.tryZooKeeperDirs(keepEmpty)
	}
	var size countingWriter
	_, err := node.Backup(ctx, &size, true)
	if err == nil {
		err = checkMemory(uint64(size))
	}
	var x *migration.Export
	if err == nil {
		x, err = exportMember(ctx, node)
	}
	if err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the export was not rehearsed: %v", err))
		return h.tryZooKeeperDirs(keepEmpty)
	}
	if err := h.checkSpace(cutover.ZooKeeper, snapshotEstimate(x)); err != nil {
		return err
	}
	return h.tryExport(x)
}

type countingWriter uint64

func (c *countingWriter) Write(b []byte) (int, error) {
	*c += countingWriter(len(b))
	return len(b), nil
}

// snapshotEstimate returns the approximate size of x as a ZooKeeper snapshot.
func snapshotEstimate(x *migration.Export) (size uint64) {
	const recordOverhead = 76
	for path, z := range x.All() {
		size += uint64(len(path) + len(z.Data) + recordOverhead)
	}
	return size
}

func exportMember(ctx context.Context, node *coord.Node) (*migration.Export, error) {
	r, w := io.Pipe()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer r.Close()
	writer.Go(func() {
		_, err := node.Backup(ctx, w, true)
		w.CloseWithError(err)
	})
	return transfer.ExportBackup(r)
}

// tryExport stages x as a rollback does, and removes the result.
func (h *host) tryExport(x *migration.Export) error {
	if err := h.checkExport(x); err != nil {
		return err
	}
	return h.tryZooKeeperDirs(func(dir string) error { return zkdata.SaveSnapshot(dir, x) })
}

// tryZooKeeperDirs stages and removes ZooKeeper's directories. fill writes the snapshot.
func (h *host) tryZooKeeperDirs(fill func(dir string) error) error {
	for _, d := range h.dirs(cutover.ZooKeeper) {
		if err := d.Rehearse(fill, keepEmpty); err != nil {
			return fmt.Errorf("a rollback cannot write %s: %w", d, err)
		}
		fill = keepEmpty
	}
	return nil
}
