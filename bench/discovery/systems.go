package discovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/strata-coord/strata/bench/cluster"
)

// system is one of those that are compared. Each has three members.
type system struct {
	name string
	kind *cluster.Kind // of the servers; nil: the driver has the members itself
	// driver is the program that drives it, and its arguments.
	driver func(*cluster.Cluster) []string
	// polls: callers ask for changes at fixed times. So several are made at once.
	polls bool
	// slow: callers learn of changes after a minute. Only that is measured, in one round.
	slow bool
}

const (
	inMembers = "Strata, members"
	inAgents  = "Strata, agents"
)

// heap is what a ZooKeeper may use, MiB.
const heap = 1024

// systems are all, in the order in which they take turns.
func (b *bench) systems() []system {
	self := b.program("bench")
	servers, etcd := cluster.Strata(b.strata), cluster.Etcd(b.program("etcd"))
	zookeeper := cluster.ZooKeeper(b.classpath(), heap)
	defaults := cluster.Eureka(b.classpath())
	// Nothing is cached, and what callers have heard of is soon dropped from what they are told.
	quickest := cluster.Eureka(b.classpath(), "--eureka.server.useReadOnlyResponseCache=false",
		"--eureka.server.retentionTimeInMSInDeltaQueue=10000",
		"--eureka.server.deltaRetentionTimerIntervalInMs=1000")
	java := func(main string, args ...string) []string {
		return append([]string{"java", "-Xmx2g", "-cp", b.classpath(), main}, args...)
	}
	eureka := func(interval string) func(*cluster.Cluster) []string {
		return func(c *cluster.Cluster) []string {
			var urls []string
			for _, addr := range c.Servers() {
				urls = append(urls, "http://"+addr+"/eureka/")
			}
			return java("Eureka", strings.Join(urls, ","), interval)
		}
	}
	return []system{
		{name: inMembers, driver: func(*cluster.Cluster) []string {
			return []string{self, "discovery", "drive"}
		}},
		{name: inAgents, kind: &servers, driver: func(c *cluster.Cluster) []string {
			return append([]string{self, "discovery", "drive"}, c.Members()...)
		}},
		{name: "ZooKeeper, Curator", kind: &zookeeper, driver: func(c *cluster.Cluster) []string {
			return java("Curator", strings.Join(c.Servers(), ","))
		}},
		{name: "etcd", kind: &etcd, driver: func(c *cluster.Cluster) []string {
			return []string{b.program("etcd"), "discover", strings.Join(c.Servers(), ",")}
		}},
		{name: "Eureka, 1 s polling", kind: &quickest, driver: eureka("1"), polls: true},
		{name: "Eureka, defaults", kind: &defaults, driver: eureka("30"), polls: true, slow: true},
	}
}

// running is a system with its driver.
type running struct {
	*session
	cluster *cluster.Cluster // nil: there is none
	dir     string
	turns   int // that changes at once have taken
}

// start starts the members of a system and its driver.
func (b *bench) start(ctx context.Context, s *system) (_ *running, err error) {
	r := new(running)
	defer func() {
		if err != nil {
			err = errors.Join(err, r.stop())
		}
	}()
	if r.dir, err = os.MkdirTemp(b.work, "discovery-"); err != nil {
		return nil, err
	}
	if s.kind != nil {
		r.cluster, err = cluster.Start(ctx, *s.kind, 3, b.port, filepath.Join(r.dir, "servers"))
		if err != nil {
			return nil, err
		}
	}
	command := s.driver(r.cluster)
	if r.session, err = begin(ctx, r.dir, command...); err != nil {
		return nil, fmt.Errorf("start the driver: %w", err)
	}
	return r, nil
}

// stop ends all of it, and removes its data.
func (r *running) stop() error {
	if r.session != nil {
		r.Kill()
	}
	var err error
	if r.cluster != nil {
		err = r.cluster.Stop()
	}
	return errors.Join(err, os.RemoveAll(r.dir))
}

// usage is what servers and driver have cost so far.
func (r *running) usage() (servers, all cluster.Usage) {
	if r.cluster != nil {
		servers = cluster.UsageOf(r.cluster.PIDs())
	}
	driver := cluster.UsageOf([]int{r.PID()})
	return servers, cluster.Usage{CPU: servers.CPU + driver.CPU, RSS: servers.RSS + driver.RSS}
}
