//go:build foreign

package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/process"
)

const (
	zookeeperJar  = "/usr/share/java/zookeeper.jar" // its manifest lists the other jars
	zookeeperMain = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
	// superDigest is the digest of super:secret, which both systems accept.
	superDigest = "super:lK75jTNcA+U9vtVEw5vB51mj/w4="
	tickMillis  = 500
)

var (
	members = flag.Int("compare.members", 1,
		"number of Strata members; connections A, B and C use different members")
	route  = flag.String("compare.route", "strong", "tier of Strata's znodes")
	agents = flag.Bool("compare.agents", false, "connect through agents even with several members")
)

// A target is a Strata deployment that is compared with ZooKeeper. Each has its own cluster.
type target struct {
	Player
	name  string
	agent bool // clients connect to agents instead of members
}

func (t *target) newLedger() *Ledger {
	return &Ledger{Expected: Expected, Cluster: *members > 1, Agent: t.agent}
}

// zooKeeper runs stories against ZooKeeper. TestMain initializes zooKeeper and targets.
var (
	zooKeeper Player
	targets   = []*target{{name: "member"}}
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *members == 1 || *agents {
		targets = append(targets, &target{name: "agent", agent: true})
	}
	code, err := withServers(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
	}
	os.Exit(code)
}

func withServers(m *testing.M) (int, error) {
	dir, err := os.MkdirTemp("", "strata-compare")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	zk, err := startZooKeeper(dir)
	if err != nil {
		return 1, err
	}
	defer zk.Kill()
	zooKeeper.Addr = zk.ZK
	bin, err := process.Binary(dir)
	if err != nil {
		return 1, err
	}
	var strata []*launch.Server
	for _, t := range targets {
		started, err := t.start(bin, filepath.Join(dir, t.name))
		for _, s := range started {
			defer s.Kill()
		}
		if err != nil {
			return 1, err
		}
		strata = append(strata, started...)
	}
	all := append([]*launch.Server{zk}, strata...)
	for _, s := range all {
		if err := waitServing(s); err != nil {
			return 1, err
		}
	}
	code := m.Run()
	for _, s := range all {
		if err := s.CheckRunning(); err != nil {
			return 1, err
		}
	}
	if code != 0 {
		for _, s := range strata {
			fmt.Fprintln(os.Stderr, s.Tail())
		}
	}
	return code, nil
}

// waitServing waits until ZooKeeper or Strata responds to a request.
func waitServing(s *launch.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for {
		p := Player{Addr: s.ZK, Patience: time.Second}
		t, err := p.Play(&Story{}, "/ready") // an earlier attempt may have created the znode
		if err == nil && len(t.Heard) > 0 && len(t.Heard[0].Frames) == 2 &&
			t.Heard[0].Frames[1].Kind == "reply" {
			return nil
		}
		select {
		case <-poll.C:
		case <-s.Exited():
			return s.CheckRunning()
		case <-ctx.Done():
			return fmt.Errorf("%s is not serving: %w\n%s", s, errors.Join(err, ctx.Err()), s.Tail())
		}
	}
}

func startZooKeeper(dir string) (*launch.Server, error) {
	if _, err := os.Stat(zookeeperJar); err != nil {
		return nil, fmt.Errorf("ZooKeeper is missing; install the Debian package zookeeper: %w", err)
	}
	addr, err := ports.Free()
	if err != nil {
		return nil, err
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	conf := filepath.Join(dir, "zoo.cfg")
	text := fmt.Sprintf(`tickTime=%d
dataDir=%s
clientPort=%s
clientPortAddress=127.0.0.1
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=*
extendedTypesEnabled=true
enforceQuota=true
reconfigEnabled=true
znode.container.checkIntervalMs=500
forceSync=no
DigestAuthenticationProvider.superDigest=%s
`, tickMillis, filepath.Join(dir, "zookeeper"), port, superDigest)
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		return nil, err
	}
	jaas := filepath.Join(dir, "jaas.conf")
	text = "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  user_bob=\"secret\";\n};\n"
	if err := os.WriteFile(jaas, []byte(text), 0o600); err != nil {
		return nil, err
	}
	s := &launch.Server{
		Name: "ZooKeeper", ZK: addr, Command: launch.Under("env", "-C", dir), Program: "java",
		Args: []string{
			"-Xmx512m", "-Dzookeeper.extendedTypesEnabled=true", "-Dznode.container.checkIntervalMs=500",
			"-Dzookeeper.jmx.log4j.disable=true", "-Djava.security.auth.login.config=" + jaas,
			"-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
			"-cp", zookeeperJar, zookeeperMain, conf,
		},
	}
	return s, s.Start()
}

// start starts the target's members, and one agent per member if it uses agents. The caller must
// stop the returned processes, even after an error.
func (t *target) start(bin, dir string) (started []*launch.Server, err error) {
	users := dir + "-users.yaml"
	if err := os.WriteFile(users, []byte("bob: secret\n"), 0o600); err != nil {
		return nil, err
	}
	binds := make([]string, *members)
	for i := range binds {
		if binds[i], err = ports.Free(); err != nil {
			return nil, err
		}
	}
	run := func(name string, args ...string) error {
		addr, err := ports.Free()
		if err != nil {
			return err
		}
		s := &launch.Server{
			Name: fmt.Sprintf("%s of target %q", name, t.name), ZK: addr, Program: bin,
			Args: append(args, "--zk-listen", addr, "--admin-listen", "",
				"--super-digest", superDigest, "--sasl-users", users, "--four-letter-words", "*"),
		}
		if err := s.Start(); err != nil {
			return err
		}
		started = append(started, s)
		return nil
	}
	for i, bind := range binds {
		name := fmt.Sprintf("m%d", i+1)
		member := launch.Member{Name: name, Dir: filepath.Join(dir, name), Bind: bind, Founders: binds}
		args := member.Args(
			"--route", "/="+*route, "--tick", fmt.Sprintf("%dms", tickMillis),
			"--container-check-interval", "500ms", "--enforce-quota", "--reconfig-enabled",
			"--disk-deadline", "30s", // a stalled member refuses connections, and stories do not retry
		)
		if err := run("member "+name, args...); err != nil {
			return started, err
		}
	}
	if t.agent {
		for i, bind := range binds {
			if err := run(fmt.Sprintf("agent a%d", i+1), "agent", "--members", bind); err != nil {
				return started, err
			}
		}
	}
	listeners := started[len(started)-*members:]
	t.Addr = listeners[0].ZK
	for _, s := range listeners[1:] {
		t.Others = append(t.Others, s.ZK)
	}
	return started, nil
}
