package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
)

// parse reads settings as serve does, without starting anything.
func parse(t *testing.T, file string, args ...string) (*settings.Member, []coord.Route, error) {
	t.Helper()
	s := &settings.Member{}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	s.Register(flags)
	if file != "" {
		path := filepath.Join(t.TempDir(), "strata.yaml")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	if err := flags.Parse(args); err != nil {
		return s, nil, err
	}
	routes, err := s.Read(flags)
	return s, routes, err
}

func TestServeHelpHasMainFlagsAndExamples(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run([]string{"serve", "--help"}, &out, &errs); code != 0 || errs.Len() != 0 {
		t.Fatalf("serve --help: exit %d, stderr %q, want 0 and no errors", code, errs.String())
	}
	for _, w := range []string{
		"--name", "--data-dir", "--bind", "--join", "--bootstrap-expect", "--role", "--key-file",
		"--insecure-members", "--zk-listen", "--zk-advertise", "--admin-listen", "--route",
		"--tick", "--min-session-timeout", "--max-session-timeout", "--config", "127.0.0.1:2181",
		"/readyz", "--bootstrap-expect 3", "eventual",
	} {
		if !strings.Contains(out.String(), w) {
			t.Errorf("the help lacks %q", w)
		}
	}
}

func TestUsageErrorsPrintOneLineAndExitWithOne(t *testing.T) {
	for _, args := range [][]string{{"serve", "--bnid", "x"}, {"serve", "now"}, {"sreve"},
		{"serve", "--role", "agent"}} {
		var out, errs bytes.Buffer
		code := run(args, &out, &errs)
		if code != 1 || strings.Count(errs.String(), "\n") != 1 ||
			!strings.HasPrefix(errs.String(), "strata: ") || out.Len() != 0 {
			t.Errorf("%v: exit %d, stdout %q, stderr %q, want 1 and one line on stderr",
				args, code, out.String(), errs.String())
		}
	}
}

func TestVersionCommandPrintsVersion(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run([]string{"version"}, &out, &errs); code != 0 ||
		!strings.HasPrefix(out.String(), "strata ") {
		t.Errorf("version: exit %d, %q, %q, want 0 and the version",
			code, out.String(), errs.String())
	}
}

func TestServersStartIfFlagOverridesUnusableValueInFile(t *testing.T) {
	zooCfg, yaml := filepath.Join(t.TempDir(), "zoo.cfg"), filepath.Join(t.TempDir(), "agent.yaml")
	write(t, zooCfg, "tickTime=2000\nadmin.serverPort=0\n")
	write(t, yaml, "log-level: $LEVEL\n")

	m := startMember(t, "one", t.TempDir(), "--config", zooCfg, "--admin-listen", "127.0.0.1:0")
	_, stop := startAgent(t, "--members", m.addrs["members"], "--config", yaml, "--log-level", "error")
	stop()
}
