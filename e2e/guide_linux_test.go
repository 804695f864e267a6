//go:build foreign

package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/goccy/go-yaml"
)

// These tests execute the code blocks of the guides on simulated hosts. A block is identified by a
// unique substring. Every block must either run in a scenario or be listed as skipped.

const (
	deploymentGuide = "../docs/deployment.md"
	securityGuide   = "../docs/security.md"
)

func TestGuideDeployment(t *testing.T) {
	const needsKubernetes = "requires a Kubernetes cluster; see kubernetes.py"
	readGuide(t, deploymentGuide).check(t, map[string]func(*testing.T, *guide){
		"packages":  testPackagedCluster,
		"container": testContainerVolume,
		"kubernetes certificates": func(t *testing.T, g *guide) {
			h := newGuideNetwork(t).addHost("admin", 9)
			h.run(g.block(t, "--member strata=strata"))
			h.shell("ls strata-ca/strata/strata.key strata-ca/{strata,node}/{cert,key,ca}.pem")
		},
	}, map[string]string{
		"or selected platforms":     "cross-compiles for minutes and downloads nfpm",
		"apt install ./dist":        "requires a release build; installPackage installs its files",
		"docker build":              "requires a Docker engine",
		"kubectl create secret":     needsKubernetes,
		"strata-0 -- strata status": needsKubernetes,
		"kubectl delete pvc":        needsKubernetes,
		"kubernetes_sd_configs":     needsKubernetes,
		"micromamba create":         "downloads and starts a Kubernetes cluster",
	})
}

func TestGuideSecurity(t *testing.T) {
	readGuide(t, securityGuide).check(t, map[string]func(*testing.T, *guide){
		"short path": testShortPath,
		"cluster":    testSecuredCluster,
		"clients":    testClientAuthentication,
		"revocation": testTokenAndRevocation,
	}, map[string]string{
		"DigestLoginModule required": "a JAAS file, not a command",
		"nightly: {role: backup":     "a file format with abbreviated tokens, not a command",
	})
}

// guideCluster has the hosts that both guides use.
type guideCluster struct {
	members    []*guideHost
	web, admin *guideHost
}

// newGuideCluster creates the hosts, and distributes certificates as the security guide does.
func newGuideCluster(t *testing.T, security *guide) *guideCluster {
	n := newGuideNetwork(t)
	c := &guideCluster{web: n.addHost("web", 4), admin: n.addHost("admin", 9)}
	for i, name := range []string{"one", "two", "three"} {
		c.members = append(c.members, n.addHost(name, i+1))
	}
	c.admin.run(security.block(t, "scp -r strata-ca/one"))
	return c
}

func (c *guideCluster) holders() []*guideHost { return append(slices.Clone(c.members), c.web) }

func testPackagedCluster(t *testing.T, g *guide) {
	c := newGuideCluster(t, readGuide(t, securityGuide))
	for _, h := range c.holders() {
		h.installPackage()
	}
	one := c.members[0]
	if out := one.shell("systemd-analyze verify --man=no strata{,-agent}.service"); out != "" {
		t.Errorf("systemd-analyze verify: %s", out)
	}
	startMember := func(h *guideHost) {
		h.run(forHost(g.block(t, "-m 0750 /etc/strata/one"), h))
		h.run(forHost(g.block(t, "cat >> /etc/strata/strata.yaml"), h))
	}

	// Without a quorum, both units complete their startup and survive a reload.
	startMember(one)
	c.web.run(g.block(t, "-m 0750 /etc/strata/web"))
	member, agent := one.units["strata"], c.web.units["strata-agent"]
	member.awaitNotification("READY=1\nSTATUS=Not ready: waiting")
	agent.awaitNotification("READY=1\nSTATUS=Not ready")
	one.run(g.block(t, "systemctl reload"))
	c.web.run("systemctl reload strata-agent\n")
	one.await("strata get /", "member one is running (not ready: waiting")

	startMember(c.members[1])
	startMember(c.members[2])
	agent.awaitNotification("READY=1\nSTATUS=Started")
	for _, h := range c.members {
		h.units["strata"].awaitNotification("READY=1\nSTATUS=Started")
	}
	one.await("strata get /", "--members 10.0.0.1:7400 or STRATA_MEMBERS, and pass a certificate")
	one.run(g.block(t, "export STRATA_MEMBERS"))
	checkScrapeTargets(t, c, g.block(t, "static_configs"))

	member.stop()
	member.awaitNotification("STOPPING=1")
}

// checkScrapeTargets checks that another host can scrape, but not administer, every process.
func checkScrapeTargets(t *testing.T, c *guideCluster, block string) {
	var config struct {
		Jobs []struct {
			Static []struct{ Targets []string } `yaml:"static_configs"`
		} `yaml:"scrape_configs"`
	}
	if err := yaml.Unmarshal([]byte(block), &config); err != nil {
		t.Fatal(err)
	}
	var targets []string
	for _, job := range config.Jobs {
		for _, group := range job.Static {
			targets = append(targets, group.Targets...)
		}
	}
	if len(targets) != len(c.holders()) {
		t.Errorf("targets %v do not cover the members and the agent", targets)
	}
	for _, target := range targets {
		c.admin.await("curl -sf http://"+target+"/metrics", "\nstrata_")
		for _, path := range []string{"/v1/status", "/v1/debug"} {
			c.admin.await("curl -s -o /dev/null -w %{http_code} http://"+target+path, "403")
		}
	}
}

