package buildinfo

import (
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// The versions of core dependencies, such as hashicorp/raft, that are listed as tested must be
// those in go.mod.
func TestTestedEnginesMatchGoMod(t *testing.T) {
	mod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for path, version := range testedEngines() {
		if !strings.Contains(string(mod), "\t"+path+" "+version+"\n") {
			t.Errorf("go.mod does not require %s %s: review docs/internals/upstream-workarounds.md, and update testedEngines", path, version)
		}
	}
}

func TestUntestedVersionsOfCoreDependenciesAreReported(t *testing.T) {
	const raft = "github.com/hashicorp/raft"
	tested := testedEngines()[raft]
	for _, tc := range []struct {
		name string
		dep  debug.Module
		want []Engine
	}{
		{"tested version", debug.Module{Path: raft, Version: tested}, nil},
		{"other module", debug.Module{Path: "example.com/m", Version: "v9.0.0"}, nil},
		{"newer version", debug.Module{Path: raft, Version: "v1.99.0"}, []Engine{{raft, "v1.99.0", tested}}},
		{"pinned by replace", debug.Module{
			Path: raft, Version: "v1.99.0", Replace: &debug.Module{Path: raft, Version: tested},
		}, nil},
		{"fork", debug.Module{
			Path: raft, Version: tested, Replace: &debug.Module{Path: "example.com/raft", Version: tested},
		}, []Engine{{raft, "example.com/raft@" + tested, tested}}},
	} {
		if got := untestedEngines([]*debug.Module{&tc.dep}); !slices.Equal(got, tc.want) {
			t.Errorf("%s: untestedEngines = %v, want %v", tc.name, got, tc.want)
		}
	}
}
