package buildinfo

import "runtime/debug"

// Engine describes a linked library on whose undocumented behavior Strata's guarantees depend.
type Engine struct {
	Path    string // module path
	Version string // the linked version, or the replacement of the module
	Tested  string // the version in Strata's go.mod
}

// testedEngines returns the tested version of each engine by module path.
func testedEngines() map[string]string {
	return map[string]string{
		"github.com/hashicorp/memberlist":     "v0.7.0",
		"github.com/hashicorp/raft":           "v1.8.0",
		"github.com/hashicorp/raft-boltdb/v2": "v2.4.2",
		"github.com/hashicorp/raft-wal":       "v0.4.0",
	}
}

// UntestedEngines returns the engines for which the application's go.mod has selected another
// version than the tested one.
func UntestedEngines() []Engine {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		return nil
	}
	return untestedEngines(build.Deps)
}

func untestedEngines(deps []*debug.Module) (untested []Engine) {
	tested := testedEngines()
	for _, dep := range deps {
		e := Engine{Path: dep.Path, Version: dep.Version, Tested: tested[dep.Path]}
		if r := dep.Replace; r != nil {
			e.Version = r.Version
			if r.Path != dep.Path {
				e.Version = r.Path + "@" + r.Version
			}
		}
		if e.Tested != "" && e.Version != e.Tested {
			untested = append(untested, e)
		}
	}
	return untested
}
