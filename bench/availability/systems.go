package availability

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/strata-coord/strata/bench/cluster"
)

const (
	strata    = "strata"
	zookeeper = "zookeeper"
	etcd      = "etcd"

	zookeeperHeapMiB = 512
)

var (
	systemNames = []string{strata, zookeeper, etcd}
	titles      = map[string]string{strata: "Strata", zookeeper: "ZooKeeper", etcd: "etcd"}
)

// system describes how to run and access one of the measured systems.
type system struct {
	kind       cluster.Kind
	version    string
	binary     string // only for Strata
	newSession func() protocol
}

// findSystem locates a system with the environment variables that bench/run sets.
func findSystem(ctx context.Context, name, strataBinary string) (system, error) {
	s := system{newSession: func() protocol { return new(zkSession) }}
	zookeeperVersion, etcdVersion, _ := strings.Cut(os.Getenv("STRATA_BENCH_PEERS"), " and ")
	switch name {
	case strata:
		out, err := exec.CommandContext(ctx, strataBinary, "version").Output()
		if err != nil {
			return s, fmt.Errorf("read the version of the Strata binary %q: %w", strataBinary, err)
		}
		s.kind, s.version = cluster.Strata(strataBinary), strings.TrimSpace(string(out))
		s.binary = strataBinary
		if commit := os.Getenv("STRATA_BENCH_COMMIT"); commit != "" {
			s.version = "Strata at commit " + commit
		}
	case zookeeper:
		s.kind = cluster.ZooKeeper(os.Getenv("STRATA_BENCH_ZOOKEEPER"), zookeeperHeapMiB)
		s.version = zookeeperVersion
	case etcd:
		s.kind, s.version = cluster.Etcd(os.Getenv("STRATA_BENCH_ETCD")), etcdVersion
		s.newSession = func() protocol { return new(etcdSession) }
	default:
		return s, fmt.Errorf("unknown system %q; choose from %s", name, strings.Join(systemNames, ", "))
	}
	return s, nil
}
