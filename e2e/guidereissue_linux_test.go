//go:build foreign

package e2e

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// testReplacedCertificateKeepsLocks revokes and replaces the certificate of web, while "strata
// lock" and a ZooKeeper client of web's agent each hold a lock.
func testReplacedCertificateKeepsLocks(t *testing.T, g *guide.Page) {
	const sessionTimeout = 10 * time.Second // the default of both holders
	c := newGuideCluster(t, g)
	c.startMembers(t, g)
	c.closeTree(t, g)
	c.admin.shell("cp -r strata-ca/web revoked")

	holders := map[string]*guideProcess{
		"/locks/web/command": c.web.start(`exec strata lock /locks/web/command -- ` +
			`sh -c 'echo "token $STRATA_LOCK_TOKEN."; exec sleep infinity'`),
		"/locks/web/kazoo": c.web.start("export PYTHONUNBUFFERED=1; exec " + kazooScript("",
			`import signal; lock = k.Lock("/locks/web/kazoo"); lock.acquire(); `+
				`k.add_listener(lambda state: print("state", state)); `+
				`print("token %d." % k.exists(lock.path + "/" + lock.node).czxid); signal.pause()`)),
	}
	tokens := make(map[string]int64)
	for path, holder := range holders {
		until(t, "the token of "+path, func() (err error) {
			match := regexp.MustCompile(`token (\d+)\.`).FindStringSubmatch(holder.Log())
			if match == nil {
				return fmt.Errorf("output: %s", holder.Log())
			}
			tokens[path], err = strconv.ParseInt(match[1], 10, 64)
			return err
		})
	}

	c.admin.run(g.Block(t, "rm -r strata-ca/web"))
	for _, h := range c.holders() {
		c.admin.run(guide.ForHost(g.Block(t, "the old certificate's connections"), h.name, h.addr))
	}
	for _, h := range c.members {
		c.admin.await("strata get /config/web/limits --tls-dir revoked --members "+h.addr+":7400",
			"all members rejected this agent")
	}

	// A holder that has not reconnected loses its lock to these contenders.
	var contenders []*guideProcess
	for path := range holders {
		contenders = append(contenders, c.admin.start(fmt.Sprintf(
			`strata lock %s --wait %v -- true && status=0 || status=$?; echo "exit $status."`,
			path, sessionTimeout*3/2)))
	}
	for _, contender := range contenders {
		if out := contender.awaitOutput("\nexit ").Log(); !strings.Contains(out, "exit 75.") {
			t.Errorf("%s: output = %q, want exit 75 because the lock is held", contender.script, out)
		}
	}
	for path, holder := range holders {
		// The holder's znode is the lock's only child.
		stat := c.admin.shell(fmt.Sprintf(`strata stat "%[1]s/$(strata ls %[1]s)" -o json`, path))
		expectMatches(t, "strata stat "+path, stat, fmt.Sprintf(`"created_zxid":"%#x"`, tokens[path]))
		if out := holder.Log(); regexp.MustCompile(`state |lost`).MatchString(out) {
			t.Errorf("the holder of %s was told to stop:\n%s", path, out)
		}
	}
}
