package settings

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/tiers/mirror/disk"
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

func expectTrust(t *testing.T, what string, s *Common, wantToken bool, wantWarning string) {
	t.Helper()
	if got := s.listeners.Admin.LocalTokenDir != ""; got != wantToken {
		t.Errorf("%s: local users need a token = %v, want %v", what, got, wantToken)
	}
	var log strings.Builder
	s.WarnIfLoopbackTrusted(s.Logger(&log))
	if got := log.String(); (got == "") != (wantWarning == "") || !strings.Contains(got, wantWarning) {
		t.Errorf("%s: log = %q, want %q", what, got, wantWarning)
	}
}

func TestLocalUsersAreDistrustedWhateverTheDirectorysAge(t *testing.T) {
	for name, x := range map[string]struct {
		read  func(t *testing.T, dir string, flags ...string) *Common
		store func(t *testing.T, dir string)
	}{
		"agent with --tls-dir": {func(t *testing.T, dir string, flags ...string) *Common {
			return readAgent(t, append(flags, "--tls-dir", "web", "--dir", dir)...)
		}, storeCache},
		"agent with STRATA_TLS_DIR": {func(t *testing.T, dir string, flags ...string) *Common {
			t.Setenv("STRATA_TLS_DIR", "web")
			return readAgent(t, append(flags, "--dir", dir)...)
		}, storeCache},
		"member with a zoo.cfg": {func(t *testing.T, dir string, flags ...string) *Common {
			s, _, err := parse(t, "clientPort=2181\ndataDir="+t.TempDir()+"\n",
				append(flags, "--data-dir", dir)...)
			if err != nil {
				t.Fatal(err)
			}
			return &s.Common
		}, storeMember},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "new")
			expectTrust(t, "new directory", x.read(t, dir), true, "")

			x.store(t, mkdir(t, dir))
			s := x.read(t, dir)
			expectTrust(t, "directory with data", s, true, "")
			expectTrust(t, "--trust-loopback", x.read(t, dir, "--trust-loopback"), false, "")

			s.RecordDefaults(s.Logger(t.Output()))
			if !localtoken.IsRequired(dir) {
				t.Error("RecordDefaults did not mark the directory")
			}
			expectTrust(t, "marked directory", x.read(t, dir), true, "")
		})
	}
}

func TestMarkedDirectoryDistrustsLocalUsersWithAnySettings(t *testing.T) {
	dir := t.TempDir()
	if err := localtoken.Require(dir); err != nil {
		t.Fatal(err)
	}
	expectTrust(t, "agent", readAgent(t, "--dir", dir), true, "")
	s, _, err := parse(t, "name: one\n", "--data-dir", dir)
	if err != nil {
		t.Fatal(err)
	}
	expectTrust(t, "member", &s.Common, true, "")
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

func TestAgentWithoutDirOrCredentialsTrustsLocalUsers(t *testing.T) {
	expectTrust(t, "no --dir", readAgent(t, "--tls-dir", "web"), false, "set --dir")
	expectTrust(t, "no credentials", readAgent(t, "--dir", t.TempDir()), false, "")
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
