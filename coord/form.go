package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong"
)

const formEvery = 200 * time.Millisecond

// formation takes a fresh member into a cluster.
type formation struct {
	cfg       *Config
	log       *slog.Logger
	strong    *strong.Tier
	roster    *roster
	greeter   *greeter
	belonging *belonging
	agreement *agreement
	notBefore time.Time              // see bootstrapDelay
	awaited   atomic.Int64           // voters that are missing for a new cluster
	blocked   atomic.Pointer[string] // why the last bootstrap attempt failed; nil if none has
}

// begin says with what a new cluster begins. Its routes are decided a moment later: what is written
// until then has a history, too.
func (f *formation) begin(level strong.Level) {
	f.strong.BeginAt(level, historyOf(f.agreement.now().Routes))
}

// run takes a fresh member into a cluster: it forms one alone, or with the voters that it was told
// to expect, or waits.
//
// A cluster must be formed by exactly one member. The first by name of the fresh voters asks the
// others to follow it. A promise is kept on disk, so no member ever follows two.
func (f *formation) run(ctx context.Context) {
	fresh, err := f.strong.Fresh()
	if err != nil {
		f.log.Error("could not tell whether this member belongs to a cluster", "err", err)
		return
	}
	switch {
	case !fresh || f.cfg.Role != Voter:
		return
	case f.cfg.fleet != nil:
		f.form(f.cfg.fleet.founders)
		return
	}
	attempt := f.try
	switch {
	case f.cfg.BootstrapExpect > 1:
	case f.joinsOthers(ctx):
		f.log.Info("waits to be taken into the cluster of the members to join; to form a new one "+
			"with them, give all of them bootstrap-expect", "join", f.cfg.Join)
		attempt = f.checkBootstrap // another voter may include this one in its bootstrap
	default:
		attempt = f.tryStandalone
	}
	for len(f.strong.Servers()) == 0 {
		start := time.Now()
		if err := attempt(ctx); ctx.Err() == nil {
			f.recordAttempt(err)
		}
		// An attempt costs several handshakes per member, so back off when they are slow.
		if !sleepFor(ctx, formEvery+min(2*time.Since(start), time.Second)) {
			return
		}
	}
	f.blocked.Store(nil)
}

// recordAttempt stores the result of a bootstrap attempt, and logs each new reason for a failure.
func (f *formation) recordAttempt(err error) {
	if err == nil {
		f.blocked.Store(nil)
		return
	}
	reason := err.Error()
	if last := f.blocked.Swap(&reason); last == nil || *last != reason {
		f.log.Info("not bootstrapping a cluster", "reason", reason)
	}
}

// tryStandalone bootstraps a single-member cluster, unless there is evidence of an existing one.
func (f *formation) tryStandalone(ctx context.Context) error {
	if err := f.checkBootstrap(ctx); err != nil {
		return err
	}
	if err := f.belonging.tryPromise(); err != nil {
		return err
	}
	f.begin(f.greeter.program.Newest)
	if err := f.strong.Bootstrap([]strong.Server{f.server()}); err != nil {
		return err
	}
	f.log.Info("formed a cluster of one")
	return nil
}

// joinsOthers tells whether any address of Join may be another member's: this one may have been
// given by another name of its host.
func (f *formation) joinsOthers(ctx context.Context) bool {
	addrs := f.cfg.Join
	heard := f.greeter.askAll(ctx, addrs, f.greeter.me())
	return slices.ContainsFunc(addrs, func(a string) bool {
		x, answered := heard[a]
		return !answered || x.Identity != f.belonging.identity
	})
}

func (f *formation) server() strong.Server {
	return strong.Server{Name: f.cfg.Name, Address: f.cfg.Advertise, Voter: f.cfg.Role == Voter}
}

// try forms the cluster if this member is the one to do it, and all follow.
func (f *formation) try(ctx context.Context) error {
	objection := f.checkBootstrap(ctx)
	if err := f.checkKnownCluster(); err != nil {
		f.awaited.Store(0)
		return err
	}
	voters := []strong.Server{f.server()}
	level := f.greeter.program.Newest // all know it
	var addrs []string
	for _, m := range f.roster.members() {
		if m.State == stateAlive && m.wants != "" {
			level = min(level, m.release.Newest)
		}
		if m.Name != f.cfg.Name && m.State == stateAlive && m.wants == Voter {
			addrs = append(addrs, m.Address)
		}
	}
	if err := f.agreement.agree(ctx, addrs); err != nil {
		return err
	}
	greetings := f.greeter.askAll(ctx, addrs, f.greeter.me())
	for _, addr := range addrs {
		x, ok := greetings[addr]
		if !ok || slices.ContainsFunc(voters, func(v strong.Server) bool { return v.Name == x.Name }) {
			continue // gossip can list two members at a reused address
		}
		if objection == nil && x.objection != "" {
			objection = fmt.Errorf("member %s refuses to bootstrap: %s", x.Name, x.objection)
		}
		if !x.Fresh || x.Cluster != "" {
			return fmt.Errorf("member %s belongs to a cluster already: waiting to be "+
				"taken in", x.Name)
		}
		level = min(level, x.release.Newest)
		voters = append(voters, strong.Server{Name: x.Name, Address: addr, Voter: true})
	}
	f.awaited.Store(int64(f.cfg.BootstrapExpect - len(voters)))
	if len(voters) < f.cfg.BootstrapExpect {
		return fmt.Errorf("%d of %d voters are there", len(voters), f.cfg.BootstrapExpect)
	}
	if objection != nil {
		return objection
	}
	slices.SortFunc(voters, func(a, b strong.Server) int { return strings.Compare(a.Name, b.Name) })
	voters = voters[:f.cfg.BootstrapExpect]
	if voters[0].Name != f.cfg.Name {
		return fmt.Errorf("%s forms the cluster", voters[0].Name)
	}
	if err := f.promise(f.cfg.Name); err != nil {
		return err
	}
	me := f.greeter.me()
	body, err := wire.Marshal(&me, &me.release)
	if err != nil {
		return err
	}
	for _, v := range voters[1:] {
		if _, err := f.greeter.callMember(ctx, methodPromise, v.Name, v.Address, body); err != nil {
			return fmt.Errorf("%s does not follow: %w", v.Name, err)
		}
	}
	f.begin(level)
	if err := f.strong.Bootstrap(voters); err != nil {
		return err
	}
	f.log.Info("formed a cluster", "voters", len(voters), "level", level)
	return nil
}

// promise records whom this member follows into a new cluster; it never changes.
func (f *formation) promise(to string) error {
	if objection := f.greeter.me().objection; objection != "" {
		return fmt.Errorf("member refuses to bootstrap: %s", objection)
	}
	if err := f.belonging.tryPromise(); err != nil {
		return err
	}
	var refused error
	err := f.belonging.dir.Update(func(m *datadir.Meta) bool {
		fresh, err := f.strong.Fresh()
		switch {
		case err != nil:
			refused = err
		case !fresh:
			refused = errors.New("this member belongs to a cluster")
		case m.Promised == to:
			return false
		case m.Promised != "":
			refused = fmt.Errorf("this member has promised to follow %s", m.Promised)
		}
		m.Promised = to
		return refused == nil
	})
	if err := errors.Join(refused, err); err != nil {
		return err
	}
	f.strong.Admit() // all of them are as fresh as this one
	return nil
}

// handlePromise answers a member that asks this one to follow it.
func (f *formation) handlePromise(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	x, err := decodeGreeting(body)
	if err != nil {
		return nil, err
	}
	return nil, f.promise(x.Name)
}
