package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/filesync"
	"github.com/strata-coord/strata/tiers"
)

func newConfig() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Manage configuration values, releases, rules and synced files",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newConfigSet(), newConfigGet(), newConfigLog(), newConfigDiff(), newConfigShow(),
		newConfigRollback(), newConfigSync(), newConfigRule(), newConfigRelease())
	return cmd
}

// configSync is strata config sync.
type configSync struct {
	syncFlags
	cluster clusterClient
	once    bool
	dry     bool
}

func newConfigSync() *cobra.Command {
	c := &configSync{}
	cmd := &cobra.Command{
		Use:   "sync PATH=FILE...",
		Short: "Keep files equal to values of the cluster",
		Long: `Keep files equal to values of the cluster, until SIGTERM or SIGINT. PATH is a znode. @TEMPLATE is
a Go template on this machine; with --template, the values of the znodes are templates too.

Files are replaced atomically. Deleted or edited files are repaired within 30 seconds. The files of
one command are updated together: if one cannot be rendered or fails --check, none is changed. If
--exec or --signal fails, the previous files are restored and the service is reloaded again.
Failures are retried at least once a minute. Without quorum, the files are kept.

Templates have the deterministic functions of sprig, and these:

  value "/config/limits"     a znode's value; parse it with fromJson, fromYaml, fromToml, fromDotenv
  exists "/config/limits"    whether the znode exists
  children "/config"         sorted child names
  services "/services/api"   available instances: .ID .Addr .Meta .Weight .Zone .Version
  hostname, label "zone"     this host's name and labels ($STRATA_HOST, $STRATA_LABELS)
  env "PORT"                 an environment variable; only in @TEMPLATE
  fail "no instances"        abort and keep the current files

--check and --exec run in sh with a timeout of one minute. --check finds the candidate in
$STRATA_FILE, and --exec the changed files in $STRATA_FILES. If one file includes the others, list
it first and use relative include paths.

"strata agent" and "strata serve" do the same with --sync, and the key sync of their files.` +
			znodeHelp,
		Example: `  strata config sync /config/nginx=/etc/nginx/nginx.conf --check 'nginx -t -c "$STRATA_FILE"' \
    --signal HUP --pid-file /run/nginx.pid
  strata config sync @upstreams.tmpl=/etc/nginx/upstreams.conf --exec 'systemctl reload nginx'
  strata config sync /config/app=app.yaml --dry-run`,
		Args: arguments(1, 1000),
		RunE: c.run,
	}
	f := cmd.Flags()
	f.SortFlags = false
	c.cluster.register(f)
	f.BoolVar(&c.once, "once", false, "bring the files up to date, and end")
	f.BoolVar(&c.dry, "dry-run", false, "print what would change, as a diff, and end")
	c.syncFlags.register(f)
	return cmd
}

func (c *configSync) run(cmd *cobra.Command, args []string) error {
	if err := c.read(args); err != nil {
		return err
	}
	c.Output = unescaped(cmd.ErrOrStderr()) // a daemon started by --exec outlives a pipe
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	tell := &complaints{to: cmd.ErrOrStderr()}
	connect := c.cluster.connect
	if !c.once && !c.dry {
		connect = func(ctx context.Context) (*agent.Agent,
			error) {
			return c.cluster.wait(ctx, tell)
		}
	}
	a, err := connect(ctx)
	if err != nil || a == nil {
		return err
	}
	defer a.Close()
	c.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(),
		&slog.HandlerOptions{Level: slog.LevelWarn}))
	tree, _, err := logIn(a, c.login, c.Logger)
	if err != nil {
		return err
	}
	c.Tree = tree
	s, err := filesync.New(c.Config)
	if err != nil {
		return err
	}
	ctx = showProgress(ctx, cmd.ErrOrStderr(), "config sync")
	out := cmd.OutOrStdout()
	var text string
	switch {
	case c.dry:
		text, err = s.Diff(ctx)
	case c.once:
		var changed []string
		changed, err = s.Sync(ctx)
		text = linesOf(changed)
	default:
		s.Follow(ctx, func(changed []string, err error) {
			if err == nil {
				err = printText(out, linesOf(changed))
			}
			tell.note(err)
		})
	}
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		complain(cmd.ErrOrStderr(), err)
		return codeNoZnode
	case err != nil:
		return err
	}
	return printText(out, text)
}

// complaints says a problem that lasts once a minute.
type complaints struct {
	to   io.Writer
	last string
	at   time.Time
}

func (c *complaints) note(err error) {
	switch {
	case err == nil:
		c.last = ""
	case err.Error() != c.last || time.Since(c.at) >= time.Minute:
		c.last, c.at = err.Error(), time.Now()
		complain(c.to, err)
	}
}

func linesOf(changed []string) (text string) {
	for _, f := range changed {
		text += "changed " + f + "\n"
	}
	return text
}
