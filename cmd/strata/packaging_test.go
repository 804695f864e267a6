package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/spf13/pflag"
)

const packaging = "../../packaging"

// accept fails unless strata takes these arguments. It opens none of the files that they name, but
// the configuration.
func accept(t *testing.T, args ...string) {
	t.Helper()
	flags := pflag.NewFlagSet(args[0], pflag.ContinueOnError)
	var read func() error
	if args[0] == "serve" {
		s := &settings{}
		s.register(flags)
		read = func() error { _, err := s.read(flags); return err }
	} else {
		s := &agentSettings{}
		s.register(flags)
		read = func() error { return s.read(flags) }
	}
	if err := flags.Parse(args[1:]); err != nil {
		t.Fatal(err)
	}
	if err := read(); err != nil {
		t.Error(err)
	}
}

// TestPackagedConfiguration: the configuration files of the packages are right, also with the
// settings that are comments there.
func TestPackagedConfiguration(t *testing.T) {
	setting := regexp.MustCompile(`(?m)^#([a-z-]+: )`)
	for command, name := range map[string]string{"serve": "strata.yaml", "agent": "agent.yaml"} {
		file := filepath.Join(packaging, "etc", name)
		accept(t, command, "--config", file)
		src, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		whole := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(whole, setting.ReplaceAll(src, []byte("$1")), 0o600); err != nil {
			t.Fatal(err)
		}
		accept(t, command, "--config", whole)
	}
}

// TestKubernetesArguments: strata takes the arguments that the manifests start it with.
func TestKubernetesArguments(t *testing.T) {
	variable := regexp.MustCompile(`\$\(\w+\)`)
	for _, name := range []string{"members.yaml", "agents.yaml"} {
		src, err := os.ReadFile(filepath.Join(packaging, "kubernetes", name))
		if err != nil {
			t.Fatal(err)
		}
		docs := strings.Split(string(src), "\n---\n")
		var workload struct {
			Spec struct {
				Template struct {
					Spec struct {
						Containers []struct {
							Args []string
							Env  []struct{ Name, Value string }
						}
					}
				}
			}
		}
		if err := yaml.Unmarshal([]byte(docs[len(docs)-1]), &workload); err != nil {
			t.Fatal(err)
		}
		container := workload.Spec.Template.Spec.Containers[0]
		env := map[string]string{}
		for _, e := range container.Env {
			env[e.Name] = e.Value
		}
		env["NAME"], env["ADDRESS"] = "strata-0", "10.1.2.3" // of the pod
		args := container.Args
		for i, a := range args {
			args[i] = variable.ReplaceAllStringFunc(a, func(v string) string {
				value := env[v[2:len(v)-1]]
				if value == "" {
					t.Errorf("%s: %s is not set", name, v)
				}
				return value
			})
		}
		accept(t, args...)
	}
}

// TestDashboard: a panel with a number shows the present one, not the last of some hours, and says
// itself which numbers are bad: by default Grafana paints all above 80 red.
func TestDashboard(t *testing.T) {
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
	numbers := 0
	for _, p := range dashboard.Panels {
		if p.Type != "stat" {
			continue
		}
		numbers++
		for _, target := range p.Targets {
			if !target.Instant {
				t.Errorf("%s: the query is not instant", p.Title)
			}
		}
		if len(p.FieldConfig.Defaults.Thresholds.Steps) == 0 {
			t.Errorf("%s: no thresholds", p.Title)
		}
	}
	if numbers == 0 {
		t.Error("no panel has a number")
	}
}

// The guide test in e2e executes the units. These settings only have an effect under systemd.
func TestSystemdUnitSettings(t *testing.T) {
	for _, name := range []string{"strata.service", "strata-agent.service"} {
		src, err := os.ReadFile(filepath.Join(packaging, "systemd", name))
		if err != nil {
			t.Fatal(err)
		}
		unit, service, _ := strings.Cut(string(src), "[Service]")
		if !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") {
			t.Errorf("%s has a start limit", name)
		}
		if !strings.Contains(service, "\nType=notify\n") {
			t.Errorf("%s is not of Type=notify", name)
		}
	}
}
