// Package buildinfo reports which version of Strata is linked into the running binary.
package buildinfo

import (
	"runtime/debug"
	"strings"
	"time"
)

const (
	modulePath = "github.com/strata-coord/strata"
	// development is the version of untagged builds. Raise it after each release.
	development = "v0.13.0-dev"
	// commitLength is the length of the abbreviated hash in a Go pseudo-version.
	commitLength = 12
)

// Info identifies a build of Strata.
type Info struct {
	Version string    // semantic version; never empty
	Commit  string    // abbreviated hash; empty if the toolchain did not record it
	Time    time.Time // commit time; zero if the toolchain did not record it
}

// Read describes the Strata module, even if it is a dependency of the running binary.
func Read() Info {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		return Info{Version: development}
	}
	return parse(build)
}

func parse(build *debug.BuildInfo) Info {
	for _, dep := range build.Deps {
		if dep.Path == modulePath {
			// Strata is a dependency, so use only its module version. The build's VCS settings
			// describe the embedding application.
			return parseVersion(dep.Version)
		}
	}
	info := parseVersion(build.Main.Version)
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			info.Commit = s.Value[:min(len(s.Value), commitLength)]
		case "vcs.time":
			if t, err := time.Parse(time.RFC3339, s.Value); err == nil {
				info.Time = t
			}
		}
	}
	return info
}

func parseVersion(version string) Info {
	if version == "" || version == "(devel)" || version == "v0.0.0" {
		return Info{Version: development}
	}
	info := Info{Version: version}
	// Without a tag, the toolchain uses v0.0.0-TIME-COMMIT, which sorts before every release.
	if suffix, ok := strings.CutPrefix(version, "v0.0.0-"); ok {
		info.Version = development + "." + suffix
	}
	if parts := strings.Split(version, "-"); len(parts) == 3 && len(parts[2]) == commitLength {
		info.Commit = parts[2]
	}
	return info
}
