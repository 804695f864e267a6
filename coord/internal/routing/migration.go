package routing

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// Migration returns the state of the cluster's migration from ZooKeeper. It takes no lock.
func (a *Agreement) Migration() migration.State {
	if s := a.migration.Load(); s != nil {
		return *s
	}
	return migration.State{}
}

// checkReversible rejects routes that would prevent the rollback of a migration.
func (s *Settings) checkReversible() error {
	outside := clusterconf.Unreplicated(s.Routes)
	if len(outside) > 0 && s.Migration.Phase == migration.Reversible {
		return fmt.Errorf("%w: route %s could not be rolled back to ZooKeeper: run \"strata migrate finalize\" first", tiers.ErrBadArguments, outside[0])
	}
	return nil
}

// advanceMigration commits phase to, provided that the migration is in phase from. The caller holds
// the lock.
func (r *Rerouter) advanceMigration(from, to migration.Phase) error {
	s := r.agreement.Current()
	if s.Migration.Phase != from {
		return nil
	}
	s.Migration = migration.State{Phase: to}
	s.Revision++
	return r.Commit(&s)
}

// EndMigration completes the finalization of a migration. It must be called on the leader.
func (r *Rerouter) EndMigration(ctx context.Context) error {
	unlock, err := r.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return r.advanceMigration(migration.Finalizing, migration.None)
}
