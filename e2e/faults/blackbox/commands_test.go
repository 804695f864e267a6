//go:build foreign

package blackbox

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/e2e/internal/launch"
)

const (
	peerPort   = ":7400"
	clientPort = ":2181"
	adminAddr  = "127.0.0.1:8080" // in each node's own namespace

	// sessionTimeout applies to ZooKeeper clients. Go clients keep their default of 10 seconds,
	// which lets a lease outlast a failover.
	sessionTimeout = 6 * time.Second

	heartbeat   = 500 * time.Millisecond // tolerates a busy machine
	autoVoters  = 3
	autoSeeds   = 3       // instances listed in Join
	smallMirror = 8 << 10 // bytes; forces cache evictions
)

func (d *deployment) release(n *node) release {
	if n.previous.Load() {
		return d.programs.previous
	}
	return d.programs.current
}

func (d *deployment) credential(n *node, file string) string {
	return filepath.Join(d.dir, "ca", n.name, file)
}

func (d *deployment) digest() string {
	if d.acls {
		return "app:secret"
	}
	return ""
}

// caCommand issues all certificates. The second cluster shares the CA and the key, so that only its
// identity distinguishes it.
func (d *deployment) caCommand() []string {
	argv := []string{d.programs.current.strata, "ca", "--dir", filepath.Join(d.dir, "ca")}
	members := slices.Concat(d.servers, d.spares, []*node{d.neighbour})
	for _, n := range members {
		argv = append(argv, "--member", n.name+"="+strings.Join(addresses(members, ""), ","))
	}
	for _, n := range without(d.nodes, members...) {
		argv = append(argv, "--agent", n.name+"="+n.host.Addr())
	}
	return argv
}

// listenerFlags returns the flags that members and agents share.
func (d *deployment) listenerFlags(n *node) []string {
	listen := n.host.Addr() + clientPort
	if n == d.neighbour {
		listen = "127.0.0.1" + clientPort
	}
	flags := []string{"--zk-listen", listen, "--admin-listen", adminAddr}
	if d.tls {
		flags = append(flags, "--member-tls-cert", d.credential(n, "cert.pem"),
			"--tls-cert", d.credential(n, "cert.pem"), "--tls-key", d.credential(n, "key.pem"),
			"--zk-port-unification")
	}
	return flags
}

func (d *deployment) memberCommand(n *node) []string {
	member := launch.Member{Name: n.name, Dir: n.dir, Bind: n.host.Addr() + peerPort}
	argv := slices.Concat([]string{d.release(n).strata},
		member.Args("--heartbeat", heartbeat.String()), d.listenerFlags(n))
	if n.standalone.Load() {
		argv = append(argv, "--join", member.Bind)
	} else {
		argv = append(argv, "--join", strings.Join(d.join, ","),
			"--bootstrap-expect", fmt.Sprint(d.size))
	}
	if d.tls {
		return append(argv, "--key-file", d.credential(n, "strata.key"))
	}
	return append(argv, "--insecure-members")
}

func (d *deployment) upstream(n *node) []string {
	if d.topology == viaRelay && n != d.observer && !slices.Contains(d.relays, n) {
		return addresses(d.relays, peerPort)
	}
	return d.join
}

func (d *deployment) agentCommand(n *node) []string {
	argv := append([]string{
		d.release(n).strata, "agent", "--members", strings.Join(d.upstream(n), ","), "--dir", n.dir,
	}, d.listenerFlags(n)...)
	if slices.Contains(d.relays, n) {
		argv = append(argv, "--listen", n.host.Addr()+peerPort)
	}
	return argv
}

func (d *deployment) goCommand(n *node) []string {
	config := map[string]any{"Members": d.upstream(n)}
	switch n {
	case d.observer:
		config["MirrorBytes"] = -1
		return d.goDriverCommand(n, config)
	case d.clients[len(d.clients)-1]:
		config["MirrorBytes"] = smallMirror
	}
	return append(d.goDriverCommand(n, config), cacheRoots...)
}

func (d *deployment) instanceCommand(n *node) []string {
	config := map[string]any{
		"Name": n.name, "Dir": n.dir, "Bind": n.host.Addr() + peerPort, "Join": d.join[:autoSeeds],
		"Voters": autoVoters, "Heartbeat": heartbeat, "ReplaceAfter": 8 * time.Second,
		"InsecureMembers": !d.tls,
	}
	if d.tls {
		config["KeyFile"] = d.credential(n, "strata.key")
	}
	return slices.Concat(d.goDriverCommand(n, config), []string{"-auto"}, cacheRoots)
}

func (d *deployment) goDriverCommand(n *node, config map[string]any) []string {
	if d.tls {
		config["TLS"] = map[string]string{
			"Cert": d.credential(n, "cert.pem"),
			"Key":  d.credential(n, "key.pem"),
			"CA":   d.credential(n, "ca.pem"),
		}
	}
	text, _ := json.Marshal(config)
	return []string{d.release(n).goDriver, "-config", string(text), "-digest", d.digest()}
}

func (d *deployment) kazooCommand(n *node) []string {
	argv := slices.Concat(d.programs.kazoo, d.zooKeeperArgs(n))
	if d.tls {
		argv = append(argv, "--certs", d.credential(n, ""))
	}
	return argv
}

func (d *deployment) curatorCommand(n *node) []string {
	return slices.Concat(d.programs.curator, d.zooKeeperArgs(n))
}

func (d *deployment) zooKeeperArgs(n *node) []string {
	return append([]string{
		strings.Join(addresses(n.targets, clientPort), ","),
		fmt.Sprint(sessionTimeout.Milliseconds()), d.digest(),
	}, cacheRoots...)
}
