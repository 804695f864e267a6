package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
)

const packaging = "../../packaging"

// expectValidArgs checks the arguments of "strata serve" or "strata agent". It opens no file except
// the configuration.
func expectValidArgs(t *testing.T, args ...string) {
	t.Helper()
	flags := pflag.NewFlagSet(args[0], pflag.ContinueOnError)
	var read func() error
	if args[0] == "serve" {
		s := &settings.Member{}
		s.Register(flags)
		read = func() error { _, err := s.Read(flags); return err }
	} else {
		s := &settings.Agent{}
		s.Register(flags)
		read = func() error { return s.Read(flags) }
	}
	if err := flags.Parse(args[1:]); err != nil {
		t.Fatal(err)
	}
	if err := read(); err != nil {
		t.Error(err)
	}
}

// The files are also valid with their commented settings enabled.
func TestPackagedConfigurationFilesAreValid(t *testing.T) {
	setting := regexp.MustCompile(`(?m)^#([a-z-]+: )`)
	for command, name := range map[string]string{"serve": "strata.yaml", "agent": "agent.yaml"} {
		file := filepath.Join(packaging, "etc", name)
		expectValidArgs(t, command, "--config", file)
		src, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		uncommented := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(uncommented, setting.ReplaceAll(src, []byte("$1")), 0o600); err != nil {
			t.Fatal(err)
		}
		expectValidArgs(t, command, "--config", uncommented)
	}
}

type podSpec struct {
	Tolerations []map[string]string
	Containers  []struct {
		Args           []string
		Env            []struct{ Name, Value string }
		ReadinessProbe struct {
			HTTPGet struct{ Path string } `yaml:"httpGet"`
		} `yaml:"readinessProbe"`
	}
}

// readPodSpec returns the pod template of the last document in a manifest.
func readPodSpec(t *testing.T, name string) podSpec {
	t.Helper()
	src, err := os.ReadFile(filepath.Join(packaging, "kubernetes", name))
	if err != nil {
		t.Fatal(err)
	}
	docs := strings.Split(string(src), "\n---\n")
	var workload struct {
		Spec struct{ Template struct{ Spec podSpec } }
	}
	if err := yaml.Unmarshal([]byte(docs[len(docs)-1]), &workload); err != nil {
		t.Fatal(err)
	}
	return workload.Spec.Template.Spec
}

func TestKubernetesManifestsPassValidArguments(t *testing.T) {
	variable := regexp.MustCompile(`\$\(\w+\)`)
	for _, name := range []string{"members.yaml", "agents.yaml"} {
		container := readPodSpec(t, name).Containers[0]
		for _, podIP := range []string{"10.1.2.3", "fd00::3"} {
			env := map[string]string{"NAME": "strata-0", "ADDRESS": podIP}
			expand := func(s string) string {
				return variable.ReplaceAllStringFunc(s, func(v string) string {
					value := env[v[2:len(v)-1]]
					if value == "" {
						t.Errorf("%s: %s is not set", name, v)
					}
					return value
				})
			}
			for _, e := range container.Env {
				if e.Value != "" {
					env[e.Name] = expand(e.Value)
				}
			}
			if _, err := coord.ParseAddresses([]string{env["STRATA_MEMBERS"]}); err != nil {
				t.Errorf("%s: STRATA_MEMBERS: %v", name, err)
			}
			var args []string
			for _, a := range container.Args {
				args = append(args, expand(a))
			}
			expectValidArgs(t, args...)
		}
	}
}

func TestKubernetesManifestsSetProbesTolerationsAndAgentAccess(t *testing.T) {
	members, agents := readPodSpec(t, "members.yaml"), readPodSpec(t, "agents.yaml")
	for want, pod := range map[string]podSpec{
		"/readyz?for=quorum": members, "/readyz?for=reads": agents,
	} {
		if got := pod.Containers[0].ReadinessProbe.HTTPGet.Path; got != want {
			t.Errorf("readiness probe = %q, want %q", got, want)
		}
	}
	toleratesAll := func(x map[string]string) bool {
		return len(x) == 1 && x["operator"] == "Exists"
	}
	if !slices.ContainsFunc(agents.Tolerations, toleratesAll) {
		t.Errorf("agents do not run on all tainted nodes: tolerations %v", agents.Tolerations)
	}
	if !slices.Contains(agents.Containers[0].Args, "--admin-open-discovery=none") {
		t.Error("the agents' HTTP discovery is open to pods without a credential")
	}
}

// TestDashboardStatPanelsShowCurrentValueWithThresholds checks that each stat panel shows the
// current value and defines its own thresholds, because Grafana colors values above 80 red by
// default.
func TestDashboardStatPanelsShowCurrentValueWithThresholds(t *testing.T) {
	src, err := os.ReadFile(filepath.Join(packaging, "monitoring", "dashboard.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Instant bool }
			FieldConfig struct {
				Defaults struct {
					Thresholds struct{ Steps []struct{ Color string } }
				}
			}
		}
	}
	if err := json.Unmarshal(src, &dashboard); err != nil {
		t.Fatal(err)
	}
	stats := 0
	for _, p := range dashboard.Panels {
		if p.Type != "stat" {
			continue
		}
		stats++
		for _, target := range p.Targets {
			if !target.Instant {
				t.Errorf("%s: the query is not instant", p.Title)
			}
		}
		if len(p.FieldConfig.Defaults.Thresholds.Steps) == 0 {
			t.Errorf("%s: no thresholds", p.Title)
		}
	}
	if stats == 0 {
		t.Error("the dashboard has no stat panel")
	}
}

// By default, systemd also sends SIGTERM to a running check command or hook, which then fails.
func TestUnitsThatRunCommandsLetThemFinish(t *testing.T) {
	for _, name := range []string{"strata.service", "strata-agent.service", "strata-sync@.service"} {
		unit, err := os.ReadFile(filepath.Join(packaging, "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		// A hook may run for a minute after SIGTERM.
		for _, want := range []string{"KillMode=mixed", "TimeoutStopSec=90"} {
			if !slices.Contains(strings.Fields(string(unit)), want) {
				t.Errorf("%s lacks %s", name, want)
			}
		}
	}
}
