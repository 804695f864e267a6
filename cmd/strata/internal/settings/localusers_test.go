package settings

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// storeMember makes dir look like the data directory of a member that has run.
func storeMember(t *testing.T, dir string) {
	t.Helper()
	err := os.WriteFile(filepath.Join(dir, "strata.json"), []byte(`{"name": "one"}`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
}

func storeCache(t *testing.T, dir string) {
	t.Helper()
	if err := os.Mkdir(filepath.Join(dir, disk.Folder), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, disk.Folder, "index"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func readAgent(t *testing.T, args ...string) *Common {
	t.Helper()
	s, flags := new(Agent), pflag.NewFlagSet("agent", pflag.ContinueOnError)
	s.Register(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	if err := s.Read(flags); err != nil {
		t.Fatal(err)
	}
	return &s.Common
}

// markDir makes dir look like that of a process with protected data.
func markDir(t *testing.T, dir string) string {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, localtoken.RequiredFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestAccessOfLocalUsersFollowsMemberSettings(t *testing.T) {
	const yaml = "name: one\n"
	zoo, marked := "clientPort=2181\ndataDir="+t.TempDir()+"\n", markDir(t, t.TempDir())
	for name, x := range map[string]struct {
		config string
		flags  []string
		want   string
	}{
		"default":          {yaml, nil, ""},
		"trusted":          {yaml, []string{"--trust-loopback"}, "all"},
		"trusted in file":  {"trust-loopback: true\n", nil, "all"},
		"distrusted":       {yaml, []string{"--trust-loopback=false"}, "none"},
		"false in file":    {"trust-loopback: false\n", nil, "none"},
		"TLS directory":    {yaml, []string{"--tls-dir=one"}, "none"},
		"super user":       {yaml, []string{"--super-user=sasl:ops"}, "none"},
		"zoo.cfg":          {zoo, nil, "none"},
		"trusted zoo.cfg":  {zoo, []string{"--trust-loopback"}, "all"},
		"marked directory": {yaml, []string{"--data-dir", marked}, "none"},
		"trusted, marked":  {yaml, []string{"--data-dir", marked, "--trust-loopback"}, "all"},
	} {
		s, _, err := parse(t, x.config, x.flags...)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := s.ServerConfig().Admin.Loopback; got != x.want {
			t.Errorf("%s: Admin.Loopback = %q, want %q", name, got, x.want)
		}
	}
}

func TestAccessOfLocalUsersFollowsAgentSettings(t *testing.T) {
	for flag, want := range map[string]string{
		"--dir=" + t.TempDir():             "",
		"--trust-loopback":                 "all",
		"--trust-loopback=false":           "none",
		"--dir=" + markDir(t, t.TempDir()): "none",
	} {
		if got := readAgent(t, flag).ServerConfig().Admin.Loopback; got != want {
			t.Errorf("%s: Admin.Loopback = %q, want %q", flag, got, want)
		}
	}
}

func TestDirectoryWithProtectedDataIsMarked(t *testing.T) {
	expect := func(name string, s *Common, dir string, want bool) {
		t.Helper()
		s.MarkDir(s.Logger(t.Output()))
		if got := localtoken.IsRequired(dir); got != want {
			t.Errorf("%s: directory is marked = %v, want %v", name, got, want)
		}
	}
	zoo := "clientPort=2181\ndataDir=" + t.TempDir() + "\n"
	for config, want := range map[string]bool{zoo: true, "name: one\n": false} {
		dir := t.TempDir()
		s, _, err := parse(t, config, "--data-dir", dir)
		if err != nil {
			t.Fatal(err)
		}
		expect(config, &s.Common, dir, want)
	}

	dir := t.TempDir()
	expect("plain agent", readAgent(t, "--dir", dir), dir, false)
	expect("agent with --tls-dir", readAgent(t, "--dir", dir, "--tls-dir=web"), dir, true)
	dir = t.TempDir()
	t.Setenv("STRATA_TLS_DIR", "web")
	expect("agent with STRATA_TLS_DIR", readAgent(t, "--dir", dir), dir, true)
}

func TestFailedStartStoresNoAgentData(t *testing.T) {
	dir := t.TempDir()
	member := httptest.NewServer(http.NotFoundHandler()) // fails the handshake
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	a, err := agent.Open(ctx, agent.Config{Dir: dir, Members: []string{member.Listener.Addr().String()}})
	if err == nil {
		t.Fatalf("Open succeeded without a member; Close = %v", a.Close())
	}
	if hasAgentData(dir) {
		t.Error("hasAgentData after a failed start = true, want false")
	}
}

func TestDefaultOfNewMemberLeavesPeerPortOpen(t *testing.T) {
	for flag, want := range map[string]bool{"--name=one": false, "--trust-loopback=false": true} {
		s, routes, err := parse(t, "clientPort=2181\ndataDir="+t.TempDir()+"\n", flag)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.NodeConfig(routes).Standalone; got != want {
			t.Errorf("%s: Standalone = %v, want %v", flag, got, want)
		}
	}
}
