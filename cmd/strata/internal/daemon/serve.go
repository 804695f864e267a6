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
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/bytesize"
	"github.com/strata-coord/strata/internal/netlisten"
	"github.com/strata-coord/strata/internal/routespec"
)

func NewServe() *cobra.Command {
	s, check := &settings.Member{}, false
	cmd := &cobra.Command{
		Use:        "serve",
		Short:      "Run one member",
		SuggestFor: []string{"start", "run", "server", "daemon"},
		Long: `Run one member of a cluster until SIGTERM or SIGINT.

It prints the table of routes on stdout and, once clients are served, one line that begins with
"ready" and has the addresses. Logs go to stderr. At SIGTERM it hands over the leadership, closes
its clients' connections (their sessions continue at the other members) and exits with 0. After a
failure it prints one line on stderr and exits with 1. SIGHUP reloads the files for client and admin
authentication, and the sync settings. Under systemd, use Type=notify.

Without --data-dir, a working directory that is itself a data directory is used as such.

--config reads the flags from a YAML file, or from the zoo.cfg of a ZooKeeper server; keys that
mean nothing here are named in a warning. In YAML:

  name: one
  bind: 10.0.0.1:7400
  join: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
  bootstrap-expect: 3
  key-file: /etc/strata/strata.key
  route: ["/services=eventual", "/config=readonly,max-staleness=30s"]`,
		Example: `  # one member, for a look
  strata serve

  # three members on one machine: three shells, each with M and one of the commands
  M=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403
  strata serve --name one   --data-dir one   --bind 127.0.0.1:7401 --join $M --bootstrap-expect 3 \
    --zk-listen 127.0.0.1:2181 --admin-listen 127.0.0.1:8081
  strata serve --name two   --data-dir two   --bind 127.0.0.1:7402 --join $M --bootstrap-expect 3 \
    --zk-listen 127.0.0.1:2182 --admin-listen 127.0.0.1:8082
  strata serve --name three --data-dir three --bind 127.0.0.1:7403 --join $M --bootstrap-expect 3 \
    --zk-listen 127.0.0.1:2183 --admin-listen 127.0.0.1:8083

  # other commands find these members by
  export STRATA_MEMBERS=127.0.0.1:7401,127.0.0.1:7402 STRATA_ADMIN=127.0.0.1:8081

  # everything strong, as in ZooKeeper
  strata serve --route /=strong

  # in the place of a ZooKeeper server, with its configuration
  strata serve --config /etc/zookeeper/conf/zoo.cfg --key-file /etc/strata/strata.key

  # what would that be? Nothing is started
  strata serve --config /etc/zookeeper/conf/zoo.cfg --check

  # on an address that other machines reach: members share a key
  (umask 077; strata key > strata.key)
  strata serve --bind 10.0.0.1:7400 --key-file strata.key

  # is it ready? if not, why?
  curl -f http://127.0.0.1:8080/readyz`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if check {
				return s.Check(cmd.Flags(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			routes, err := s.Read(cmd.Flags())
			if err != nil {
				return err
			}
			return serve(cmd.Context(), s, routes, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	s.Register(cmd.Flags())
	cmd.Flags().BoolVar(&check, "check", false, checkUsage)
	return cmd
}

// serve runs a member until ctx is canceled.
func serve(ctx context.Context, s *settings.Member, routes []routespec.Route, stdout, stderr io.Writer) error {
	gc := gcpacer.Start(bytesize.OfDir(s.DataDir))
	defer gc.Stop()
	open := func(ctx context.Context, p *process) (string, error) {
		node, err := p.openMember(ctx, s, routes)
		if err != nil {
			return "", err
		}
		if err := cli.PrintRoutes(stdout, routespec.FromCoord(node.Settings().Routes)); err != nil {
			return "", cli.WrapWriteError(err)
		}
		if err := p.awaitReady(ctx, node); err != nil {
			return "", settings.ExplainMemberError(err, s)
		}
		gc.Started()
		return fmt.Sprintf("member=%s members=%s", s.Name, node.Addr()), nil
	}
	return runProcess(ctx, &s.Common, s.MemberServerConfig(), stdout, stderr, open)
}

func (p *process) openMember(
	ctx context.Context, s *settings.Member, routes []routespec.Route,
) (node *coord.Node, err error) {
	for _, note := range s.Notes {
		p.log.Warn(note, "file", s.ConfigFile)
	}
	// coord binds this address only after it has created the data directory.
	if err := netlisten.CheckFree("--bind", s.Bind); err != nil {
		return nil, err
	}
	cfg := s.NodeConfig(routes)
	if cfg.Tracer, err = p.traces.open(s.TraceTo, s.Name, p.log); err != nil {
		return nil, err
	}
	if cfg.AgentByToken, err = settings.FollowAgentTokens(s.AgentTokens, p.log); err != nil {
		return nil, err
	}
	if node, err = p.srv.OpenNode(ctx, cfg); err != nil {
		return nil, settings.ExplainMemberError(err, s)
	}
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
				p.log.Info("not ready yet", "reason", err)
				p.systemd.Waiting(err)
			}
		}
	}
}
