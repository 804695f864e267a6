package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// This file keeps one lost data directory from resulting in two clusters.
//
// An empty voter without Config.Join cannot tell its first start from the loss of its directory, so
// it bootstraps a cluster. That is safe only if it has never had peers. Such a voter therefore
// accepts no other member, and refuses to start if its directory lists one.
//
// A Join that leads only to the voter itself has the same risk, but explicitly admits members. A
// StatefulSet of one pod needs that, because its Join names the pods that a scale-up will add. Such
// a voter reports the risk while the cluster has another voter.

// ErrJoinRequired indicates that the data directory lists other members, but Config.Join is empty.
// The error's text has the addresses to set.
var ErrJoinRequired = errors.New("a voter without --join accepts no other member")

// acceptsNoMembers reports whether c describes a voter that no other member can join. Members of
// package coordtest are exempt, because a test can add members at any time.
func (c *Config) acceptsNoMembers() bool {
	return c.Standalone || len(c.Join) == 0 && c.mayBootstrapAlone()
}

// mayBootstrapAlone reports whether only Join keeps the member from bootstrapping a cluster by
// itself whenever its directory is empty.
func (c *Config) mayBootstrapAlone() bool {
	_, simulated := c.Network.(simulatedDisk)
	return c.Role == Voter && c.BootstrapExpect <= 1 && c.fleet == nil && !simulated
}

// CheckJoin compares cfg.Join with the members that cfg.Dir lists, without starting a node. It
// returns [ErrOtherName] or [ErrJoinRequired] if [Open] would, and another error if cfg is invalid
// or the directory is unreadable. It logs a warning if Join has only the member's own address,
// although there are other voters. It neither locks nor modifies the directory, so the member may
// be running.
func CheckJoin(cfg Config) error {
	if err := cfg.complete(); err != nil {
		return err
	}
	if err := datadir.CheckName(cfg.Dir, cfg.Name); err != nil {
		return err
	}
	isOther := func(addr string) bool { return addr != cfg.Bind && addr != cfg.Advertise }
	alone := cfg.acceptsNoMembers()
	if !alone && (!cfg.mayBootstrapAlone() || slices.ContainsFunc(cfg.Join, isOther)) {
		return nil
	}
	servers, err := strong.StoredServers(filepath.Join(cfg.Dir, datadir.StrongDir))
	if err != nil {
		return fmt.Errorf("coord: %w", err)
	}
	if alone {
		return cfg.checkAlone(servers)
	}
	if cfg.hasOtherVoter(servers) {
		cfg.Logger.Warn(ownJoinWarning, "join", cfg.joinFor(servers))
	}
	return nil
}

// checkAlone returns ErrJoinRequired if servers, the Raft configuration of a member that accepts no
// other member, lists one.
func (c *Config) checkAlone(servers []strong.Server) error {
	if !slices.ContainsFunc(servers, func(s strong.Server) bool { return s.Name != c.Name }) {
		return nil
	}
	return fmt.Errorf("coord: %w, but the data directory %s lists other members: start member %s with --join %s (in Go: Config.Join)",
		ErrJoinRequired, c.Dir, c.Name, c.joinFor(servers))
}

// joinFor returns the value of --join that lists all servers. It prefers the addresses that gossip
// has saved, because the Raft configuration does not follow a member that moves.
func (c *Config) joinFor(servers []strong.Server) string {
	saved := eventual.SavedAdvertised(filepath.Join(c.Dir, eventualDir))
	addrs := make([]string, len(servers))
	for i, s := range servers {
		addrs[i] = cmp.Or(saved[s.Name], s.Address)
	}
	return strings.Join(addrs, ",")
}

func (c *Config) hasOtherVoter(servers []strong.Server) bool {
	return slices.ContainsFunc(servers,
		func(s strong.Server) bool { return s.Voter && s.Name != c.Name })
}

const (
	ownJoinWarning = "--join leads only to this member, so it would create a second cluster if it lost its data directory: list all members"
	// ownJoinInterval is how often watchOwnJoin checks the voters and the names in Join.
	ownJoinInterval = 5 * time.Second
)

// watchOwnJoin maintains m.ownJoinNotice until ctx is canceled, or Join leads to another member.
func (m *member) watchOwnJoin(ctx context.Context) {
	if m.alone || !m.cfg.mayBootstrapAlone() {
		return
	}
	defer m.ownJoinNotice.Store(nil)
	for range align.Ticks(ctx, ownJoinInterval) {
		servers := m.strong.Servers()
		if !m.cfg.hasOtherVoter(servers) {
			m.ownJoinNotice.Store(nil)
			continue
		}
		if m.bootstrapper.JoinsOthers(ctx) {
			return
		}
		join := m.cfg.joinFor(servers)
		if m.ownJoinNotice.Swap(new(ownJoinWarning+", as in --join "+join)) == nil {
			m.log.Warn(ownJoinWarning, "join", join)
		}
	}
}
