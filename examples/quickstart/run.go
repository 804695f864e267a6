package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

const (
	featuresPath = "/config/features" // readonly tier: each member reads its local replica
	lockPath     = "/locks/db/users/shards/00"
	servicePath  = "/services/api" // eventual tier: works without a quorum
)

// Features is the application's dynamic configuration.
type Features struct {
	NewCheckout bool `json:"new_checkout"`
	Limit       int  `json:"limit"`
}

// demo holds the members and clients that the steps of the demo share.
type demo struct {
	*story
	first  *member // the initial leader and lock holder; killed first
	second *member // the next lock holder; killed second
	last   *member // the survivor
	legacy *zk.Conn

	features []*config.Value[Features] // one binding per member
	api      *discovery.Watcher        // runs on the surviving member
	cleanup  []func()                  // called in reverse order
}

// run starts the cluster and runs every step of the demo.
func run(ctx context.Context, out io.Writer) (err error) {
	s := &story{out: out, begin: time.Now()}
	s.logf("starting three members in this process, on loopback")
	c, err := start(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	d := &demo{story: s}
	if err := d.assignRoles(c); err != nil {
		return err
	}
	for _, m := range c.members {
		s.logf("%s is ready and serves ZooKeeper clients at %v", m.name, m.server.Addrs().ZK)
	}
	s.logf("%s is the leader", d.first.name)
	defer func() {
		for _, cleanup := range slices.Backward(d.cleanup) {
			cleanup()
		}
	}()
	if d.legacy, err = d.last.legacy(); err != nil {
		return err
	}
	d.cleanup = append(d.cleanup, d.legacy.Close)

	for _, chapter := range []struct {
		title string
		run   func(context.Context) error
	}{
		{"1. A configuration change reaches every member", d.configuration},
		{"2. Service discovery tracks the instances of a service", d.discovery},
		{"3. A lock fails over when its holder crashes", d.locks},
		{"4. Discovery and configuration reads survive the loss of quorum", d.minority},
	} {
		s.chapter(chapter.title)
		if err := chapter.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", chapter.title, err)
		}
	}
	s.chapter("Done. Next, see examples/embed and README.md.")
	return nil
}

// assignRoles orders the members so that d.first is the current leader.
func (d *demo) assignRoles(c *cluster) error {
	for i, m := range c.members {
		if c.isLeader(m) {
			d.first, d.second, d.last = m, c.members[(i+1)%3], c.members[(i+2)%3]
			return nil
		}
	}
	return errors.New("the cluster has no leader")
}

func (d *demo) configuration(ctx context.Context) error {
	for _, m := range []*member{d.first, d.second, d.last} {
		v, err := config.Bind(ctx, m.node, featuresPath, config.JSON,
			config.WithDefault(Features{Limit: 100}))
		if err != nil {
			return err
		}
		d.features = append(d.features, v)
		d.cleanup = append(d.cleanup, v.Close)
	}
	begin := time.Now()
	if err := d.features[0].Set(ctx, Features{Limit: 500}); err != nil {
		return err
	}
	d.logf("%s sets limit=500: committed by a quorum after %s", d.first.name,
		formatDuration(time.Since(begin)))
	if err := d.waitForLimit(ctx, 500); err != nil {
		return err
	}
	d.logf("every member sees the new value after %s", formatDuration(time.Since(begin)))

	begin = time.Now()
	features := []byte(`{"limit":900,"new_checkout":true}`)
	if _, err := d.legacy.Set(featuresPath, features, -1); err != nil {
		return err
	}
	if err := d.waitForLimit(ctx, 900); err != nil {
		return err
	}
	d.logf("go-zookeeper sets limit=900 through %s: every member sees it after %s", d.last.name,
		formatDuration(time.Since(begin)))
	return nil
}