func testContainerVolume(t *testing.T, g *guide) {
	h := newGuideNetwork(t).addHost("docker", 1)
	documented, defaults := g.block(t, "docker run"), "docker run -v strata:/data strata"
	// The second volume has the layout that the default command of release 0.2.0 created.
	for _, first := range []string{documented, defaults + " serve --data-dir /data"} {
		h.shell("rm -rf /var/lib/volumes")
		container := h.run(first).awaitReady()
		h.shell("strata set /kept yes")
		for _, next := range []string{documented, defaults} {
			container.stop()
			container = h.run(next).awaitReady()
			h.shell("strata get /kept")
		}
		container.stop()
	}
}

func testSecuredCluster(t *testing.T, g *guide) {
	c := newGuideCluster(t, g)
	servers := c.startMembers(t, g)
	c.web.run(g.block(t, "export STRATA_MEMBERS")).awaitReady()
	c.members[0].await("strata status", "tls       between all members")
	// The agent has no client TLS, but its clients can name its certificate in an ACL.
	c.web.shell(kazooScript("", `k.create("/x509", acl=[make_acl("x509", "CN=web", all=True)])`))

	c.web.shell("strata set /services/db policy")
	for _, key := range []string{"> admin.login", "acl set -r / auth::cdrwa world", "acl set -r /locks", "# denied"} {
		c.web.run(g.block(t, key))
	}
	c.web.await("strata get /services/db", "policy")

	// Each step is followed by new handshakes: of a restarted member, and of web with every member.
	step := 0
	applyToAll := func(key string) {
		for _, h := range c.holders() {
			c.admin.run(forHost(g.block(t, key), h))
		}
		i := step % len(servers)
		servers[i] = servers[i].restart()
		step++
		for _, h := range c.members {
			c.web.await(fmt.Sprintf("strata set /locks/step %d --members %s:7400 && echo succeeded",
				step, h.addr), "succeeded")
		}
	}
	applyToAll("strata ca --renew")
	c.admin.run(g.block(t, "--dir new-ca"))
	applyToAll("> both.pem")
	applyToAll("scp new-ca/one/cert.pem")
	applyToAll("scp new-ca/one/ca.pem")
	c.admin.run(g.block(t, "mv new-ca"))
	c.admin.shell("cmp strata-ca/one/strata.key old-ca/one/strata.key")
	const get = "strata get /config/web/limits --members 10.0.0.1:7400 --member-tls-cert "
	c.admin.await(get+"strata-ca/web/cert.pem", "100")
	c.admin.await(get+"old-ca/web/cert.pem --member-tls-ca both.pem", "all members rejected this agent")
}

// kazooScript returns a command that runs Python statements with a connected local client k.
func kazooScript(options, statements string) string {
	return fmt.Sprintf(`python3 -c 'from kazoo.client import KazooClient
from kazoo.security import make_acl
k = KazooClient("127.0.0.1:2181", %s); k.start(); %s'`, options, statements)
}

func testClientAuthentication(t *testing.T, g *guide) {
	h := newGuideNetwork(t).addHost("one", 1)
	server := h.run(g.block(t, "--tls-cert one/cert.pem --tls-key")).awaitReady()
	h.run(g.block(t, "use_ssl=True"))
	h.run(g.block(t, "openssl pkcs12"))
	server.stop()

	server = h.run(g.block(t, "--sasl-users users.yaml")).awaitReady()
	h.run(g.block(t, "sasl_options"))
	h.await(kazooScript("", `k.get("/mine")`), "NoAuthError")
	server.stop()

	server = h.run(g.block(t, "strata serve --super-digest")).awaitReady()
	h.shell(kazooScript(`auth_data=[("digest", "ops:PASSWORD")]`, `k.get("/mine")`))
	server.stop()

	h.run(g.block(t, "> alice.token")).awaitReady()
	h.run(g.block(t, "--admin-token-file"))
}

func testTokenAndRevocation(t *testing.T, g *guide) {
	h := newGuideNetwork(t).addHost("one", 1)
	h.shell("strata ca --dir . --member one --agent web; cp one/ca.pem .")
	h.run(g.block(t, "> batch.token"))
	h.start("exec strata serve --key-file one/strata.key --member-tls-cert one/cert.pem " +
		"--member-tls-ca ca.pem --agent-tokens tokens.yaml").awaitReady()
	h.shell("strata set /a 1 --member-token-file batch.token --member-tls-ca ca.pem")
	const get = "strata get /a --member-tls-cert web/cert.pem"
	h.shell(get)
	h.run(g.block(t, "REVOKED"))
	h.await(get, "all members rejected this agent")
}
