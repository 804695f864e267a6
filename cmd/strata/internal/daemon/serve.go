package daemon

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/gcpacer"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/internal/sys/netlisten"
)

func NewServe() *cobra.Command {
	s, check := &settings.Member{}, false
	cmd := &cobra.Command{
		Use:        "serve",
		Short:      "Run a cluster member",
		SuggestFor: []string{"start", "run", "server", "daemon"},
		Long: `Run a cluster member until SIGTERM or SIGINT.

The member prints its routes to stdout and, when it is serving, a line that starts with "ready" and
lists its addresses. Logs go to stderr. On SIGTERM, it transfers leadership, closes client
connections (their sessions can resume on other members) and exits with 0. On failure, it prints one
line to stderr and exits with 1. SIGHUP reloads the client and admin authentication files, the
agent tokens and the settings sync and services. Under systemd, use Type=notify.

If --data-dir is not set and the working directory is a data directory, the member uses it.

--config reads settings from a ZooKeeper zoo.cfg, or from a YAML file. An unsupported key in a
zoo.cfg prevents the start if ignoring it would weaken security, and otherwise causes a warning.
The keys of a YAML file are the flag names:

  name: one
  bind: 10.0.0.1:7400
  join: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
  bootstrap-expect: 3
  key-file: /etc/strata/strata.key
  route: ["/services=eventual", "/config=readonly,max-staleness=30s"]`,
		Example: `  # Run a single-member cluster for local development.
  strata serve

  # Run three members on one host. Set M and run one command in each of three shells.
  M=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403
  strata serve --name one   --data-dir one   --bind 127.0.0.1:7401 --join $M --bootstrap-expect 3 \
    --zk-listen 127.0.0.1:2181 --admin-listen 127.0.0.1:8081
  strata serve --name two   --data-dir two   --bind 127.0.0.1:7402 --join $M --bootstrap-expect 3 \
    --zk-listen 127.0.0.1:2182 --admin-listen 127.0.0.1:8082
  strata serve --name three --data-dir three --bind 127.0.0.1:7403 --join $M --bootstrap-expect 3 \
    --zk-listen 127.0.0.1:2183 --admin-listen 127.0.0.1:8083

  # Point other strata commands at that cluster.
  export STRATA_MEMBERS=127.0.0.1:7401,127.0.0.1:7402 STRATA_ADMIN=127.0.0.1:8081

  # Route every path to the strong tier, as in ZooKeeper.
  strata serve --route /=strong

  # Replace a ZooKeeper server, reusing its configuration.
  strata serve --config /etc/zookeeper/conf/zoo.cfg --key-file /etc/strata/strata.key

  # Print the effective settings without starting.
  strata serve --config /etc/zookeeper/conf/zoo.cfg --check

  # Listen on a non-loopback address, which requires a cluster key.
  (umask 077; strata key > strata.key)
  strata serve --bind 10.0.0.1:7400 --key-file strata.key

  # Check readiness.
  curl -f http://127.0.0.1:8080/readyz`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if check {
				return s.Check(cmd.Flags(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			logOutput := cli.ProtectServerOutput(cmd)
			routes, err := s.Read(cmd.Flags())
			if err != nil {
				return err
			}
			return serve(cmd.Context(), s, routes, cmd.OutOrStdout(), logOutput)
		},
	}
	s.Register(cmd.Flags())
	cmd.Flags().BoolVar(&check, "check", false, checkUsage)
	return cmd
}

// serve runs a member until ctx is canceled.
func serve(
	ctx context.Context, s *settings.Member, routes []coord.Route, stdout, stderr io.Writer,
) error {
	if err := cutover.Dir(s.DataDir).CheckUnfenced(); err != nil {
		return err
	}
	limit := s.MemoryLimit()
	defer gcpacer.Limit(limit)()
	gc := gcpacer.Start(freespace.UsedBy(s.DataDir), limit)
	defer gc.Stop()
	open := func(ctx context.Context, p *process) (string, error) {
		node, err := p.openMember(ctx, s, routes)
		if err != nil {
			return "", err
		}
		if err := cli.PrintRoutes(stdout, node.Settings().Routes); err != nil {
			return "", cli.WrapWriteError(err)
		}
		if err := p.awaitReady(ctx, node); err != nil {
			return "", settings.ExplainMemberError(err, s)
		}
		gc.Started()
		return fmt.Sprintf("member=%s members=%s", s.Name, node.Addr()), nil
	}
	return runProcess(ctx, &s.Common, s.MemberServerConfig(), s.DataDir, stdout, stderr, open)
}

func (p *process) openMember(
	ctx context.Context, s *settings.Member, routes []coord.Route,
) (node *coord.Node, err error) {
	for _, note := range s.Notes {
		p.log.Warn(note, "file", s.ConfigFile)
	}
	// Check the port first, because coord.Open creates the data directory before it binds.
	if err := netlisten.CheckFree("--bind", s.Bind); err != nil {
		return nil, err
	}
	cfg := s.NodeConfig(routes)
	if cfg.Tracer, err = p.traces.open(s.TraceTo, s.Name, p.output); err != nil {
		return nil, err
	}
	if p.tokens, err = settings.FollowAgentTokens(s.AgentTokens, p.log); err != nil {
		return nil, err
	}
	if p.tokens != nil {
		cfg.AgentByToken = p.tokens.AgentByToken
		p.srv.ReportReloadErr(p.tokens.ReloadErr)
	}
	if node, err = p.srv.OpenNode(ctx, cfg); err != nil {
		return nil, settings.ExplainMemberError(err, s)
	}
	s.MarkDir(p.log)
	return node, nil
}

// awaitReady waits until node is ready, and periodically reports why it is not.
func (p *process) awaitReady(ctx context.Context, node *coord.Node) error {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ready := make(chan error, 1)
	work.Go(func() { ready <- node.Ready(ctx) })
	reminder := time.NewTicker(reminderInterval)
	defer reminder.Stop()
	for {
		select {
		case err := <-ready:
			return err
		case <-p.srv.Done():
			return p.srv.Err()
		case <-reminder.C:
			if err := node.ReadyErr(); err != nil {
				p.log.Info("member is not ready yet", "reason", err)
				p.systemd.Waiting(err)
			}
		}
	}
}
