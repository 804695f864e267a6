package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
)

const (
	// flappingExpiries is the subject that counts the locks that flapSpareVoter has seen expire.
	flappingExpiries = "expiries beside a restarting voter"
	// flappingLimit allows for a session's default timeout, and for two restarts of that timeout.
	flappingLimit = 40 * time.Second
	flappingLock  = "/locks/flapping"
)

// flapSpareVoter partitions an agent that holds a lock, and restarts one of four voters until a
// member has acquired that lock. Each restart suspends the vote and returns it, in less than a
// session timeout. The other contenders continue. The cluster must be healthy.
func (x *holderRun) flapSpareVoter(ctx context.Context, r *rand.Rand) error {
	if err := x.promoteAll(ctx); err != nil {
		return err
	}
	leader := x.cluster.Leader()
	if leader == "" {
		return nil // an election follows the last round
	}
	followers := slices.DeleteFunc(slices.Clone(x.cluster.Members()),
		func(name string) bool { return name == leader })
	spare, agent := randomChoice(r, followers...), x.scenario.Nodes()-1
	x.ledger.Note("restart %s repeatedly while %s is partitioned", spare, x.cluster.names[agent])

	acquiring, cancel := context.WithTimeout(ctx, holderRecoveryLimit)
	defer cancel()
	first, err := lock.New(x.cluster.lockNode(agent), flappingLock).Acquire(acquiring)
	if err != nil {
		return fmt.Errorf("acquire %s in a healthy cluster: %w", flappingLock, err)
	}
	hosts := x.hosts()
	defer x.partition(hosts[agent:agent+1], slices.Concat(hosts[:agent], hosts[agent+1:]))()

	waiting, cancel := context.WithTimeout(ctx, flappingLimit)
	defer cancel()
	waiter := lock.New(x.cluster.Node(x.cluster.index(leader)), flappingLock)
	granted := make(chan error, 1)
	x.cluster.operations.Go(func() {
		second, err := waiter.Acquire(waiting)
		if err == nil {
			if first.Context().Err() == nil {
				x.t.Errorf("seed %d: %s has two holders", x.scenario.Seed, flappingLock)
			}
			x.checked.Add(flappingExpiries, 1)
			err = second.Release(ctx)
		}
		granted <- err
	})

	for len(granted) == 0 {
		x.cluster.Stop(spare)
		time.Sleep(time.Second + randomDuration(r, 2*time.Second))
		if err := x.cluster.Start(spare); err != nil {
			return errors.Join(err, <-granted)
		}
		time.Sleep(time.Second + randomDuration(r, 2*time.Second))
	}
	if err := <-granted; err != nil {
		return fmt.Errorf("acquire the lock of a partitioned holder while %s restarts: %w", spare, err)
	}
	return nil
}

// promoteAll returns the votes that faults.Demote has failed to return. With fewer than three
// voters, each restart would be an outage, which does not count toward a session's timeout.
func (x *holderRun) promoteAll(ctx context.Context) error {
	for _, member := range x.cluster.Members() {
		err := awaitRecovery(func() error {
			return x.cluster.Node(0).ChangeMember(ctx, member, coord.PromoteMember, false)
		})
		if err != nil {
			return fmt.Errorf("promote %s in a healthy cluster: %w", member, err)
		}
	}
	return nil
}
