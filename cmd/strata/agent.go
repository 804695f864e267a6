package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/plaintext"
	"github.com/strata-coord/strata/tiers"
)

func newAgent() *cobra.Command {
	s, check := &agentSettings{}, false
	cmd := &cobra.Command{
		Use:        "agent",
		Short:      "Run an agent for the clients of one host",
		SuggestFor: []string{"proxy", "relay", "observer"},
		Long: `Serve the ZooKeeper clients of one host, until SIGTERM or SIGINT, over one connection to a member
of the cluster. When that member is gone, the agent goes on at another one: its clients keep their
sessions and watches. Clients with persistent watches are disconnected once, so that they reread.

With --listen it is a relay: other agents, and commands such as "strata get", may name it in their
--members. Members then send it each cache update once, however many agents it serves.

Once clients are served, it prints one line that begins with "ready" and has the addresses. Logs go
to stderr. At SIGTERM it marks instances that were registered here over HTTP as draining, closes its
clients' connections (their sessions continue elsewhere) and exits with 0. After a failure it prints
one line on stderr and exits with 1. With --dir, it restores HTTP registrations at its next start,
and does not drain the last ready instances of a service.

--config reads the flags from a YAML file whose keys are their names:

  members: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
  member-tls-cert: /etc/strata/web/cert.pem`,
		Example: `  strata agent --members 10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400 --member-tls-cert web/cert.pem`,
		Args:    arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if check {
				return s.check(cmd.Flags(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			if err := s.read(cmd.Flags()); err != nil {
				return err
			}
			return serveAgent(cmd.Context(), s, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	s.register(cmd.Flags())
	cmd.Flags().BoolVar(&check, "check", false, checkUsage)
	return cmd
}

// agentSettings are those of strata agent, from flags and file.
type agentSettings struct {
	frontSettings

	cluster clusterClient
	listen  string // for other agents; empty: there are none
	dir     string
	mirror  []string
	config  string
}

func (s *agentSettings) register(f *pflag.FlagSet) {
	f.SortFlags = false
	s.cluster.register(f)
	f.StringVar(&s.listen, "listen", "", "where other agents connect, `HOST:PORT`; empty for "+
		"nowhere")
	f.StringVar(&s.dir, "dir", "", "keep in this `DIR` what clients read on readonly and eventual "+
		"routes, and serve it when no member can be reached at the start;\n"+
		"also keeps HTTP registrations across restarts")
	f.StringSliceVar(&s.mirror, "mirror", nil,
		"`PATHS` that are kept in memory, with all below them, before anybody reads them")
	s.registerListeners(f)
	s.registerSync(f)
	s.registerLimits(f)
	f.StringVar(&s.config, "config", "", "a YAML `FILE` with the same keys; flags win")
	s.registerLog(f)
}

// read completes the settings, and refuses what can't work, before anything is opened.
func (s *agentSettings) read(flags *pflag.FlagSet) error {
	if s.config != "" {
		if err := readAgentFile(s.config, flags); err != nil {
			return err
		}
		if !flags.Changed("sync") {
			s.syncFile, s.syncAgain = s.config, func() (fileSets, error) {
				var again agentSettings
				flags := pflag.NewFlagSet("agent", pflag.ContinueOnError)
				again.register(flags)
				return again.sync, readAgentFile(s.config, flags)
			}
		}
	}
	var wrong mistakes
	_, err := hostOf(s.listen)
	wrong.when(s.listen != "" && err != nil, "--listen %q: want HOST:PORT, or empty for nowhere "+
		"(%w)",
		s.listen, err)
	for _, path := range s.mirror {
		wrong.when(!tiers.ValidPath(path), "--mirror %q: want PATH,... like /config", path)
	}
	wrong.add(s.complete())
	return wrong.err()
}

func readAgentFile(path string, flags *pflag.FlagSet) error {
	src, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	if src, err = plaintext.Read(src); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return readYAML(path, src, flags)
}

func printAgentStatus(w io.Writer, s *admin.Status) error {
	ready, _ := service(s)
	memory := "nothing was read yet"
	if s.StalenessMS != nil {
		memory = fmt.Sprintf("up to %v old", time.Duration(*s.StalenessMS)*time.Millisecond)
	}
	_, err := fmt.Fprintf(w, "agent     of member %s\nversion   %s\nservice   %s\n%szxid      %s\n"+
		"memory    %s\nhere      %d connections, %d agents\n%s", cmp.Or(s.Member, "none"),
		s.Version,
		ready, hangLines(s)+healthLines(s), s.Zxid, memory, s.Connections, s.Agents,
		filesText(s.Files))
	return err
}

// serveAgent runs an agent until ctx is canceled.
func serveAgent(ctx context.Context, s *agentSettings, stdout, stderr io.Writer) error {
	cfg, err := s.cluster.config()
	if err != nil {
		return err
	}
	cfg.Tag, cfg.Listen, cfg.Dir, cfg.Mirror = "strata agent", s.listen, s.dir, s.mirror
	open := func(ctx context.Context, p *process) (line string, err error) {
		if cfg.Tracer, err = p.traces.open(s.traceTo, "agent", p.log); err != nil {
			return "", err
		}
		a, err := p.openAgent(ctx, cfg)
		if err != nil {
			return "", err
		}
		line = "agent members=" + strings.Join(cfg.Members, ",")
		if a.Addr() != nil {
			line += fmt.Sprintf(" agents=%s", a.Addr())
		}
		return line, nil
	}
	return runProcess(ctx, &s.frontSettings, s.serverConfig(), stdout, stderr, open)
}

// openAgent retries until a member responds, and periodically reports that none does.
func (p *process) openAgent(ctx context.Context, cfg agent.Config) (*agent.Agent, error) {
	// The first report comes early, for users who start the agent interactively.
	for timeout := reminderInterval / 2; ; timeout = reminderInterval {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		a, err := p.srv.OpenAgent(attempt, cfg)
		timedOut := attempt.Err() != nil
		cancel()
		switch {
		case err == nil:
			return a, nil
		case !timedOut || ctx.Err() != nil || errors.Is(err, tiers.ErrBadArguments):
			return nil, explainAgent(err, &cfg)
		}
		p.log.Warn("no member serves this agent yet", "members", cfg.Members, "err", err)
		p.systemd.waiting(err)
	}
}

// check implements "strata agent --check". It opens no port and contacts no member.
func (s *agentSettings) check(flags *pflag.FlagSet, stdout, stderr io.Writer) error {
	var wrong mistakes
	wrong.add(s.read(flags))
	cfg, err := s.cluster.config()
	wrong.add(err)
	if len(wrong) == 0 {
		wrong.add(withFlagNames(s.serverConfig().CheckFiles()))
		wrong.add(checkAgentCredentials(cfg))
	}
	if len(wrong) > 0 {
		return reportAll(stderr, wrong)
	}
	// The environment may have provided these.
	s.cluster.members, s.cluster.tls = cfg.Members, cfg.TLS
	var all yaml.MapSlice
	flags.VisitAll(func(f *pflag.Flag) {
		if isKey(f) {
			all = append(all, yaml.MapItem{Key: f.Name, Value: yamlValueOf(f)})
		}
	})
	text, err := yaml.MarshalWithOptions(all, yaml.IndentSequence(true))
	if err != nil {
		return fmt.Errorf("print the settings: %w", err)
	}
	return printText(stdout, string(text))
}

// checkAgentCredentials verifies that the agent's certificate, token and CA files can be loaded.
func checkAgentCredentials(cfg agent.Config) error {
	t := cfg.TLS
	var wrong mistakes
	if t.Cert != "" {
		_, err := tls.LoadX509KeyPair(t.Cert, t.Key)
		wrong.when(err != nil, "--member-tls-cert, --member-tls-key: %w", err)
	}
	if t.Token != "" {
		_, err := os.ReadFile(t.Token)
		wrong.when(err != nil, "--member-token-file: %w", err)
	}
	if t.CA != "" {
		text, err := os.ReadFile(t.CA)
		wrong.when(err != nil, "--member-tls-ca: %w", err)
		wrong.when(err == nil && !x509.NewCertPool().AppendCertsFromPEM(text),
			"--member-tls-ca %s: no PEM certificate found", t.CA)
	}
	return wrong.err()
}
