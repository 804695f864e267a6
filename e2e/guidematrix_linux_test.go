//go:build foreign

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// startMembers starts the three members as the security guide does.
func (c *guideCluster) startMembers(t *testing.T, g *guide.Page) (servers []*guideProcess) {
	for _, h := range c.members {
		servers = append(servers,
			h.run(guide.ForHost(g.Block(t, "strata serve --name one"), h.name, h.addr)))
	}
	for _, s := range servers {
		s.awaitReady()
	}
	return servers
}

// closeTree sets the recipe's ACLs, and returns the agent of web.
func (c *guideCluster) closeTree(t *testing.T, g *guide.Page) *guideProcess {
	c.admin.run(g.Block(t, "strata acl inherit on"))
	return c.web.run(g.Block(t, "STRATA_TLS_DIR=web")).awaitReady()
}

// testShortPath runs the guide's recipe, and then checks what each identity may do on each
// interface.
func testShortPath(t *testing.T, g *guide.Page) {
	count := func(key string) int { return len(guide.SplitCommands(t, g.Block(t, key))) }
	if n := count("scp -r strata-ca/one") + 3*count("strata serve --name one") +
		count("strata acl inherit on"); n > 11 {
		t.Errorf("the short path has %d commands, want at most 11", n)
	}
	c := newGuideCluster(t, g)
	c.startMembers(t, g)
	const status = "strata status"
	c.admin.await(status, "every client can change /, ")
	c.closeTree(t, g)
	for _, h := range c.members { // ACLs on eventual routes spread by gossip
		h.await("strata status > status && ! grep warning status && echo closed", "closed")
	}
	if out := c.admin.shell(status); strings.Contains(out, "warning") {
		t.Errorf("the secured cluster has warnings:\n%s", out)
	}

	c.admin.shell("strata ca --agent guest")
	const asAdmin = " --members 10.0.0.1:7400 --member-tls-cert strata-ca/admin/cert.pem\n"
	c.admin.shell("strata set /config/db/password secret" + asAdmin + "strata set /locks/db ''" +
		asAdmin + "strata set /services/db ''" + asAdmin)
	isOwn := func(operation string) bool { return strings.HasSuffix(operation, " own") }
	all, none := func(string) bool { return true }, func(string) bool { return false }
	for _, row := range []struct {
		identity string
		allowed  func(operation string) bool
	}{
		{"web", isOwn}, // first, so that it cannot rely on system znodes that others create
		{"guest", none},
		{"admin", all},
	} {
		dir := "strata-ca/" + row.identity
		checkOperations(t, c.admin, row.identity+" by command", commandOperations(dir), row.allowed)
		checkOperations(t, c.admin, row.identity+" by ZooKeeper", zkOperations(fmt.Sprintf(
			`"10.0.0.1:2281", use_ssl=True, ca="%[1]s/ca.pem", certfile="%[1]s/cert.pem", keyfile="%[1]s/key.pem"`,
			dir)), row.allowed)
		checkOperations(t, c.admin, row.identity+" by HTTP", httpOperations("https://10.0.0.1:8080",
			fmt.Sprintf("--cacert %[1]s/ca.pem --cert %[1]s/cert.pem --key %[1]s/key.pem", dir)),
			func(string) bool { return row.identity == "admin" }) // the others are not admin users
	}
	const (
		local, localZK = "http://127.0.0.1:8080", `"127.0.0.1:2181"`
		localToken     = `-H "Authorization: Bearer $(cat strata-data/admin-8080.token)"`
	)
	c.web.await(`call() { curl -sS --fail `+strings.Replace(localToken, "strata-data", "cache", 1)+
		` "${@:2}" `+local+`/v1/services/$1; }
call web/http -X PUT -d '{"address": "10.0.0.4:80"}' && call web/http && echo " found"`, " found")
	one := c.members[0]
	checkOperations(t, c.web, "ZooKeeper client of the agent", zkOperations(localZK), isOwn)
	checkOperations(t, c.web, "local user of the agent", httpOperations(local, ""), none)
	one.await("(echo ruok > /dev/tcp/127.0.0.1/2181) 2>&1 || true", "refused")
	checkOperations(t, one, "local user", httpOperations(local, ""), none)
	checkOperations(t, one, "root", httpOperations(local, localToken), all)
	checkOperations(t, c.admin, "remote user", httpOperations("http://10.0.0.1:8080", ""), none)
}

