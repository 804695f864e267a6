package settings

import (
	"log/slog"
	"os"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// distrustLoopbackByDefault makes --trust-loopback default to false. The caller has found that the
// process handles protected data: it has --tls-dir or a zoo.cfg, or its directory dir is marked.
func (s *Common) distrustLoopbackByDefault(flags *pflag.FlagSet, dir string) {
	if !localtoken.IsRequired(dir) {
		s.security.dirToMark = dir
	}
	if !cli.FlagGiven(flags.Lookup("trust-loopback")) {
		s.security.trustLoopback, s.security.adminOnly = false, true
	}
}

// RecordDefaults marks the directory of a process that distrusts local users by default. The admin
// API then stays closed if the same settings move to another form, as from a zoo.cfg to flags, and
// after a return to release 0.11.0, which trusts local users in a directory without the mark.
//
// Call it after the member or agent has opened the directory, so that a refused start changes no
// file. A failure is only logged, because the cause may be a full disk, and the next start retries.
func (s *Common) RecordDefaults(log *slog.Logger) {
	if s.security.dirToMark == "" {
		return
	}
	if err := localtoken.Require(s.security.dirToMark); err != nil {
		log.Warn("failed to store the default of --trust-loopback: set that flag to false", "err", err)
	}
}

// completeAgentTrust applies --trust-loopback and its default. An agent without --dir trusts local
// users by default, because it has no place for a token.
func (s *Agent) completeAgentTrust(flags *pflag.FlagSet) error {
	hasTLSDir := flags.Lookup("tls-dir").Value.String() != "" || os.Getenv("STRATA_TLS_DIR") != ""
	if s.Dir != "" && (hasTLSDir || localtoken.IsRequired(s.Dir)) {
		s.distrustLoopbackByDefault(flags, s.Dir)
	}
	secured := hasTLSDir || s.Cluster.TLS != agent.TLS{}
	s.security.needsDir = secured && s.Dir == ""
	return s.completeTrust(flags, s.Dir, secured)
}