// waitForLimit blocks until every member's configuration has the given limit.
func (d *demo) waitForLimit(ctx context.Context, limit int) error {
	for _, v := range d.features {
		err := waitUntil(ctx, "the configuration", v.Changed(),
			func() bool { return v.Load().Limit == limit })
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *demo) discovery(ctx context.Context) error {
	api, err := discovery.Watch(ctx, d.last.node, servicePath)
	if err != nil {
		return err
	}
	d.api = api
	d.cleanup = append(d.cleanup, api.Close)
	begin := time.Now()
	for _, m := range []*member{d.first, d.second, d.last} {
		r, err := discovery.Register(ctx, m.node, servicePath, instance(m))
		if err != nil {
			return err
		}
		d.cleanup = append(d.cleanup, func() { _ = r.Close() }) // may fail: its member is killed
	}
	_, err = d.legacy.Create(servicePath+"/legacy.example:9090", []byte("http/json"),
		zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	if err != nil {
		return err
	}
	err = waitUntil(ctx, "the instances", api.Changed(),
		func() bool { return len(api.Instances()) == 4 })
	if err != nil {
		return err
	}
	d.logf("the three members and a go-zookeeper client each register a service instance: %s discovers all four after %s",
		d.last.name, formatDuration(time.Since(begin)))
	return nil
}

// instance returns the service instance that m registers.
func instance(m *member) discovery.Instance {
	return discovery.Instance{ID: "api-at-" + m.name, Addr: m.name + ".example:9090"}
}

func (d *demo) locks(ctx context.Context) error {
	held, err := lock.New(d.first.node, lockPath, lock.Identifier(d.first.name)).Acquire(ctx)
	if err != nil {
		return err
	}
	d.logf("%s, the leader, holds %s with fencing token %d", d.first.name, lockPath,
		held.Token())

	type grant struct {
		held *lock.Held
		err  error
	}
	granted := make(chan grant, 1)
	go func() {
		h, err := lock.New(d.second.node, lockPath, lock.Identifier(d.second.name)).Acquire(ctx)
		granted <- grant{h, err}
	}()
	if err := d.waitForContenders(ctx, 2); err != nil {
		return err
	}
	legacy := zk.NewLock(d.legacy, lockPath, zk.WorldACL(zk.PermAll))
	locked := make(chan error, 1)
	go func() { locked <- legacy.LockWithData([]byte("go-zookeeper")) }()
	if err := d.waitForContenders(ctx, 3); err != nil {
		return err
	}
	d.logf("%s waits for the lock, and go-zookeeper queues after it", d.second.name)

	killed := time.Now()
	if err := d.first.kill(); err != nil {
		return err
	}
	d.logf("%s is KILLED without a graceful shutdown", d.first.name)
	<-held.Context().Done()
	d.logf("the lock holder's context is canceled (%v)", context.Cause(held.Context()))
	g := <-granted
	if g.err != nil {
		return g.err
	}
	d.logf("%s holds the lock %s after the kill, with fencing token %d", d.second.name,
		formatDuration(time.Since(killed)), g.held.Token())
	if g.held.Token() <= held.Token() {
		return fmt.Errorf("fencing token %d is not greater than the previous token %d",
			g.held.Token(), held.Token())
	}

	released := time.Now()
	if err := g.held.Release(ctx); err != nil {
		return err
	}
	if err := <-locked; err != nil {
		return fmt.Errorf("go-zookeeper: %w", err)
	}
	moved := formatDuration(time.Since(released))
	token, err := d.legacyToken()
	if err != nil {
		return err
	}
	d.logf("%s releases the lock; go-zookeeper acquires it %s later with fencing token %d, and its session was unaffected by the crash", d.second.name, moved, token)
	if token <= g.held.Token() {
		return fmt.Errorf(
			"fencing token %d is not greater than the previous token %d", token, g.held.Token())
	}
	return legacy.Unlock()
}

// waitForContenders blocks until n clients hold or wait for the lock. Each has one child znode.
func (d *demo) waitForContenders(ctx context.Context, n int) error {
	for {
		children, _, changed, err := d.legacy.ChildrenW(lockPath)
		if err != nil || len(children) == n {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// legacyToken returns the fencing token of the lock's only contender, which is the zxid that
// created its znode.
func (d *demo) legacyToken() (int64, error) {
	children, _, err := d.legacy.Children(lockPath)
	if err != nil || len(children) != 1 {
		return 0, errors.Join(err, fmt.Errorf("%d contenders", len(children)))
	}
	_, stat, err := d.legacy.Exists(lockPath + "/" + children[0])
	if err != nil {
		return 0, err
	}
	return stat.Czxid, nil
}

func (d *demo) minority(ctx context.Context) error {
	// While there is a quorum, the sessions of a dead member expire, which deletes its
	// registrations.
	err := waitUntil(ctx, "the killed member's instance to expire", d.api.Changed(),
		func() bool { return !d.hasInstance(instance(d.first).ID) })
	if err != nil {
		return err
	}
	d.logf(
		"the instance on %s has expired: %d instances remain", d.first.name, len(d.api.Instances()))
	if err := d.second.kill(); err != nil {
		return err
	}
	d.logf("%s is KILLED too: %s no longer has a quorum", d.second.name, d.last.name)

	// An operation that needs a quorum waits briefly for a leader, and then fails with
	// ErrUnavailable.
	refusal := make(chan error, 1)
	lockStart := time.Now()
	go func() {
		_, err := lock.New(d.last.node, lockPath).TryAcquire(ctx)
		refusal <- err
	}()

	begin := time.Now()
	n := len(d.api.Instances())
	d.logf("discovery still works from memory: %d instances listed in %s",
		n, formatDuration(time.Since(begin)))
	begin = time.Now()
	r, err := discovery.Register(ctx, d.last.node, servicePath,
		discovery.Instance{Addr: "newcomer.example:9090"})
	if err != nil {
		return err
	}
	d.cleanup = append(d.cleanup, func() { _ = r.Close() }) // the cluster is shutting down anyway
	d.logf("registration still works: newcomer.example:9090 registered in %s",
		formatDuration(time.Since(begin)))
	children, _, err := d.legacy.Children(servicePath)
	if err != nil {
		return fmt.Errorf("go-zookeeper: %w", err)
	}
	d.logf("go-zookeeper lists %d instances over the ZooKeeper protocol", len(children))
	d.logf(
		"the instance on %s stays listed, because %s cannot distinguish a crash from a partition",
		d.second.name, d.last.name)

	err = <-refusal
	if !errors.Is(err, tiers.ErrUnavailable) {
		return fmt.Errorf("acquiring a lock without a quorum should fail as unavailable: %w", err)
	}
	d.logf("acquiring a lock fails after %s: %v", formatDuration(time.Since(lockStart)), err)
	begin = time.Now()
	view, err := d.last.node.Tier().Read(ctx, tiers.Query{Path: featuresPath, Want: tiers.WantData})
	if err != nil {
		return err
	}
	d.logf("configuration is still readable in %s: %s (at most %s stale)",
		formatDuration(time.Since(begin)), view.Data, formatDuration(view.Staleness))
	if limit := d.features[2].Load().Limit; limit != 900 || !d.hasInstance(instance(d.second).ID) ||
		!d.hasInstance("newcomer.example:9090") {
		return fmt.Errorf(
			"unexpected state without a quorum: limit %d, instances %v", limit, d.api.Instances())
	}
	return nil
}

// hasInstance reports whether the surviving member lists the instance with the given ID.
func (d *demo) hasInstance(id string) bool {
	return slices.ContainsFunc(d.api.Instances(),
		func(i discovery.Instance) bool { return i.ID == id })
}
