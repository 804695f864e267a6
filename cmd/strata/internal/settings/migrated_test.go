package settings

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/migration"
)

func TestMigratedMemberHasAdminAPIThatNeedsToken(t *testing.T) {
	const disabled = "admin.enableServer=false\n"
	for desc, x := range map[string]struct {
		migrated   bool
		line       string
		flags      []string
		wantListen string
		wantToken  bool
	}{
		"migrated":            {true, "", nil, "127.0.0.1:8080", true},
		"no AdminServer":      {true, disabled, nil, "127.0.0.1:0", true},
		"disabled by flag":    {true, disabled, []string{"--admin-listen="}, "", true},
		"trust, but disabled": {true, disabled, []string{"--trust-loopback"}, "", false},
		"only a zoo.cfg":      {false, "", nil, "127.0.0.1:8080", true},
	} {
		dir := t.TempDir()
		storeMember(t, dir)
		if x.migrated {
			if err := os.WriteFile(filepath.Join(dir, migration.MarkerFile), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s, _, err := parse(t, "clientPort=2181\ndataDir="+t.TempDir()+"\n"+x.line,
			append(x.flags, "--data-dir", dir)...)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.listeners.AdminListen; got != x.wantListen {
			t.Errorf("%s: admin listener = %q, want %q", desc, got, x.wantListen)
		}
		if got := s.listeners.Admin.Loopback == "none"; got != x.wantToken {
			t.Errorf("%s: local users need a token = %v, want %v", desc, got, x.wantToken)
		}
	}
}

func TestMemberBeingMigratedRequiresLocalToken(t *testing.T) {
	s, flags := &Member{Migrating: true}, pflag.NewFlagSet("run", pflag.ContinueOnError)
	s.Register(flags)
	if err := flags.Parse([]string{"--data-dir", t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Read(flags); err != nil {
		t.Fatal(err)
	}
	if got := s.ServerConfig().Admin.Loopback; got != "none" {
		t.Errorf("Admin.Loopback = %q, want none", got)
	}
}
