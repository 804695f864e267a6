//go:build integration || long

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestMain lets the test binary act as a host.
func TestMain(m *testing.M) {
	if os.Getenv(hostVariable) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestRunReplacesKilledVoter(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := run(t.Context(), plan{hosts: 4, each: 2, kills: 1}, &out); err != nil {
		t.Fatalf("run() = %v, output:\n%s", err, out.String())
	}
	for _, want := range []string{
		`All instances are ready\. Three on different hosts are voters`,
		`SIGKILL to host \d`, `an instance on host \d was promoted to voter`,
		`All 8 instances are ready`, `\d+ writes were acknowledged`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("the output does not match %q:\n%s", want, out.String())
		}
	}
}
