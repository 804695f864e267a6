package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
)

// bootstrapDelay is how long an empty member waits to be dialed by an existing cluster before it
// takes part in a bootstrap. This finds members that are not in Join. The delay exceeds TCP's
// initial retransmission timeout of one second.
const bootstrapDelay = 1400 * time.Millisecond

// errStillChecking is why a member that has just started refuses to bootstrap: an existing cluster
// may not have contacted it yet.
var errStillChecking = errors.New("this member is still checking whether a cluster already exists")

// checkBootstrap returns an error unless an existing cluster is ruled out. It shares the result
// with peers in this member's Greeting, so one voter that finds a cluster stops all of them from
// bootstrapping.
func (b *Bootstrapper) checkBootstrap(ctx context.Context) error {
	err := b.checkKnownCluster()
	if err == nil {
		err = b.checkJoinAddresses(ctx)
	}
	if err == nil && time.Now().Before(b.notBefore) {
		err = errStillChecking
	}
	objection := ""
	if err != nil {
		objection = err.Error()
	}
	b.greeter.objection.Store(&objection)
	return err
}

// checkKnownCluster returns an error if this data directory has ever been in contact with a
// cluster. It persists that evidence, so a restart during an outage does not lose it.
func (b *Bootstrapper) checkKnownCluster() error {
	dir := b.affiliation.dir
	if cluster := b.affiliation.AnnouncedID(); cluster != "" {
		err := dir.Update(func(m *datadir.Meta) bool {
			changed := m.Joining != cluster
			m.Joining = cluster
			return changed
		})
		if err != nil {
			return fmt.Errorf("record that cluster %s exists: %w", cluster, err)
		}
	}
	if cluster := dir.Meta().Joining; cluster != "" {
		return fmt.Errorf("cluster %s already exists, so this member waits for its leader to add it; if the wait continues, check --join and see docs/membership.md (the data directory is %q)", cluster, dir.Path())
	}
	return nil
}

// checkJoinAddresses returns an error unless an empty member responds at every Join address. A
// majority is not enough: after a scale-up, empty members can outnumber those that have data.
func (b *Bootstrapper) checkJoinAddresses(ctx context.Context) error {
	greetings := b.greeter.greetAll(ctx, b.cfg.Join, b.greeter.Greeting())
	b.affiliation.RecordJoinGreetings(greetings)
	if err := b.affiliation.JoinConflict(); err != nil {
		return err
	}
	for _, addr := range b.cfg.Join {
		switch x, ok := greetings[addr]; {
		case !ok:
			return fmt.Errorf("join address %s is unreachable and may belong to an existing cluster: start that member, or remove it from --join", addr)
		case !x.Fresh || x.Cluster != "":
			return fmt.Errorf("member %s at %s already belongs to a cluster", x.Name, addr)
		}
	}
	return nil
}

// earliestBootstrap returns the earliest time at which a member that has just started listening may
// bootstrap a cluster. There is no delay if it binds port 0, because no existing cluster knows a
// port that the kernel has just chosen.
func earliestBootstrap(bind string) time.Time {
	if _, port, err := net.SplitHostPort(bind); err == nil && port == "0" {
		return time.Now()
	}
	return time.Now().Add(bootstrapDelay)
}
