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

// system is one system of the comparison. Each has three members.
type system struct {
	name string
	kind *cluster.Kind // nil if the driver embeds the members
	// driver returns the driver's command line.
	driver func(*cluster.Cluster) []string
	// polls is set if callers poll at a fixed interval. Changes are then measured concurrently.
	polls bool
	// slow is set if propagation takes about a minute. Only propagation is then measured, in one
	// round.
	slow bool
}

const (
	strataMembers = "Strata, members"
	strataAgents  = "Strata, agents"
)

// heap is the heap limit of one ZooKeeper server in MiB.
const heap = 1024

// systems returns all systems in the order of measurement.
func (b *bench) systems() []system {
	self := b.program("bench")
	servers, etcd := cluster.Strata(b.strata), cluster.Etcd(b.program("etcd"))
	zookeeper := cluster.ZooKeeper(b.classpath(), heap)
	defaults := cluster.Eureka(b.classpath())
	// Disable the read-only response cache, and keep the delta queue short. The other cache must
	// expire sooner than that queue, or a stale response can hide a change from the callers.
	tuned := cluster.Eureka(b.classpath(), "--eureka.server.useReadOnlyResponseCache=false",
		"--eureka.server.responseCacheAutoExpirationInSeconds=1",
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
		{name: strataMembers, driver: func(*cluster.Cluster) []string {
			return []string{self, "discovery", "drive"}
		}},
		{name: strataAgents, kind: &servers, driver: func(c *cluster.Cluster) []string {
			return append([]string{self, "discovery", "drive"}, c.Members()...)
		}},
		{name: "ZooKeeper, Curator", kind: &zookeeper, driver: func(c *cluster.Cluster) []string {
			return java("Curator", strings.Join(c.Servers(), ","))
		}},
		{name: "etcd", kind: &etcd, driver: func(c *cluster.Cluster) []string {
			return []string{b.program("etcd"), "discover", strings.Join(c.Servers(), ",")}
		}},
		{name: "Eureka, 1 s polling", kind: &tuned, driver: eureka("1"), polls: true},
		{name: "Eureka, defaults", kind: &defaults, driver: eureka("30"), polls: true, slow: true},
	}
}

// running is a system with its driver.
type running struct {
	*driverProcess
	cluster *cluster.Cluster // nil if the driver embeds the members
	dir     string
	turns   int // the number of concurrent change rounds so far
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
	if r.driverProcess, err = startDriver(ctx, r.dir, command...); err != nil {
		return nil, fmt.Errorf("start the driver: %w", err)
	}
	return r, nil
}

// stop kills the driver and the servers, and removes their data.
func (r *running) stop() error {
	if r.driverProcess != nil {
		r.Kill()
	}
	var err error
	if r.cluster != nil {
		err = r.cluster.Stop()
	}
	return errors.Join(err, os.RemoveAll(r.dir))
}

// usage returns the resource use of the servers, and of the servers and the driver together.
func (r *running) usage() (servers, all cluster.Usage) {
	if r.cluster != nil {
		servers = cluster.UsageOf(r.cluster.PIDs())
	}
	driver := cluster.UsageOf([]int{r.PID()})
	return servers, cluster.Usage{CPU: servers.CPU + driver.CPU, RSS: servers.RSS + driver.RSS}
}
