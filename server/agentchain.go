package server

import (
	"bytes"
	"context"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

// agentChain returns the tiers that a ZooKeeper client's request crosses on an agent:
//
//	offlineGuardTier   rejects writes of offline sessions
//	mirror.Tier        the cache
//	agentclient.Client      the connection to a member
//
// The chain omits the application's meter, because the listener counts its clients' requests.
func agentChain(a *agentNode, offline *offlineSessions) tiers.Tier {
	entry := tally.Below(a.Tier())
	return offlineGuardTier{apptier.Below(entry), offline, turns.Of(entry)}
}

// offlineGuardTier restricts the ZooKeeper clients of an agent. It rejects writes from clients that
// connected while no member was reachable, because members do not know their sessions.
type offlineGuardTier struct {
	tiers.Tier

	offline *offlineSessions
	turns   *turns.Node
}

// Turns implements turns.Provider.
func (t offlineGuardTier) Turns() *turns.Node { return t.turns }

var errOfflineWrite = &tiers.OpError{Op: "write", Err: tiers.ErrUnavailable}

func (t offlineGuardTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if t.offline.isOffline(txn.Session) {
		return tiers.Completed(
			tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, errOfflineWrite)},
			errOfflineWrite,
		)
	}
	return t.Tier.Submit(ctx, txn)
}

// Uncopied implements tiers.CacheBypasser.
func (t offlineGuardTier) Uncopied() tiers.Tier {
	return offlineGuardTier{tiers.Uncached(t.Tier), t.offline, t.turns}
}

// ReadsParts implements tiers.PartsReader.
func (t offlineGuardTier) ReadsParts() bool { return tiers.ReadsParts(t.Tier) }

// redactClientAddresses removes the suffix from lines like
// server.N=HOST:PORT:PORT:ROLE;CLIENT-ADDRESS.
func redactClientAddresses(v tiers.View) tiers.View {
	if len(v.Data) == 0 {
		return v // ZooKeeper clients distinguish empty data from null
	}
	lines := bytes.Split(v.Data, []byte("\n"))
	for i, line := range lines {
		lines[i], _, _ = bytes.Cut(line, []byte(";"))
	}
	v.Data = bytes.Join(lines, []byte("\n"))
	v.Stat.DataLength = int32(len(v.Data))
	return v
}
