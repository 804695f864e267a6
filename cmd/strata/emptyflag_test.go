package main

import (
	"strings"
	"testing"
)

// The commands must fail before they connect, so the tests start no member.
func TestUnsetVariableIsRefused(t *testing.T) {
	t.Parallel()
	const consumed = " has no value, and would consume --dry-run"
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"restore": {[]string{"restore", "missing", "--data-dir", "", "--yes"}, "--data-dir is empty"},
		"finalize with both flags": {
			[]string{"migrate", "finalize", "--config", "", "--key-file", "", "--yes"}, "--config is empty"},
		"finalize with one flag": {
			[]string{"migrate", "finalize", "--key-file=", "--yes"}, "--key-file is empty"},
		"limit": {[]string{"limit", "--client", "", "--op", "write", "--rate", "1"}, "client selector is empty"},
		"shorthand": {
			[]string{"config", "release", "apply", "missing", "-m", "--dry-run"}, "--message" + consumed},
		"combined shorthands": {[]string{"rm", "/a", "-ro", "--dry-run"}, "--output" + consumed},
		"repeated flag": {
			[]string{"config", "release", "apply", "missing", "--name", "--dry-run=true", "--name", "a"},
			"--name" + consumed},
		"inherited flag":     {[]string{"limit", "rm", "--admin", "--dry-run"}, "--admin" + consumed},
		"command without it": {[]string{"config", "set", "/a", "1", "-m", "--dry-run"}, "--message" + consumed},
	} {
		t.Run(name, func(t *testing.T) {
			// Even without the check, no command can reach a cluster, because its address is invalid.
			address := "--admin=:invalid"
			if c.args[0] == "config" || c.args[0] == "rm" {
				address = "--members=invalid"
			}
			out, code := runCombined(append(c.args, address)...)
			if code != 1 || !strings.Contains(out, c.want) {
				t.Errorf("strata %q = %d, %q, want 1, %q", c.args, code, out, c.want)
			}
		})
	}
}

func TestDryRunIsAcceptedAsExplicitValue(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"config", "set", "--members=invalid", "/a", "1", "-m=--dry-run"},
		{"config", "set", "--members=invalid", "/a", "1", "--message=--dry-run"},
		{"config", "set", "--members=invalid", "/a", "-m", "", "--", "--dry-run"},
		{"config", "set", "--members=invalid", "--", "-m", "--dry-run"},
		{"rm", "--members=invalid", "/a", "-r", "--dry-run"},
		{"config", "release", "apply", "--members=invalid", "-", "-m", "", "--dry-run"},
	} {
		const want = `--members "invalid"`
		if out, _ := runCombined(args...); !strings.Contains(out, want) {
			t.Errorf("strata %q = %q, want an error about %s", args, out, want)
		}
	}
}
