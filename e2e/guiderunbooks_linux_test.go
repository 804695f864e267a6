//go:build foreign

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// The kazoo arguments of the two ways in which the application web reaches the cluster.
const (
	throughAgent = `"127.0.0.1:2181"`
	toThree      = `"10.0.0.3:2281", use_ssl=True, ca="web/ca.pem", certfile="web/cert.pem", keyfile="web/key.pem"`
)

// onCall is a cluster from the security recipe, on which incidents are staged.
type onCall struct {
	*guideCluster
	runbooks *guide.Page
	// running has the members that are up.
	running []*guideProcess
	// coverage matches the report of which members have responded to a query.
	coverage string
}

// TestRunbooksResolveIncidents follows the runbooks at the top of the troubleshooting guide.
func TestRunbooksResolveIncidents(t *testing.T) {
	security := guide.Read(t, securityGuide)
	c := &onCall{guideCluster: newGuideCluster(t, security),
		runbooks: guide.Read(t, "../docs/troubleshooting.md")}
	c.running = c.startMembers(t, security)
	c.closeTree(t, security)
	c.admin.shell("strata acl grant x509:CN=web:cdrw /jobs")
	for _, h := range c.members { // the recipe does not use systemd; searchLogs writes the file
		h.profile += `journalctl() { [ "$*" = "-u strata" ] && cat journal; }` + "\n"
	}
	followAll := func(t *testing.T) {
		t.Run("flood", c.findFlooder)
		t.Run("lock", c.freeLock)
		t.Run("expiry", c.explainExpiry)
		t.Run("audit", c.findDeleter)
		t.Run("restore", c.undoDelete)
	}
	c.coverage = `Covers all 3 members`
	t.Run("all members", followAll)

	// Commands try member one first.
	c.running[0].Kill()
	c.running = c.running[1:]
	c.coverage = `Covers 2 of 3 members: (two, three|three, two)\.\s+Member one did not respond`
	c.admin.await("strata set /jobs/probe x && echo failed over", "failed over")
	c.web.await(kazooScript("", `k.set("/jobs/probe", b"y"); k.stop(); print("failed", "over")`),
		"failed over")
	t.Run("one member down", followAll)
}

// in returns the host for use in a subtest, whose end stops the processes that it starts.
func (h *guideHost) in(t *testing.T) *guideHost {
	scoped := *h
	scoped.t = t
	return &scoped
}

// commands returns the commands of the runbook that contains key.
func (c *onCall) commands(t *testing.T, key string, want int) []string {
	t.Helper()
	commands := guide.SplitCommands(t, c.runbooks.Block(t, key))
	if len(commands) != want {
		t.Fatalf("the runbook has the commands %q, want %d", commands, want)
	}
	return commands
}

// operate runs a command on the administrator's workstation. Its output must match the patterns.
func (c *onCall) operate(t *testing.T, command string, patterns ...string) string {
	t.Helper()
	out := c.admin.in(t).shell(command)
	t.Logf("$ %s\n%s", strings.TrimSpace(command), out)
	expectMatches(t, command, out, patterns...)
	return out
}

func expectMatches(t *testing.T, command, out string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
			t.Errorf("%s: output does not match %q:\n%s", strings.TrimSpace(command), pattern, out)
		}
	}
}

// searchLogs runs a search on each running member until it finds want, and returns all records.
func (c *onCall) searchLogs(t *testing.T, command, want string) (records string) {
	t.Helper()
	retry := time.NewTicker(500 * time.Millisecond)
	defer retry.Stop()
	until(t, command+" finds "+want, func() error {
		records = ""
		for _, s := range c.running {
			journal := filepath.Join(s.host.home, "journal")
			if err := os.WriteFile(journal, []byte(s.Log()), 0o600); err != nil {
				return err
			}
			if out, err := s.host.in(t).try(command); err == nil { // grep fails without a match
				records += out
			}
		}
		if !strings.Contains(records, want) {
			<-retry.C
			return fmt.Errorf("records: %s", records)
		}
		return nil
	})
	t.Logf("$ %s\n%s", strings.TrimSpace(command), records)
	return records
}

// startClient runs Python statements on the host web, with a connected client k. The client then
// stays connected. It returns the process and the session's ID.
func (c *onCall) startClient(
	t *testing.T, connect, tag string, timeout time.Duration, statements string,
) (*guideProcess, string) {
	t.Helper()
	p := c.web.in(t).start(fmt.Sprintf(`exec python3 -uc 'from kazoo.client import KazooClient
import signal, time
k = KazooClient(%s, timeout=%v, auth_data=[("tag", tag) for tag in [%q] if tag]); k.start()
print("session %%#x connected" %% k.client_id[0])
%s
signal.pause()'`, connect, timeout.Seconds(), tag, statements)).awaitOutput(" connected")
	return p, regexp.MustCompile(`session (\w+) connected`).FindStringSubmatch(p.Log())[1]
}

// acquire returns Python statements that wait for a lock.
func acquire(path string) string {
	return fmt.Sprintf(`lock = k.Lock(%q); lock.acquire(); print("acquired")`, path)
}

// withSession replaces a runbook's sample session ID.
func withSession(command, id string) string {
	return regexp.MustCompile(`0x[0-9a-f]+`).ReplaceAllString(command, id)
}

