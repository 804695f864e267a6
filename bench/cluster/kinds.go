package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These are the offsets of a member's ports.
const (
	portClients = iota
	portPeers
	portElection // used only by ZooKeeper
	portTLSClients

	portAdmin   = portElection // used only by Strata
	portService = portElection // used only by Service
	portGossip  = portElection // used only by Consul
	portDNS     = portTLSClients
)

// WithTick returns a Kind whose tick, the unit of session timeouts, is d. If d is 0, the default
// applies. etcd ignores it.
func (k Kind) WithTick(d time.Duration) Kind {
	k.tick = d
	return k
}

// WithoutContainerCleanup returns a Kind in which ZooKeeper does not delete empty containers. It
// deletes only 10,000 per minute, so that work would continue during later measurements.
func (k Kind) WithoutContainerCleanup() Kind {
	return k.withJVMFlags(fmt.Sprintf("-Dznode.container.checkIntervalMs=%d", math.MaxInt32))
}

// WithQuickStart returns a Kind in which ZooKeeper's JVM needs less CPU time to start, at the cost
// of its peak throughput.
func (k Kind) WithQuickStart() Kind {
	return k.withJVMFlags("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
}

func (k Kind) withJVMFlags(flags ...string) Kind {
	k.jvmFlags = slices.Concat(k.jvmFlags, flags)
	return k
}

// Strata runs members of the given binary with default settings and no admin listener.
func Strata(binary string) Kind { return StrataWithAgents(binary, 0) }

// StrataWithAgents is like Strata, but only the first members processes are members, and the others
// are agents. If members is 0, all processes are members.
func StrataWithAgents(binary string, members int) Kind {
	return Kind{
		Name: "strata",
		command: func(c *Cluster, i int, dir string) (*exec.Cmd, error) {
			n := cmp.Or(members, len(c.members))
			var join []string
			for k := range n {
				join = append(join, c.peerAddr(k, portPeers))
			}
			if i >= n {
				if c.upstream != nil {
					join = c.upstream
				}
				return exec.Command(binary, "agent", "--members", strings.Join(join, ","),
					"--zk-listen", c.addr(i, portClients), "--admin-listen=", "--log-level", "warn"), nil
			}
			args := []string{
				"serve", "--name", memberName(i), "--data-dir", filepath.Join(dir, "data"),
				"--bind", c.addr(i, portPeers),
				"--zk-listen", c.addr(i, portClients), "--admin-listen=", "--log-level", "warn",
			}
			if n > 1 {
				args = append(args, "--join", strings.Join(join, ","), "--bootstrap-expect",
					strconv.Itoa(n))
			}
			if c.kind.hosts != nil {
				args = append(args, "--insecure-members", "--admin-listen", strataAdminAddr)
			}
			if c.kind.admin {
				args = append(args, "--admin-listen", c.addr(i, portAdmin), "--trust-loopback")
			}
			if c.kind.dns {
				args = append(args, "--dns-listen", c.addr(i, portDNS))
			}
			if c.kind.tick > 0 {
				args = append(args, "--tick", c.kind.tick.String())
			}
			if c.kind.maxAgents > 0 {
				args = append(args, "--max-agents", strconv.Itoa(c.kind.maxAgents))
			}
			if c.kind.roundTrip > 0 {
				args = append(args, "--advertise", c.peerAddr(i, portPeers))
			}
			if c.kind.certs != "" {
				args = append(args, c.strataTLSFlags(i)...)
			}
			return exec.Command(binary, args...), nil
		},
		state:    srvr,
		term:     strataTerm,
		liveHeap: strataLiveHeap,
	}
}

// ZooKeeper runs the jar of Debian's zookeeper package with a heap limit of heap MiB. It keeps the
// package's defaults, except for logging, the connection limit and the admin server.
func ZooKeeper(jar string, heap int) Kind { return ZooKeeperWithObservers(jar, heap, 0) }

// ZooKeeperWithObservers is like ZooKeeper, but only the first voters servers vote, and the others
// are observers. If voters is 0, all servers vote.
func ZooKeeperWithObservers(jar string, heap, voters int) Kind {
	return Kind{
		Name: "zookeeper",
		command: func(c *Cluster, i int, dir string) (*exec.Cmd, error) {
			data := filepath.Join(dir, "data")
			if err := os.MkdirAll(data, 0o755); err != nil {
				return nil, err
			}
			host, port, err := net.SplitHostPort(c.addr(i, portClients))
			if err != nil {
				return nil, err
			}
			tickTime := cmp.Or(c.kind.tick, 2*time.Second)
			cfg := fmt.Sprintf("tickTime=%d\ninitLimit=%d\nsyncLimit=5\ndataDir=%s\nclientPort=%s\nclientPortAddress=%s\nmaxClientCnxns=0\nadmin.enableServer=false\n"+
				"4lw.commands.whitelist=srvr\n", tickTime.Milliseconds(), 20*time.Second/tickTime, data, port, host)
			if len(c.members) > 1 {
				for k := range c.members {
					role := "participant"
					if k >= cmp.Or(voters, len(c.members)) {
						role = "observer"
					}
					addr := c.peerAddr(k, portPeers)
					if k == i {
						addr = c.addr(k, portPeers)
						cfg += "peerType=" + role + "\n"
					}
					cfg += fmt.Sprintf("server.%d=%s:%d:%s\n", k+1, addr, c.portOf(k, portElection), role)
				}
			}
			classpath := dir + ":" + jar
			if c.kind.certs != "" {
				lines, err := c.zookeeperTLSConfig(i, dir)
				if err != nil {
					return nil, err
				}
				cfg, classpath = cfg+lines, classpath+nettyClasspath(jar)
			}
			log := "log4j.rootLogger=WARN, F\nlog4j.appender.F=org.apache.log4j.ConsoleAppender\nlog4j.appender.F.layout=org.apache.log4j.SimpleLayout\n"
			for name, text := range map[string]string{"data/myid": strconv.Itoa(i + 1),
				"zoo.cfg": cfg, "log4j.properties": log} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
					return nil, err
				}
			}
			return exec.Command("java", append(slices.Clone(c.kind.jvmFlags), fmt.Sprintf("-Xmx%dm", heap),
				"-Dzookeeper.admin.enableServer=false",
				"-Dlog4j.configuration=file:"+filepath.Join(dir, "log4j.properties"),
				"-cp", classpath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(dir, "zoo.cfg"))...), nil
		},
		state:    srvr,
		term:     zookeeperEpoch,
		liveHeap: jvmLiveHeap,
	}
}

