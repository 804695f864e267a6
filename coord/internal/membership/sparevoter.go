package membership

import (
	"context"
	"slices"

	"github.com/strata-coord/strata/tiers/strong"
)

// suspendSpareVoter demotes a voter that is down, if the number of voters is even and at least
// four. admit promotes it when it returns.
//
// Without this rule, a cluster of three voters that replaces a host under a new name has four
// voters, of which one is down, and the next replacement loses the quorum.
//
// Every majority of 2n voters contains a majority of any 2n-1 of them, so the demotion costs no
// quorum until the next change of the voters. Both configurations also tolerate the loss of n-1
// voters and their disks. The rule therefore needs no delay, during which the next host could stop.
// However, a write needs only n replicas instead of n+1; see Config.SuspendsVotes.
func (ms *Manager) suspendSpareVoter(ctx context.Context) {
	if ctx.Err() != nil || !ms.suspendsVotes() {
		return
	}
	members, registered := ms.roster.Members(), ms.raft.Registered()
	name := spareVoter(members, registered, ms.raft.Followers())
	replacesDisk := func(m Peer) bool { return ms.roster.HasOtherDataDir(&m) }
	if name == "" || slices.ContainsFunc(members, replacesDisk) {
		return
	}
	// Half of the voters could commit the demotion, but must not take over during a partition.
	if reachable, others := ms.raft.Without(ctx, name); 2*reachable <= others+1 {
		return
	}
	const message = "demoted a spare voter that is down to non-voter until it returns: remove it if it will not"
	if err := ms.suspendVote(ctx, &Seat{Name: name, Votes: true}, message); err != nil {
		ms.log.Debug("failed to demote a spare voter that is down; will retry",
			"member", name, "err", err)
	}
}

// spareVoter returns the voter to suspend, or "". followers has a key for each member that is in
// contact with the leader, which gossip can still take for dead.
func spareVoter(members []Peer, registered []strong.Registered, followers map[string]bool) string {
	voters, spare := 0, ""
	for _, m := range members {
		rank := RankOf(registered, m)
		// admit promotes only such a member, so any other would lose its vote permanently.
		getsVote := m.WantedRole == Voter && rank == strong.RankOwn
		_, follows := followers[m.Name]
		switch {
		case m.Role == string(Voter):
			voters++
			if getsVote && (m.State == stateLeft || m.State == stateDead && !follows) {
				spare = m.Name
			}
		case m.State != StateAlive || rank == strong.RankRemoved:
		case m.Role == "" || getsVote:
			return "" // it is joining, so the number of voters is not final
		}
	}
	if voters < 4 || voters%2 != 0 {
		return ""
	}
	return spare
}