func (c *onCall) freeLock(t *testing.T) {
	commands := c.commands(t, "strata sessions end 0x", 3)
	path := fmt.Sprintf("/locks/web/job%d", len(c.running))
	holder, stuck := c.startClient(t, throughAgent, "nightly", 6*time.Second, acquire(path))
	holder.awaitOutput("acquired")
	waiter, next := c.startClient(t, toThree, "hourly", 10*time.Second, acquire(path))
	for _, tag := range []string{"nightly", "hourly"} { // a tag can arrive with a heartbeat
		c.admin.in(t).await("strata locks "+path, tag)
	}

	c.operate(t, commands[0],
		`^`+path+` +holds .* `+stuck+` .* 127\.0\.0\.1:\d+ .* nightly +10\.0\.0\.4:\d+ \(x509:CN=web\)`,
		`^`+path+` +waits .* `+next+` +three +10\.0\.0\.4:\d+ +x509:CN=web +hourly`)
	if strings.Contains(waiter.Log(), "acquired") {
		t.Fatal("the lock passed before its holder's session was ended")
	}
	c.operate(t, withSession(commands[1], stuck), `will delete `+path+`/`, stuck+` has ended`)
	if out := c.operate(t, commands[2], `^`+path+` +holds .* `+next); strings.Contains(out, stuck) {
		t.Errorf("the ended session %s is still listed:\n%s", stuck, out)
	}
	waiter.awaitOutput("acquired")
}

func (c *onCall) explainExpiry(t *testing.T) {
	command := c.commands(t, "grep session=", 1)[0]
	want := make(map[string][]string) // patterns by session
	for _, client := range []struct{ connect, tag, origin string }{
		{toThree, "direct", `client=10\.0\.0\.4:\d+ identity="x509:CN=web" .*host=three`},
		{throughAgent, "proxied", `client=127\.0\.0\.1:\d+ .*agent=.*10\.0\.0\.4:\d+`},
	} {
		path := "/locks/web/" + client.tag
		p, session := c.startClient(t, client.connect, client.tag, 6*time.Second, acquire(path))
		p.awaitOutput("acquired")
		c.admin.in(t).await("strata sessions "+session, client.tag)
		if err := p.Pause(waitTimeout); err != nil {
			t.Fatal(err)
		}
		want[session] = []string{`msg="expiring session"`, `timeout=6s silent=\d`, client.origin,
			`tag=` + client.tag, `ephemerals=1 znodes="?\[` + path + `/`}
	}
	for session, patterns := range want {
		search := withSession(command, session)
		expectMatches(t, search, c.searchLogs(t, search, "expiring session"), patterns...)
	}
}

func (c *onCall) findDeleter(t *testing.T) {
	command := c.commands(t, "what=delete' |", 1)[0]
	const value = "confidential-amount"
	for i, deleter := range []struct{ script, tag string }{
		{"strata rm -r /billing", `\S+@\S+`},
		{`python3 -c 'from kazoo.client import KazooClient
d = "strata-ca/admin/"
k = KazooClient("10.0.0.3:2281", use_ssl=True, ca=d+"ca.pem", certfile=d+"cert.pem", keyfile=d+"key.pem", auth_data=[("tag", "cleanup")])
k.start(); k.delete("/billing", recursive=True); k.stop()'`, "cleanup"},
	} {
		// The logs still have the records of earlier deletions.
		path := fmt.Sprintf("/billing%d-%d", len(c.running), i)
		c.operate(t, fmt.Sprintf("strata set %[1]s %[2]s; strata set %[1]s/due %[2]s", path, value))
		c.operate(t, strings.ReplaceAll(deleter.script, "/billing", path))
		search := strings.ReplaceAll(command, "/billing", path)
		expectMatches(t, search, c.searchLogs(t, search, "result=ok"),
			`msg="audit: write" who="x509:CN=admin" from=10\.0\.0\.9\b.* tag=`+deleter.tag+
				` .*what=delete path=`+path+` result=ok session=0x`)
	}
	for _, s := range c.running {
		if strings.Contains(s.Log(), value) {
			t.Errorf("the log of %s contains the value %q", s.host.name, value)
		}
	}
}

func (c *onCall) undoDelete(t *testing.T) {
	commands := c.commands(t, "--path /app --dry-run", 2)
	c.operate(t, `rm -f monday.strata; head -c 3000000 /dev/urandom > large
strata set /app/db/url postgres://db; strata set /app/db/large - < large; strata set /app/flags old
strata acl grant x509:CN=web:r /app/db/url
strata acl get -r /app/db > saved-acls
strata backup monday.strata
strata set /app/flags new; strata set /app/later kept; strata rm -r /app/db`)
	path := fmt.Sprintf("/locks/web/held%d", len(c.running))
	holder, session := c.startClient(t, throughAgent, "holder", 10*time.Second, acquire(path))
	holder.awaitOutput("acquired")

	c.operate(t, commands[0], `^create +/app/db/url .*x509:CN=web:r\b`, `^create +/app/db/large `,
		`^keep +/app/flags +differs in data`)
	if out := c.operate(t, "strata ls /app"); strings.Contains(out, "db") {
		t.Errorf("children of /app after the dry run = %q, want no db", out)
	}
	c.operate(t, commands[1], `3 created, 0 overwritten, 1 kept`)
	c.operate(t, "strata acl get -r /app/db | diff saved-acls -")
	c.operate(t, "strata get /app/db/large | cmp -n 3000000 large -")
	c.operate(t, "strata get /app/flags", `^new$`)
	c.operate(t, "strata get /app/later", `^kept$`)
	c.operate(t, "strata locks", `^`+path+` +holds .* `+session)
	web := c.web.in(t)
	web.await("strata get /app/db/url", "postgres://db")
	web.run("strata get /app/db/large # denied\n")
	c.operate(t, "strata rm -r /app")
}
