package zkcompat_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// The log may be on the full disk, so rejected writes must not each add a line.
func TestNoSpaceErrorIsLoggedOnce(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	ts.tier.SetUnavailable(fmt.Errorf("%w: %w: make room", tiers.ErrUnavailable, tiers.ErrNoSpace))
	for i := range 20 {
		c.do(jute.NodeOp{Op: jute.OpSetData, Path: fmt.Sprint("/n", i), Version: -1}, jute.CodeSystemError)
	}
	if lines := strings.Count(ts.log.String(), "make room"); lines > 1 {
		t.Errorf("20 rejected writes logged %d lines, want at most 1:\n%s", lines, ts.log)
	}
	ts.tier.SetUnavailable(nil)
}

func TestRejectedValueIsNotLogged(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	ts.tier.SetUnavailable(&tiers.ValueError{Rule: "/db", Line: 3, Key: "secret-key", Reason: `"secret-value" is too short`})
	c.do(jute.NodeOp{Op: jute.OpSetData, Path: "/db/a", Version: -1}, jute.CodeBadArguments)
	if log := ts.log.String(); strings.Contains(log, "secret-") || !strings.Contains(log, "rule=/db line=3") {
		t.Errorf("log = %q, want the rule and the line, but no content", log)
	}
	ts.tier.SetUnavailable(nil)
}