// checkOperations runs a script that prints one line "OPERATION: RESULT" per operation. The result
// must be "ok" for the allowed operations, and a denial for the others.
func checkOperations(
	t *testing.T, h *guideHost, caller, script string, allowed func(operation string) bool,
) {
	t.Helper()
	denial := regexp.MustCompile(`permission denied|NoAuthError|error: 40[13]`)
	lines := strings.Split(strings.TrimSpace(h.shell(script)), "\n")
	if len(lines) < 5 {
		t.Errorf("%s: too few results: %q", caller, lines)
	}
	for _, line := range lines {
		operation, result, _ := strings.Cut(line, ": ")
		if want := allowed(operation); want && result != "ok" || !want && !denial.MatchString(result) {
			t.Errorf("%s: %s: %s, want allowed=%v", caller, operation, result, want)
		}
	}
}

// tryFunction defines a shell function that runs a command and prints its result.
const tryFunction = `try() {
	name=$1; shift
	if out=$("$@" 2>&1 > /dev/null); then out=ok; fi
	echo "$name:" $out
}
`

func commandOperations(dir string) string {
	return tryFunction + `export STRATA_MEMBERS=10.0.0.1:7400 STRATA_MEMBER_TLS_CERT=` + dir + `/cert.pem
large() { head -c 5000000 /dev/zero | strata set "$1" -; }
release() {
	echo "{name: r$RANDOM, values: {$1: $RANDOM}}" > release.yaml
	strata config release apply release.yaml
}
register() {
	: > register.log # the background job may start after the first grep
	strata services register "$1" 10.0.0.9:80 >> register.log 2>&1 & pid=$!
	until grep -q 'registered\|denied' register.log || ! kill -0 $pid; do sleep 0.1; done
	kill -9 $pid; wait $pid; ! grep denied register.log >&2 && grep registered register.log
}
try "read own" strata get /config/web/limits
try "write own" strata config set /config/web/limits 2
try "create own" strata set /config/web/$RANDOM/x 1
try "large own" large /config/web/large
try "release own" release /config/web/limits
try "lock own" strata lock /locks/web/job -- true
try "register own" register web
try "look up own" strata services web
try "read other" strata get /config/db/password
try "write other" strata set /config/db/password 2
try "create other" strata set /x$RANDOM 1
try "release other" release /config/db/password
try "list other" strata ls /config
try "lock other" strata lock /locks/db/job -- true
try "register other" register db
try "look up other" strata services db
try "grant" strata acl grant x509:CN=other:r /config/web
`
}

func zkOperations(connect string) string {
	return `python3 -c 'from kazoo.client import KazooClient
k = KazooClient(` + connect + `); k.start()
def lock(path):
    with k.Lock(path): pass
for name, operation in {
    "read own": lambda: k.get("/config/web/limits"),
    "write own": lambda: k.set("/config/web/limits", b"3"),
    "create own": lambda: k.create("/config/web/zk", sequence=True),
    "lock own": lambda: lock("/locks/web"),
    "read other": lambda: k.get("/config/db/password"),
    "write other": lambda: k.set("/config/db/password", b"3"),
    "create other": lambda: k.create("/zk", sequence=True, ephemeral=True),
    "lock other": lambda: lock("/locks/db"),
    "grant": lambda: k.set_acls("/config/db", k.get_acls("/config/db")[0]),
}.items():
    try: operation(); print(name + ": ok")
    except Exception as e: print(name + ":", repr(e))
k.stop()' 2> /dev/null`
}

func httpOperations(url, options string) string {
	return tryFunction + `call() { curl -sS --fail ` + options + ` "${@:2}" "` + url + `$1"; }
try "read other" call /v1/config/value?path=/config/db/password
try "write other" call /v1/config/value?path=/config/db/password -X PUT -d 4
try "browse other" call /v1/tree?path=/config/db
try "register other" call /v1/services/db/http -X PUT -d '{"address": "10.0.0.9:81"}'
try "look up other" call /v1/services/db/http
try "deregister other" call /v1/services/db/http -X DELETE
try "status" call /v1/status
try "backup" call /v1/backup
`
}
