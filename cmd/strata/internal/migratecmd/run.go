package migratecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/sys/stopsignal"
)

// recordFile is the file in ZooKeeper's dataDir in which "strata migrate run" persists its
// progress.
const recordFile = "strata-migrate.json"

func newRun() *cobra.Command {
	h := &host{site: new(site), member: &settings.Member{Migrating: true}}
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the migration process beside a ZooKeeper server",
		Long: `Run beside one ZooKeeper server until SIGTERM or SIGINT, and execute the steps that the
other migrate commands request. Start it on every server, including observers, under a supervisor.

It changes nothing until the cutover. From then on, it is the server's Strata member, on ZooKeeper's
client and quorum ports. It accepts the flags of "strata serve", except those for file sync. After
finalization, replace it with "strata serve", one server at a time. Keep all flags except
--stop-command, --start-command and --peers.`,
		Example: `  strata migrate run --config /etc/zookeeper/conf/zoo.cfg --key-file strata.key \
    --stop-command 'systemctl stop zookeeper' --start-command 'systemctl start zookeeper'`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return h.run(cmd) },
	}
	f := cmd.Flags()
	f.StringVar(&h.stopCommand, "stop-command", "", "shell `COMMAND` that stops this ZooKeeper server")
	f.StringVar(&h.startCommand, "start-command", "",
		"shell `COMMAND` that starts this ZooKeeper server")
	h.registerPeers(f)
	h.member.Register(f)
	return cmd
}

// configure fills in the Strata member's settings from zoo.cfg, and rejects settings that are
// incompatible with a cutover from ZooKeeper.
func (h *host) configure(cmd *cobra.Command) (err error) {
	if len(h.zoo.Servers) == 0 {
		h.member.Name = h.name
	}
	if h.routes, err = h.member.Read(cmd.Flags()); err != nil {
		return err
	}
	for i, m := range h.members {
		if m.Name == h.name && isWildcard(h.zoo.Self.Peers[0].Host) {
			h.members[i].Address = cmp.Or(h.member.NodeConfig(nil).Advertise, h.member.Bind)
		}
	}
	if cmd.Flags().Changed("max-frame") {
		h.maxBuffer = h.member.MemberServerConfig().ZK.MaxFrame
	}
	h.hasSASL = slices.ContainsFunc([]string{"jaas-config", "kerberos-keytab", "sasl-users"},
		func(name string) bool { return cmd.Flag(name).Value.String() != "" })
	switch {
	case h.stopCommand == "" || h.startCommand == "":
		return errors.New("--stop-command and --start-command are required: specify how to stop and start this ZooKeeper server")
	case h.member.Name != h.name:
		return fmt.Errorf("--name: the member of a migrated server must be named %s", h.name)
	case slices.ContainsFunc(h.routes, func(r coord.Route) bool { return r.Tier != "strong" }):
		return errors.New(`--route: a migration routes all paths to the strong tier: change the ` +
			`routes afterwards with "strata routes"`)
	case len(h.member.Services) > 0:
		return errors.New(`the setting services is not supported during a migration: use "strata agent"`)
	case len(h.member.Sync) > 0:
		return errors.New(`--sync is not supported during a migration: use "strata agent"`)
	}
	return h.member.CheckFiles()
}

// listenAddress returns the address for the other migrate commands. Unless --peers specifies it, it
// covers all interfaces if the member's does.
func (h *host) listenAddress() string {
	bound, _, _ := net.SplitHostPort(h.member.Bind)
	if isWildcard(bound) && len(h.zoo.Servers) > 0 && h.overrides[fmt.Sprint(h.zoo.Self.ID)] == "" {
		return net.JoinHostPort(bound, defaultPort)
	}
	return h.addrs[h.name]
}

func (h *host) run(cmd *cobra.Command) (err error) {
	if runtime.GOOS == "windows" {
		return errors.New(`a migration is not supported on Windows, because fencing a ZooKeeper server requires Linux: stop the ensemble, and use "strata import"`)
	}
	h.config, h.keyFile = h.member.ConfigFile, cmd.Flag("key-file").Value.String()
	network, err := h.open()
	if err != nil {
		return err
	}
	defer network.Close()
	if err := h.configure(cmd); err != nil {
		return err
	}
	logs := logqueue.Open(h.member.Logger(cli.ProtectServerOutput(cmd)))
	defer logs.Close(context.Background())
	h.log = logs.Logger
	// Holding this port also keeps a second "strata migrate run" from using the same progress file.
	listener, err := netlisten.TCP("--peers", h.listenAddress())
	if err != nil {
		return err
	}
	defer listener.Close()
	agent, err := cutover.NewAgent(cutover.AgentConfig{
		Name: h.name, Peers: h.peers, File: filepath.Join(h.zoo.DataDir, recordFile), Host: h,
		Transport: network, Logger: h.log,
	})
	if err != nil {
		return err
	}
	ready := fmt.Sprintf("ready server=%s migrate=%s\n", h.name, listener.Addr())
	if err := cli.PrintText(cmd.OutOrStdout(), ready); err != nil {
		return err
	}
	ctx, stop := stopsignal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	hangup := make(chan os.Signal, 1) // SIGHUP must not terminate the member
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)
	ctx, h.exit = context.WithCancelCause(ctx)
	defer h.exit(nil)
	var work sync.WaitGroup
	work.Go(func() { agent.Run(ctx) })
	err = network.Serve(ctx, listener, agent)
	stop()
	work.Wait()
	if refusal := context.Cause(ctx); errors.Is(refusal, coord.ErrOldCluster) {
		err = errors.Join(refusal, err)
	}
	return errors.Join(err, h.stopStrata())
}
