package migratecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/cutover"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/zkdata"
	"github.com/strata-coord/strata/tiers"
)

// preload holds ZooKeeper's data and its conversion to Strata's format. The preflight check
// prepares both while ZooKeeper still serves clients, so that only the tail of the transaction log
// remains to be converted during the cutover.
type preload struct {
	server   *zkdata.Server
	importer migration.Importer
}

// frozen caches the data that a system held when it was stopped for a cutover or rollback. plan is
// the ID of the cutover.Plan under which it ran. The znodes in export never change.
type frozen struct {
	plan   string
	export *migration.Export
}

func (h *host) parkedZooKeeper(plan string) zkdata.Dirs {
	data, logs := h.zooDirs()
	return zkdata.Dirs{Snapshots: data.Parked(plan), Logs: logs.Parked(plan)}
}

// catchUp updates h.preload to the end of the stopped ZooKeeper server's transaction log. If an
// incremental update is not possible, it reloads all of the server's files.
func (h *host) catchUp(plan string) error {
	d := h.parkedZooKeeper(plan)
	if h.preload != nil && h.preload.server.CatchUp(d) == nil {
		return nil
	}
	h.preload = nil
	server, err := zkdata.Load(d)
	if err == nil {
		h.preload = &preload{server, coord.NewImporter()}
	}
	return err
}

// finalState returns the last data of system s (ZooKeeper or Strata) on this server. plan is the ID
// of a cutover.Plan that is not running, and selects the directories to read.
func (h *host) finalState(s cutover.System, plan string) (*migration.Export, error) {
	if f := h.frozen.Load(); f != nil && f.plan == plan {
		return f.export, nil
	}
	if s == cutover.Strata {
		return coord.ExportDir(h.dirs(s)[0].Parked(plan))
	}
	server, err := zkdata.Load(h.parkedZooKeeper(plan))
	if err != nil {
		return nil, err
	}
	return server.Export(), nil
}

func (h *host) Position(current *cutover.Plan) (cutover.Position, error) {
	if current.System == cutover.ZooKeeper {
		if err := h.catchUp(current.ID); err != nil {
			return cutover.Position{}, err
		}
		s := h.preload.server
		return cutover.Position{
			Epoch: s.Epoch, Index: uint64(s.Zxid), Zxid: s.Zxid, NextZxid: s.NextZxid(),
			Digest: s.Digest(), Obstacle: h.checkUnchanged(),
		}, nil
	}
	x, err := h.finalState(cutover.Strata, current.ID)
	if err != nil {
		return cutover.Position{}, err
	}
	h.frozen.Store(&frozen{current.ID, x})
	p := cutover.Position{Epoch: x.Term, Index: x.Index, Zxid: x.Zxid, NextZxid: x.Zxid}
	if problems := h.rollbackProblems(x.State.Phase, x.Voters); len(problems) > 0 {
		p.Obstacle = strings.Join(problems, "; ")
	} else if losses := zkdata.Losses(x, h.maxBuffer()); len(losses) > 0 {
		p.Obstacle = fmt.Sprintf("ZooKeeper cannot represent %d items, such as %.300s",
			len(losses), losses[0])
	}
	return p, nil
}

func (h *host) maxBuffer() int {
	return int(cmp.Or(h.member.MemberServerConfig().ZK.MaxFrame, defaultMaxBuffer))
}

// rollbackProblems returns the reasons why a Strata cluster cannot be rolled back to ZooKeeper. The
// migration must not be finalized, and stopping any majority of the voters in zoo.cfg must deprive
// the Strata cluster of its quorum.
func (h *host) rollbackProblems(phase migration.Phase, voters []string) (problems []string) {
	if phase != migration.Reversible {
		problems = append(problems, "the migration has been finalized")
	}
	var original []string
	for _, p := range h.peers {
		if p.Voter {
			original = append(original, p.Name)
		}
	}
	foreign := slices.ContainsFunc(voters, func(v string) bool { return !slices.Contains(original, v) })
	if foreign || len(voters)/2+1+len(original)/2+1 <= len(original) {
		problems = append(problems, fmt.Sprintf("the voters are %v, but zoo.cfg lists %v: undo "+
			"the membership change", voters, original))
	}
	return problems
}

