package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/strata-coord/strata/coord"
)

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

func TestKubernetesArguments(t *testing.T) {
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
			accept(t, args...)
		}
	}
}

func TestKubernetesProbesAndAgentAccess(t *testing.T) {
	members, agents := readPodSpec(t, "members.yaml"), readPodSpec(t, "agents.yaml")
	for want, pod := range map[string]podSpec{
		"/readyz?for=quorum": members, "/readyz?for=reads": agents,
	} {
		if got := pod.Containers[0].ReadinessProbe.HTTPGet.Path; got != want {
			t.Errorf("readiness probe = %q, want %q", got, want)
		}
	}
	toleratesAll := func(x map[string]string) bool { return len(x) == 1 && x["operator"] == "Exists" }
	if !slices.ContainsFunc(agents.Tolerations, toleratesAll) {
		t.Errorf("agents do not run on all tainted nodes: tolerations %v", agents.Tolerations)
	}
	if !slices.Contains(agents.Containers[0].Args, "--admin-open-discovery=register") {
		t.Error("pods cannot use the agents' HTTP discovery")
	}
}
