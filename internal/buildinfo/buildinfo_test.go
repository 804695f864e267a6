package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestParseDerivesVersionAndCommit(t *testing.T) {
	const commit, suffix = "318f4e0abcde", "20261224100000-318f4e0abcde"
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: commit + "0123456789"}}
	for name, tc := range map[string]struct {
		build debug.BuildInfo
		want  Info
	}{
		"source archive": {
			debug.BuildInfo{Main: debug.Module{Version: "(devel)"}},
			Info{Version: development},
		},
		"tagged checkout": {
			debug.BuildInfo{Main: debug.Module{Version: "v0.2.0"}, Settings: vcs},
			Info{Version: "v0.2.0", Commit: commit},
		},
		"go install of an untagged commit": {
			debug.BuildInfo{Main: debug.Module{Version: "v0.0.0-" + suffix}},
			Info{Version: development + "." + suffix, Commit: commit},
		},
		"embedded": {
			debug.BuildInfo{
				Main: debug.Module{Version: "v9.0.0"}, Settings: vcs,
				Deps: []*debug.Module{{Path: modulePath, Version: "v0.2.0"}},
			},
			Info{Version: "v0.2.0"},
		},
	} {
		if got := parse(&tc.build); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
