package membership

import (
	"context"
	"math"

	"github.com/strata-coord/strata/tiers/strong"
)

// RaiseToCommonLevel raises the feature level to the highest that all members support, even if some
// of them support a higher one. It must be called on the leader.
func (u *Upgrader) RaiseToCommonLevel(ctx context.Context) error {
	self := Peer{Name: u.roster.self, release: u.greeter.release}
	common := func(greetings map[string]Greeting) strong.Level {
		return commonLevel(surveyReleases(&self, u.roster.Members(), u.raft.Registered(), greetings))
	}
	switch {
	case common(nil) <= u.raft.Level():
		return nil
	case u.instanceWaits != nil: // a fleet's instances without a vote must support the level too
		return u.Raise(ctx, nil).Err()
	}
	release, err := u.lock.Acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	if to := common(u.greetLiveMembers(ctx)); to > u.raft.Level() {
		return u.commit(to)
	}
	return nil
}

// commonLevel returns the highest feature level that all members are known to support. all
// includes this member.
func commonLevel(all []levelSupport) strong.Level {
	common := strong.Level(math.MaxUint32)
	for _, k := range all {
		if !k.heard {
			return 0
		}
		common = min(common, k.Newest)
	}
	return common
}
