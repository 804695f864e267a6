package settings

import (
	"cmp"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/tiers"
)

// Agent holds the settings of "strata agent".
type Agent struct {
	Common

	Cluster cli.ClusterClient
	Listen  string // the relay address; empty if disabled
	Dir     string
	Mirror  []string
	config  string

	mirrorBytes     int64
	sessionTimeout  time.Duration
	failoverTimeout time.Duration
}

// Register adds the flags of "strata agent" to f.
func (s *Agent) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	s.Cluster.Register(f)
	f.StringVar(&s.Listen, "listen", "",
		"act as a relay, accepting other agents on `HOST:PORT`; empty disables the relay")
	f.StringVar(&s.Dir, "dir", "", "`DIR` for the disk cache of readonly and eventual routes, which is served if no member is reachable at startup; also persists HTTP registrations across restarts")
	f.StringSliceVar(&s.Mirror, "mirror", nil,
		"comma-separated `PATHS` whose subtrees are preloaded into the cache")
	s.mirrorBytes = 64 << 20
	f.Var(confparse.BytesFlag{Value: &s.mirrorBytes, Max: math.MaxInt64}, "mirror-bytes",
		"memory in `BYTES` for subtrees that are cached on demand; 0 caches only --mirror; the default is at most a quarter of --memory-limit")
	cli.DurationVar(f, &s.sessionTimeout, "session-timeout", 10*time.Second,
		"timeout of the agent's own session, which holds its HTTP service registrations, as a `DURATION`")
	cli.DurationVar(f, &s.failoverTimeout, "failover-timeout", 10*time.Second,
		"fail requests after no member has been reachable for `DURATION`")
	s.registerListeners(f)
	s.registerReloadable(f)
	s.registerLimits(f)
	f.StringVar(&s.config, "config", "",
		"YAML configuration `FILE` whose keys are flag names; flags take precedence")
	s.registerLog(f)
}

// Read applies the configuration file and validates the settings.
func (s *Agent) Read(flags *pflag.FlagSet) error {
	if s.config != "" {
		if err := s.readFile(s.config, flags); err != nil {
			return err
		}
		s.keepMisreadDir(flags, "dir", &s.Dir, hasAgentData)
		if err := s.checkUnapplied(); err != nil {
			return err
		}
		s.followFile(s.config, flags, func() fileReader { return new(Agent) })
	}
	var errs confparse.Errors
	_, err := netlisten.HostOf(s.Listen)
	errs.AddIf(s.Listen != "" && err != nil,
		"--listen %q: want HOST:PORT, or empty to disable the relay (%w)",
		s.Listen, err)
	for _, path := range s.Mirror {
		errs.AddIf(!tiers.ValidPath(path), "--mirror %q: want PATH,... like /config", path)
	}
	errs.AddIf(s.sessionTimeout <= 0, "--session-timeout %v: must be positive", s.sessionTimeout)
	errs.AddIf(s.failoverTimeout <= 0, "--failover-timeout %v: must be positive", s.failoverTimeout)
	s.completeTrust(flags, s.Dir, false)
	if flags.Lookup("tls-dir").Value.String() != "" || os.Getenv("STRATA_TLS_DIR") != "" {
		s.security.dirToMark = s.Dir
	}
	s.applyListenerDefaults(flags)
	s.fitClientMemory(flags)
	s.mirrorBytes = s.fitMemory(flags, "mirror-bytes", s.mirrorBytes, 4)
	errs.Add(s.complete())
	return errs.Err()
}

// AgentConfig returns the agent's configuration.
func (s *Agent) AgentConfig() (agent.Config, error) {
	c, err := s.Cluster.Config()
	c.Tag, c.Listen, c.Dir, c.Mirror = "strata agent", s.Listen, s.Dir, s.Mirror
	c.MirrorBytes = cmp.Or(s.mirrorBytes, -1) // agent.Config uses 0 for the default
	c.SessionTimeout, c.Patience = s.sessionTimeout, s.failoverTimeout
	return c, err
}

// LogNotes logs the warnings about the configuration file.
func (s *Agent) LogNotes(log *slog.Logger) {
	for _, note := range s.Notes {
		log.Warn(note, "file", s.config)
	}
}

func (s *Agent) readFile(path string, flags *pflag.FlagSet) error {
	src, err := readConfig(path)
	if err != nil {
		return err
	}
	return s.ReadYAML(path, src, flags)
}

// Check implements "strata agent --check". It opens no port and contacts no member.
func (s *Agent) Check(flags *pflag.FlagSet, stdout, stderr io.Writer) error {
	var errs confparse.Errors
	errs.Add(s.Read(flags))
	cfg, err := s.Cluster.Config()
	errs.Add(err)
	if len(errs) == 0 {
		errs.Add(s.checkListenerFiles(warningLogger(stderr)))
		errs.Add(s.checkServices(warningLogger(stderr)))
		errs.Add(checkAgentCredentials(cfg, s.Listen != ""))
		info, err := os.Stat(s.Dir)
		errs.AddIf(err == nil && !info.IsDir(), "--dir %s: not a directory", s.Dir)
		errs.AddIf(s.Listen != "" && cfg.TLS.Cert == "" && isPublicIP(s.Listen),
			"--listen %s: %w: set --member-tls-cert", s.Listen, agent.ErrListen)
	}
	if len(errs) > 0 {
		return reportAll(stderr, errs)
	}
	s.printNotes(stderr, s.config)
	// Print the effective values, which may have come from environment variables. Keep the given
	// names of files, because cfg names a temporary copy of a pipe.
	s.Cluster.Members = cfg.Members
	t := &s.Cluster.TLS
	t.Cert, t.Key = cmp.Or(t.Cert, cfg.TLS.Cert), cmp.Or(t.Key, cfg.TLS.Key)
	t.Token, t.CA = cmp.Or(t.Token, cfg.TLS.Token), cmp.Or(t.CA, cfg.TLS.CA)
	return s.print(stdout, flags)
}

// isPublicIP reports whether the host of addr is a wildcard or a non-loopback IP address.
func isPublicIP(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	return err == nil && (host == "" || ip != nil && !ip.IsLoopback())
}

// checkAgentCredentials verifies that the agent's certificate, token and CA files can be loaded,
// and that the certificate has the usages that an agent or a relay needs.
func checkAgentCredentials(cfg agent.Config, relay bool) error {
	t := cfg.TLS
	var errs confparse.Errors
	if t.Cert != "" {
		role := certs.Agent
		if relay {
			role = certs.Relay
		}
		pair, err := cli.LoadKeyPair(certs.Files{Cert: t.Cert, Key: t.Key})
		if err == nil {
			err = certs.CheckAgent(t.Cert, &pair, role)
		}
		errs.AddIf(err != nil, "--member-tls-cert, --member-tls-key: %w", err)
	}
	if t.Token != "" {
		_, err := os.ReadFile(t.Token)
		errs.AddIf(err != nil, "--member-token-file: %w", err)
	}
	errs.Add(checkAgentCA(t.CA))
	return errs.Err()
}
