package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers/strong"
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

// checkJoinAddresses greets the Join addresses, and returns an error if a cluster may be there.
func (b *Bootstrapper) checkJoinAddresses(ctx context.Context) error {
	greetings := b.greeter.greetAll(ctx, b.cfg.Join, b.greeter.Greeting())
	b.affiliation.RecordJoinGreetings(greetings)
	if err := b.affiliation.JoinConflict(); err != nil {
		return err
	}
	// A greeting may have reached an address from an earlier lookup, which rules nothing out.
	_, lookupErr := b.greeter.resolveJoin(ctx, peerrpc.Timeout)
	if err := checkAllEmpty(b.cfg.Join, greetings); err != nil && lookupErr != nil {
		return fmt.Errorf("%w; %w", err, lookupErr)
	} else if err != nil {
		return err
	}
	return lookupErr
}

// maxNameWait limits awaitJoinNames.
const maxNameWait = 30 * time.Second

// awaitJoinNames waits for the first lookups of the Join addresses, and extends bootstrapDelay by
// that time. An existing cluster probably needs as long to resolve this member's name.
func (b *Bootstrapper) awaitJoinNames(ctx context.Context) {
	start := time.Now()
	_, _ = b.greeter.resolveJoin(ctx, maxNameWait) // each bootstrap attempt reports a failure
	b.notBefore = b.notBefore.Add(time.Since(start))
}

// checkAllEmpty returns an error unless an empty member has responded at every Join address. A
// majority is not enough: after a scale-up, empty members can outnumber those that have data.
func checkAllEmpty(join []string, greetings map[string]Greeting) error {
	for _, addr := range join {
		switch x, ok := greetings[addr]; {
		case !ok:
			return fmt.Errorf("join address %s is unreachable and may belong to an existing cluster: start that member, or remove it from --join", addr)
		case x.inCluster():
			return fmt.Errorf("member %s at %s already belongs to a cluster", x.Name, addr)
		}
	}
	return nil
}

// DiscoveryDelay returns how long a process that listens at bind must wait to be contacted by an
// existing cluster before it bootstraps one. That is delay, unless it binds port 0: no existing
// cluster knows a port that the kernel has just chosen.
func DiscoveryDelay(bind string, delay time.Duration) time.Duration {
	if _, port, _ := net.SplitHostPort(bind); port == "0" {
		return 0
	}
	return delay
}

// founding collects the responses of the voters that could bootstrap a cluster together.
type founding struct {
	voters    []strong.Server // the local member comes first
	level     strong.Level    // the highest feature level that all members support
	objection error           // the first reason of any voter not to bootstrap
}

// add records the response of the voter at addr. It returns an error if that voter has a cluster.
func (f *founding) add(addr string, x *Greeting) error {
	if slices.ContainsFunc(f.voters, func(v strong.Server) bool { return v.Name == x.Name }) {
		return nil // gossip can list two members at a reused address
	}
	if x.inCluster() {
		return fmt.Errorf("member %s already belongs to a cluster: waiting to join it", x.Name)
	}
	if f.objection == nil && x.objection != "" {
		f.objection = fmt.Errorf("member %s refuses to bootstrap: %s", x.Name, x.objection)
	}
	f.level = min(f.level, x.release.Newest)
	f.voters = append(f.voters, strong.Server{Name: x.Name, Address: addr, Voter: true})
	return nil
}

// choose returns the first expect voters by name, or the reason why the local member must not
// bootstrap a cluster with them.
func (f *founding) choose(expect int) ([]strong.Server, error) {
	voters := slices.SortedFunc(slices.Values(f.voters),
		func(a, b strong.Server) int { return strings.Compare(a.Name, b.Name) })
	switch {
	case len(voters) < expect:
		return nil, fmt.Errorf("cannot bootstrap the cluster yet: %d of %d voters are reachable", len(voters), expect)
	case f.objection != nil:
		return nil, f.objection
	case voters[0].Name != f.voters[0].Name:
		return nil, fmt.Errorf("waiting for member %s to bootstrap the cluster", voters[0].Name)
	}
	return voters[:expect], nil
}
