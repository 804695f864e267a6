//go:build foreign

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// flooder is an untagged ZooKeeper client of the agent that repeats a request.
type flooder struct {
	*guideProcess
	session string
}

// startFlooder repeats a Python statement, which can use the counter i, after each pause.
func (c *onCall) startFlooder(t *testing.T, statement string, pause time.Duration) *flooder {
	t.Helper()
	p, session := c.startClient(t, throughAgent, "", 10*time.Second, fmt.Sprintf(
		`for i in range(10**9): %s; print("done"); time.sleep(%v)`, statement, pause.Seconds()))
	return &flooder{p, session}
}

// timeRequests waits for n more requests, and returns how long they took.
func (f *flooder) timeRequests(t *testing.T, n int) time.Duration {
	t.Helper()
	requests := func() int { return strings.Count(f.Log(), "done\n") }
	start, want := time.Now(), requests()+n
	until(t, fmt.Sprintf("session %s sends %d requests", f.session, n), func() error {
		if got := requests(); got < want {
			return fmt.Errorf("%d requests are missing", want-got)
		}
		return nil
	})
	return time.Since(start)
}

func (f *flooder) awaitThrottling(t *testing.T) {
	t.Helper()
	until(t, "the flooder is limited to 10 requests per second", func() error {
		if elapsed := f.timeRequests(t, 15); elapsed < time.Second {
			return fmt.Errorf("15 requests took %v", elapsed)
		}
		return nil
	})
}

func (c *onCall) findFlooder(t *testing.T) {
	commands := c.commands(t, "--dry-run --during 3s", 3)
	path := fmt.Sprintf("/jobs/next%d", len(c.running))
	c.operate(t, "strata set "+path+" x")
	// By default, the report would still be dominated by the previous flood.
	recent := slices.Concat([]string{strings.TrimSpace(commands[0]) + " --last 10s"}, commands[1:])
	if len(c.running) < len(c.members) {
		commands = recent
	}
	t.Run("writes", func(t *testing.T) {
		c.stopFlood(t, commands, fmt.Sprintf(`k.set(%q, b"%%d" %% i)`, path))
	})
	t.Run("strong reads", func(t *testing.T) {
		c.stopFlood(t, recent, fmt.Sprintf(`k.get(%q)`, path))
	})
	t.Run("cached reads", func(t *testing.T) {
		f := c.startFlooder(t, `k.get("/config/web/limits")`, time.Millisecond)
		f.timeRequests(t, 100)
		c.operate(t, commands[0], `^Reads that an agent serves from its cache do not load the members`)
		c.operate(t, withSession(commands[2], f.session))
		f.awaitThrottling(t)
		c.operate(t, "strata limit rm --session "+f.session)
	})
}

// stopFlood follows the runbook for a client that repeats a statement. Another client of the same
// agent sends the same request, less often.
func (c *onCall) stopFlood(t *testing.T, commands []string, statement string) {
	const agent = `x509:CN=web at 10\.0\.0\.4`
	f := c.startFlooder(t, statement, 2*time.Millisecond)
	c.admin.in(t).await(commands[0], "* Session "+f.session)
	preview, limit := withSession(commands[1], f.session), withSession(commands[2], f.session)
	c.operate(t, commands[0], c.coverage,
		`^\* Session `+f.session+` of 127\.0\.0\.1:\d+ sent .* through `+agent+`\.\n  \$ `+
			regexp.QuoteMeta(strings.TrimSpace(limit))+`$`)

	bystander := c.startFlooder(t, statement, 20*time.Millisecond)
	c.operate(t, preview, c.coverage, `throttled 1 of 1 matching clients`,
		` `+f.session+` .* (one|two|three) +`+agent)
	c.operate(t, limit)
	f.awaitThrottling(t)
	until(t, "the other client is not limited", func() error {
		if elapsed := bystander.timeRequests(t, 30); elapsed > 2500*time.Millisecond {
			return fmt.Errorf("30 requests took %v", elapsed)
		}
		return nil
	})
	c.operate(t, "strata limit list", `session=`+f.session)
	c.operate(t, "strata limit rm --session "+f.session)
}
