package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
)

// levelCheckTimeout limits how long a start waits for the greetings of members. During an outage
// they may not respond, and the instance must still start.
const levelCheckTimeout = time.Second

// checkSavedMembers returns membership.ErrOldCluster if the members that the directory lists must
// be upgraded first. It writes nothing.
func (i *Instance) checkSavedMembers(ctx context.Context) error {
	state := i.dir.State()
	if state.LevelChecked {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, levelCheckTimeout)
	defer cancel()
	_, err := membership.CheckMembers(ctx, i.dialer, i.name, state.Cluster, state.Members)
	if err != nil {
		return fmt.Errorf("coord: %w; %s was not modified", err, i.dir.path)
	}
	return nil
}

// checkLeader covers the instances that checkSavedMembers cannot: new ones, and those that reached
// no member. Until the leader that has sent reply passes the check, a deployment must wait.
func (e *exchange) checkLeader(ctx context.Context, reply *Status) {
	i, state := e.instance, e.instance.dir.State()
	if reply.Again == 0 || state.LevelChecked {
		return
	}
	if leadsItself := reply.Name == ""; leadsItself {
		i.accept()
		return
	}
	e.mu.Lock()
	leader := []string{e.leader}
	e.mu.Unlock()
	switch responded, err := membership.CheckMembers(ctx, i.dialer, i.name, state.Cluster, leader); {
	case err != nil:
		i.refuse(fmt.Errorf("coord: %w", err))
		reply.Unsettled = err.Error()
	case !responded:
		reply.Unsettled = "the leader has not reported its feature level yet"
	default:
		i.accept()
	}
}

// CheckConnectedMember applies the check of checkLeader to the member whose address find returns,
// because the agent connection can be ready before the first report. Valid has the result.
func (i *Instance) CheckConnectedMember(
	ctx context.Context, find func(context.Context) (string, error),
) {
	state := i.dir.State()
	if state.LevelChecked {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, levelCheckTimeout)
	defer cancel()
	addr, err := find(ctx)
	if err != nil {
		return // checkLeader still follows
	}
	_, err = membership.CheckMembers(ctx, i.dialer, i.name, state.Cluster, []string{addr})
	if err != nil {
		i.refuse(fmt.Errorf("coord: %w", err))
	}
}

// refuse cancels Valid, unless a leader has passed the check meanwhile.
func (i *Instance) refuse(cause error) {
	i.levelMu.Lock()
	defer i.levelMu.Unlock()
	if i.valid.Err() == nil && !i.dir.State().LevelChecked {
		i.log.Error("this instance cannot join its fleet", "instance", i.name, "err", cause)
		i.invalidate(cause)
	}
}

// accept records that a leader has passed the check, which ends a refusal.
func (i *Instance) accept() {
	_ = i.dir.remember(func(s *State) bool { // a later write retries after a failure
		s.LevelChecked = true
		return true
	})
	i.levelMu.Lock()
	defer i.levelMu.Unlock()
	if i.valid.Err() != nil {
		i.log.Info("the fleet has been upgraded, so this instance can join it", "instance", i.name)
		i.valid, i.invalidate = context.WithCancelCause(context.Background())
	}
}

// Valid returns a context that is canceled, with the cause, when the instance finds that it must
// not join its fleet; see membership.ErrOldCluster. Once the fleet has been upgraded, Valid returns
// a new context.
func (i *Instance) Valid() context.Context {
	i.levelMu.Lock()
	defer i.levelMu.Unlock()
	return i.valid
}
