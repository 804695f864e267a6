package migratecmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/cutover"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/zkdata"
)

// electionTime is the time allowed for Strata's first leader election when estimating the downtime
// of a cutover.
const electionTime = 600 * time.Millisecond

func (h *host) Preflight(_ context.Context, current *cutover.Plan) (r cutover.Report) {
	if current.System == cutover.Strata {
		h.checkRollback(&r)
		return r
	}
	h.checkSettings(&r)
	for _, d := range append(h.dirs(cutover.ZooKeeper), h.dirs(cutover.Strata)...) {
		if err := d.Probe(); err != nil {
			r.Problems = append(r.Problems, fmt.Sprintf("cannot fence %s: %v", d, err))
		}
	}
	if d := h.dirs(cutover.Strata)[0]; d.InUse() {
		r.Problems = append(r.Problems, fmt.Sprintf("%s exists: remove it, or set --data-dir to a "+
			"path that does not exist", d))
	}
	if err := h.checkData(&r); err != nil {
		r.Problems = append(r.Problems, err.Error())
	}
	return r
}

func (h *host) checkRollback(r *cutover.Report) {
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
	r.Problems = h.rollbackProblems(migration.Phase(s.Migration), voters)
	if s.Agents > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%d Strata agents are connected, and cannot "+
			"use ZooKeeper after a rollback", s.Agents))
	}
}

// checkData test-converts the running ZooKeeper server's files and adds the findings to r. It keeps
// the converted data in h.preload, to speed up the cutover.
func (h *host) checkData(r *cutover.Report) error {
	data, logs := h.zooDirs()
	h.preload = nil
	d := zkdata.Dirs{Snapshots: string(data), Logs: string(logs), Live: true}
	server, err := zkdata.Load(d)
	if err != nil {
		return err
	}
	importer := coord.NewImporter()
	server.Convert(importer, server.NextZxid())
	start := time.Now()
	if err := importer.Verify(server.Sessions); err != nil {
		return fmt.Errorf("%s: %w", data, err)
	}
	// Double the measured time to estimate the downtime: a cutover writes the snapshot and then
	// loads it, whereas Verify does both concurrently.
	r.Pause = (2*time.Since(start) + electionTime).Round(100 * time.Millisecond)
	h.preload = &preload{server, importer}
	r.Znodes, r.Sessions = server.Znodes(), len(server.Sessions)
	if r.Sessions > 0 {
		r.ShortestTimeout = slices.Min(slices.Collect(maps.Values(server.Sessions)))
		if r.Pause > r.ShortestTimeout/3 {
			r.Warnings = append(r.Warnings, "the estimated pause exceeds a third of the shortest "+
				"session timeout, so clients may give up their sessions")
		}
	}
	h.checkSchemes(r, server.Schemes())
	return nil
}