// srvr queries the state of member i with the four-letter command "srvr".
func srvr(ctx context.Context, c *Cluster, i int) (serves, leads bool) {
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	nc, err := c.dial(ctx, i, c.addr(i, portClients))
	if err != nil {
		return false, false
	}
	defer nc.Close()
	// SetDeadline cannot fail on an open connection.
	_ = nc.SetDeadline(time.Now().Add(time.Second))
	if _, err := io.WriteString(nc, "srvr"); err != nil {
		return false, false
	}
	b, err := io.ReadAll(nc)
	if err != nil {
		return false, false
	}
	return parseSrvr(string(b))
}

func parseSrvr(s string) (serves, leads bool) {
	for line := range strings.Lines(s) {
		if mode, ok := strings.CutPrefix(line, "Mode: "); ok {
			mode = strings.TrimSpace(mode)
			serves = slices.Contains([]string{"leader", "follower", "observer", "standalone"}, mode)
			return serves, mode == "leader" || mode == "standalone"
		}
	}
	return false, false
}

// Etcd runs etcd members with the binary built from bench/etcd.
func Etcd(binary string) Kind {
	return Kind{
		Name: "etcd",
		command: func(c *Cluster, i int, dir string) (*exec.Cmd, error) {
			var clients, peers []string
			for k := range c.members {
				clients, peers = append(clients, c.addr(k, portClients)),
					append(peers, c.peerAddr(k, portPeers))
			}
			args := []string{"serve", "-member", strconv.Itoa(i), "-dir", filepath.Join(dir, "data"),
				"-clients", strings.Join(clients, ","), "-peers", strings.Join(peers, ","),
				"-peer-listen", c.addr(i, portPeers)}
			if c.kind.certs != "" {
				args = append(args, "-tls-listen", c.addr(i, portTLSClients),
					"-tls-dir", c.kind.certs.file(i, ""))
			}
			return exec.Command(binary, args...), nil
		},
		state: func(ctx context.Context, c *Cluster, i int) (serves, leads bool) {
			b, err := etcdStatus(ctx, c, i)
			if err != nil {
				return false, false
			}
			return parseStatusReply(b)
		},
		term: etcdTerm,
	}
}

// parseStatusReply decodes a response of etcd's maintenance status API.
func parseStatusReply(b []byte) (serves, leads bool) {
	var s struct {
		Header struct {
			Member string `json:"member_id"`
		}
		Leader string
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return false, false
	}
	serves = s.Leader != "" && s.Leader != "0"
	return serves, serves && s.Leader == s.Header.Member
}

// MoveAgentsToFollower restarts the Strata agents, which follow the given number of members, so that
// they use a follower. An agent otherwise picks a member at random, and the leader is faster.
func (c *Cluster) MoveAgentsToFollower(ctx context.Context, members int) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	c.upstream = []string{c.peerAddr((leader+1)%members, portPeers)}
	for i := members; i < len(c.members); i++ {
		c.Kill(i)
		if err := c.Restart(i); err != nil {
			return err
		}
	}
	return c.Wait(ctx)
}
