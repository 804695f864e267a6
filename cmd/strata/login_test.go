package main

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestEveryDataCommandAcceptsLogin(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Flag("members") != nil && cmd.Flag("admin") == nil && cmd.Flag("login") == nil &&
			cmd.Name() != "agent" {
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
