package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/gcpacer"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/tiers"
)

func NewAgent() *cobra.Command {
	s, check := &settings.Agent{}, false
	cmd := &cobra.Command{
		Use:        "agent",
		Short:      "Run an agent for the clients of one host",
		SuggestFor: []string{"proxy", "relay", "observer"},
		Long: `Serve the ZooKeeper clients of one host over a single connection to a member, until
SIGTERM or SIGINT. If that member fails, the agent fails over to another one, and its clients keep
their sessions and watches. Clients with persistent watches are disconnected once, so that they
reread.

With --listen, the agent is also a relay: other agents, and commands such as "strata get", can list
it in --members. Members send each cache update to a relay once, however many agents it serves.

When the agent is serving, it prints a line that starts with "ready" and lists its addresses. Logs
go to stderr. On SIGTERM, it closes client connections (their sessions can resume elsewhere) and
exits with 0. On failure, it prints one line to stderr and exits with 1.

On SIGTERM, the agent also drains the service instances that registered through its HTTP API, so
that callers stop using them. An agent with --dir stores these registrations and restores them at
its next start. It therefore does not drain an instance whose service has no ready instance
elsewhere, so that restarting the agent does not empty the service.

The instances under "services" in the --config file follow that rule even without --dir.

--config reads settings from a YAML file whose keys are the flag names:

  members: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
  member-tls-cert: /etc/strata/web/cert.pem
  services:
    - {name: web, address: ":80", check-http: /healthz}`,
		Example: `  strata agent --members 10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400 --member-tls-cert web/cert.pem`,
		Args:    cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if check {
				return s.Check(cmd.Flags(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			logOutput := cli.ProtectServerOutput(cmd)
			if err := s.Read(cmd.Flags()); err != nil {
				return err
			}
			return serveAgent(cmd.Context(), s, cmd.OutOrStdout(), logOutput)
		},
	}
	s.Register(cmd.Flags())
	cmd.Flags().BoolVar(&check, "check", false, checkUsage)
	return cmd
}

// serveAgent runs an agent until ctx is canceled.
func serveAgent(ctx context.Context, s *settings.Agent, stdout, stderr io.Writer) error {
	cfg, err := s.AgentConfig()
	if err != nil {
		return err
	}
	limit := s.MemoryLimit()
	defer gcpacer.Limit(limit)()
	defer gcpacer.StartAgent(limit).Stop()
	open := func(ctx context.Context, p *process) (line string, err error) {
		if cfg.Tracer, err = p.traces.open(s.TraceTo, "agent", p.output); err != nil {
			return "", err
		}
		if s.ServerConfig().ZK.Kerberos != nil && cfg.TLS != (agent.TLS{}) {
			p.log.Warn("members do not accept Kerberos identities from an agent with credentials: its clients have the agent's permissions, so connect clients that need sasl ACLs directly to members")
		}
		s.LogNotes(p.log)
		a, err := p.openAgent(ctx, cfg)
		if err != nil {
			return "", err
		}
		s.MarkDir(p.log)
		line = "agent members=" + strings.Join(cfg.Members, ",")
		if a.Addr() != nil {
			line += fmt.Sprintf(" agents=%s", a.Addr())
		}
		return line, nil
	}
	return runProcess(ctx, &s.Common, s.ServerConfig(), s.Dir, stdout, stderr, open)
}

// openAgent retries until a member responds, and periodically reports that none does.
func (p *process) openAgent(ctx context.Context, cfg agent.Config) (*agent.Agent, error) {
	cfg.Network = cli.Network(ctx) // a lookup can outlast an attempt
	// Halve the first timeout, so that a user who starts the agent interactively soon sees that no
	// member responds.
	for timeout := reminderInterval / 2; ; timeout = reminderInterval {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		a, err := p.srv.OpenAgent(attempt, cfg)
		timedOut := attempt.Err() != nil
		cancel()
		switch {
		case err == nil:
			return a, nil
		case !timedOut || ctx.Err() != nil || errors.Is(err, tiers.ErrBadArguments):
			return nil, cli.ExplainAgentError(err, &cfg)
		}
		p.log.Warn("agent is waiting for a member to accept its connection",
			"members", cfg.Members, "err", err)
		p.systemd.Waiting(err)
	}
}
