package settings

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// An agent creates this subdirectory of --dir, and this file in it, before it connects.
const (
	agentCacheFolder = "mirror"
	agentCacheLock   = "lock"
)

// distrustLoopbackByDefault makes --trust-loopback default to false for a new installation. The
// caller has found that the process handles protected data: it has --tls-dir or a zoo.cfg.
//
// The directory dir identifies the installation. If it is new, RecordDefaults marks it before any
// data is stored there, so that the default survives restarts. A directory with data but without
// the mark belongs to an installation whose local clients may have no credential. It keeps trusting
// them, and gets a warning.
func (s *Common) distrustLoopbackByDefault(flags *pflag.FlagSet, dir string, isNew bool) {
	marked := localtoken.IsRequired(dir)
	if dir == "" || !isNew && !marked {
		return
	}
	if !marked {
		s.security.dirToMark = dir
	}
	if !cli.FlagGiven(flags.Lookup("trust-loopback")) {
		s.security.trustLoopback, s.security.adminOnly = false, true
	}
}

// RecordDefaults stores the defaults of a new installation in its directory. It must be called
// before the member or agent is opened.
func (s *Common) RecordDefaults() error {
	if s.security.dirToMark == "" {
		return nil
	}
	return localtoken.Require(s.security.dirToMark)
}

// DiscardDefaults undoes RecordDefaults in a directory that a member has refused to use.
func (s *Common) DiscardDefaults() error {
	if s.security.dirToMark == "" {
		return nil
	}
	return os.Remove(filepath.Join(s.security.dirToMark, localtoken.RequiredFile))
}

// completeAgentTrust applies --trust-loopback and its default. An agent without --dir keeps
// trusting local users: it has no place for a token, and a new one looks like an existing one.
func (s *Agent) completeAgentTrust(flags *pflag.FlagSet) error {
	hasTLSDir := flags.Lookup("tls-dir").Value.String() != "" || os.Getenv("STRATA_TLS_DIR") != ""
	if hasTLSDir || localtoken.IsRequired(s.Dir) {
		s.distrustLoopbackByDefault(flags, s.Dir, !hasAgentData(s.Dir))
	}
	secured := hasTLSDir || s.Cluster.TLS != agent.TLS{}
	s.security.needsDir = secured && s.Dir == ""
	return s.completeTrust(flags, s.Dir, secured)
}

// hasAgentData reports whether an agent has stored data from a cluster in dir. A start that failed,
// for example for lack of credentials, leaves the directory new.
func hasAgentData(dir string) bool {
	entries, _ := os.ReadDir(filepath.Join(dir, agentCacheFolder)) // the agent reports a failure
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != agentCacheLock })
}