func (h *host) Send(w io.Writer, next *cutover.Plan, after tiers.Zxid) error {
	source := next.Source == h.name
	var x *migration.Export
	var err error
	switch {
	case after != 0 && source && next.System == cutover.Strata:
		return zkdata.WriteTail(w, h.parkedZooKeeper(next.Previous), after)
	case after != 0:
		return errors.New("only the cutover's source server can send ZooKeeper's transaction log")
	case source && next.System == cutover.Strata:
		x, err = h.finalState(cutover.ZooKeeper, next.Previous)
	case source:
		x, err = h.finalState(cutover.Strata, next.Previous)
	case !h.dirs(next.System)[0].Staged(next.ID):
		return errors.New("this server has not received the data for this cutover or rollback")
	default:
		x, err = h.finalState(next.System, next.ID)
	}
	if err != nil {
		return err
	}
	if x.Zxid != next.Position.Zxid && x.Zxid != next.Position.NextZxid {
		return fmt.Errorf("this server's data is at zxid %v, but the cutover or rollback needs %v",
			x.Zxid, next.Position.Zxid)
	}
	return zkdata.WriteSnapshot(w, x)
}

func (h *host) Stage(next *cutover.Plan, fetch cutover.Fetch) error {
	return h.dirs(next.System)[0].Stage(next.ID, func(dir string) error {
		if next.System == cutover.Strata {
			return h.stageStrata(dir, next, fetch)
		}
		// Raft logs that end in the same term and index are identical, so most servers can use
		// their own data instead of downloading it from the source server.
		if f := h.frozen.Load(); f != nil && f.plan == next.Previous &&
			f.export.Term == next.Position.Epoch && f.export.Index == next.Position.Index {
			return zkdata.SaveSnapshot(dir, f.export)
		}
		tree, err := fetchTree(next, fetch)
		if err != nil {
			return err
		}
		return zkdata.SaveSnapshot(dir, tree.Export())
	})
}

func fetchTree(next *cutover.Plan, fetch cutover.Fetch) (tree *zkdata.Tree, err error) {
	err = fetch(0, func(r io.Reader) (err error) {
		tree, err = zkdata.ReadSnapshot(r, next.Position.NextZxid)
		return err
	})
	return tree, err
}

// stageStrata writes a Strata data directory to dir, with the ZooKeeper data of the server chosen
// as the cutover's source. It applies the tail of that server's log to the local data, and
// downloads the whole tree only if the result differs from the source's.
func (h *host) stageStrata(dir string, next *cutover.Plan, fetch cutover.Fetch) error {
	var tree *zkdata.Tree
	var importer migration.Importer
	var err error
	if h.preload == nil {
		err = h.catchUp(next.Previous)
	}
	if err == nil {
		tree, importer = h.preload.server.Tree, h.preload.importer
		h.preload = nil // it is about to diverge from the local log
		if tree.Zxid != 0 && tree.Zxid < next.Position.Zxid {
			err = fetch(tree.Zxid, tree.ApplyTail)
		}
	}
	if err != nil || tree.Zxid != next.Position.Zxid || tree.Digest() != next.Position.Digest {
		h.log.Info("local ZooKeeper data could not be caught up; downloading the whole tree",
			"source", next.Source, "err", err)
		if tree, err = fetchTree(next, fetch); err != nil {
			return err
		}
		importer = coord.NewImporter()
	}
	tree.Convert(importer, next.Position.NextZxid)
	return importer.Write(dir, h.name, h.cluster(next, tree), tree.Sessions)
}
