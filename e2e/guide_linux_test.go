//go:build foreign

package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// These tests execute the code blocks of the guides on simulated hosts. A block is identified by a
// unique substring. Every block must either run in a scenario or be listed as skipped.

const securityGuide = "../docs/security.md"

func TestSecurityGuideCommandsWork(t *testing.T) {
	guide.Read(t, securityGuide).Check(t, map[string]func(*testing.T, *guide.Page){
		"short path": testShortPath,
		"lifecycle":  testSecuredLifecycle,
		"rebuild":    testRestoreIntoNewCluster,
		"cluster":    testSecuredCluster,
		"clients":    testClientAuthentication,
		"revocation": testTokenAndRevocation,
		"reissue":    testReplacedCertificateKeepsLocks,
	}, map[string]string{
		"DigestLoginModule required": "a JAAS file, not a command",
		"nightly: {role: backup":     "a file format with abbreviated tokens, not a command",
		"api: {role: write":          "a file format with a placeholder, not a command",
		"batch: [OLD, NEW]":          "a file format with placeholders, not a command",
	})
}

// guideCluster has the hosts of the security guide.
type guideCluster struct {
	network    *guideNetwork
	members    []*guideHost
	web, admin *guideHost
}

// newGuideCluster creates the hosts, and distributes certificates as the security guide does.
func newGuideCluster(t *testing.T, security *guide.Page) *guideCluster {
	n := newGuideNetwork(t)
	c := &guideCluster{network: n, web: n.addHost("web", 4), admin: n.addHost("admin", 9)}
	for i, name := range []string{"one", "two", "three"} {
		c.members = append(c.members, n.addHost(name, i+1))
	}
	c.admin.run(security.Block(t, "scp -r strata-ca/one"))
	c.admin.run(security.Block(t, "$PWD/strata-ca/admin"))
	return c
}

func (c *guideCluster) holders() []*guideHost { return append(slices.Clone(c.members), c.web) }

func testSecuredCluster(t *testing.T, g *guide.Page) {
	c := newGuideCluster(t, g)
	servers := c.startMembers(t, g)
	c.closeTree(t, g)
	c.members[0].await("strata status", "tls       between all members")
	// The agent has no client TLS, but its clients can name its certificate in an ACL.
	c.web.shell(kazooScript("", `k.create("/locks/web/x509", acl=[make_acl("x509", "CN=web", all=True)])`))

	// Each step is followed by new handshakes: of a restarted member, and of web with every member.
	step := 0
	applyToAll := func(key string) {
		for _, h := range c.holders() {
			c.admin.run(guide.ForHost(g.Block(t, key), h.name, h.addr))
		}
		i := step % len(servers)
		servers[i] = servers[i].restart()
		step++
		for _, h := range c.members {
			c.web.await(fmt.Sprintf("strata set /locks/web/step %d --members %s:7400 && echo succeeded",
				step, h.addr), "succeeded")
		}
	}
	applyToAll("strata ca --renew")
	c.admin.run(g.Block(t, "--dir new-ca"))
	applyToAll("> both.pem")
	applyToAll("scp new-ca/one/cert.pem")
	applyToAll("scp new-ca/one/ca.pem")
	c.admin.run(g.Block(t, "mv new-ca"))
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

func testClientAuthentication(t *testing.T, g *guide.Page) {
	h := newGuideNetwork(t).addHost("one", 1)
	server := h.run(g.Block(t, "--tls-cert one/cert.pem --tls-key")).awaitReady()
	h.run(g.Block(t, "use_ssl=True"))
	h.await(kazooScript("", `print(k.get_children("/locks"))`), "['bob']")
	h.run(g.Block(t, "openssl pkcs12"))
	server.stop()

	server = h.run(g.Block(t, "--sasl-users users.yaml")).awaitReady()
	h.run(g.Block(t, "sasl_options"))
	h.await(kazooScript("", `k.get("/mine")`), "NoAuthError")
	server.stop()

	server = h.run(g.Block(t, "strata serve --super-digest")).awaitReady()
	h.shell(kazooScript(`auth_data=[("digest", "ops:PASSWORD")]`, `k.get("/mine")`))
	server.stop()

	h.run(g.Block(t, "> alice.token")).awaitReady()
	h.run(g.Block(t, "--admin-token-file"))
}

func testTokenAndRevocation(t *testing.T, g *guide.Page) {
	h := newGuideNetwork(t).addHost("one", 1)
	h.shell("strata ca --dir . --member one --agent web; cp one/ca.pem .")
	h.run(g.Block(t, "> batch.token"))
	h.start("exec strata serve --key-file one/strata.key --member-tls-cert one/cert.pem --member-tls-ca ca.pem --agent-tokens tokens.yaml").awaitReady()
	h.shell("strata set /a 1 --member-token-file batch.token --member-tls-ca ca.pem")
	const get = "strata get /a --member-tls-cert web/cert.pem"
	h.shell(get)
	h.run(g.Block(t, "REVOKED"))
	h.await(get, "all members rejected this agent")
}
