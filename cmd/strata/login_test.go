package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// loginArgs writes a login file for user and returns the flag, with a leading space.
func loginArgs(t *testing.T, user string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), user)
	write(t, file, user+":secret\n")
	return " --login " + file
}

// expectCommand runs a command line, checks its exit code and a substring of its output, and
// returns the output.
func expectCommand(t *testing.T, line string, wantCode int, want string) string {
	t.Helper()
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.Trim(args[i], "'") // for empty arguments
	}
	code, out, errs := command("", args...)
	if code != wantCode || !strings.Contains(out+errs, want) {
		t.Fatalf("strata %s: exit %d\n%s%s\nwant %d, %q", line, code, out, errs, wantCode, want)
	}
	return out + errs
}

func TestEveryDataCommandAcceptsLogin(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Flag("members") != nil && cmd.Flag("login") == nil && cmd.Name() != "agent" {
			t.Errorf("%s has no --login", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot())
}

func TestSetWithLoginCreatesPrivateZnode(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	alice := loginArgs(t, "alice")
	for _, path := range []string{"/app/key", "/config/key", "/services/key"} {
		expectCommand(t, "set "+path+" 7"+alice, 0, "")
		for _, verb := range []string{"get ", "ls ", "stat "} {
			expectCommand(t, verb+path, 1, "--login")
			expectCommand(t, verb+path+alice, 0, "")
		}
	}
}
