package configcmd

import (
	"context"
	"errors"
	"log/slog"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/tiers"
)

func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Manage configuration values, releases, rules and synced files",
		Args:  cli.Args(0, 0),
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newConfigSet(), newConfigGet(), newConfigLog(), newConfigDiff(), newConfigShow(),
		newConfigRollback(), newConfigSync(), newConfigRule(), newConfigRelease())
	return cmd
}

// configSync holds the flags of "strata config sync".
type configSync struct {
	settings.SyncFlags
	cluster cli.ClusterClient
	once    bool
	dry     bool
}

func newConfigSync() *cobra.Command {
	c := &configSync{}
	cmd := &cobra.Command{
		Use:   "sync PATH=FILE...",
		Short: "Keep local files in sync with znodes",
		Long: `Keep local files in sync with the cluster until SIGTERM or SIGINT. The source of each
FILE is either a znode PATH or @TEMPLATE, a local Go template. With --template, znode values are
rendered as templates too.

Files are replaced atomically. Deleted or edited files are repaired within 30 seconds. The files of
one command are updated together: if one cannot be rendered or fails --check, none is changed. If
--exec or --signal fails, the previous files are restored and the service is reloaded again.
Failures are retried at least once a minute. Without quorum, the files are kept.

Templates have the deterministic functions of sprig, which fail on an argument that they cannot use,
and these:

  value "/config/limits"     a znode's value; parse it with fromJson, fromYaml, fromToml, fromDotenv
  exists "/config/limits"    whether the znode exists
  children "/config"         sorted child names
  services "/services/api"   available instances: .ID .Addr .Port .Meta .Weight .Zone .Version; if
                             the last ones have expired, they are returned with .Retained set
  hostname, label "zone"     this host's name and labels ($STRATA_HOST, $STRATA_LABELS)
  env "PORT"                 an environment variable; only in @TEMPLATE
  fail "no instances"        abort and keep the current files

The --check command validates a file's new content before it is installed. $STRATA_FILE holds the
path of a temporary file with that content and the same name. That file is below $TMPDIR or /tmp,
even if it holds a secret. The --exec command runs after a change, and $STRATA_FILES lists the paths
of the changed files. Both commands run in sh, and fail after --hook-timeout. A shutdown stops
--check immediately, and waits at most a minute for --exec. Their output is discarded if a file
holds a protected value.

If one synced file includes the others, as nginx.conf may, make it the first argument and use
relative include paths. An included file usually fails --check on its own, so it is validated
through the first file.

"strata agent" and "strata serve" can also sync files, with --sync or the sync configuration key.` +
			cli.ZnodeHelp,
		Example: `  strata config sync /config/nginx=/etc/nginx/nginx.conf --check 'nginx -t -c "$STRATA_FILE"' \
    --signal HUP --pid-file /run/nginx.pid
  strata config sync @upstreams.tmpl=/etc/nginx/upstreams.conf --exec 'systemctl reload nginx'
  strata config sync /config/app=app.yaml --dry-run`,
		Args: cli.Args(1, 1000),
		RunE: c.run,
	}
	f := cmd.Flags()
	f.SortFlags = false
	c.cluster.Register(f)
	f.BoolVar(&c.once, "once", false, "sync the files once and exit")
	f.BoolVar(&c.dry, "dry-run", false, "print the pending changes as a diff and exit")
	c.SyncFlags.Register(f)
	return cmd
}

func (c *configSync) run(cmd *cobra.Command, args []string) error {
	if runtime.GOOS == "windows" { // filesync.New would refuse only after the wait for a member
		return errors.New(`file sync is not supported on Windows: use "strata config get", or run this command in WSL`)
	}
	if err := c.Read(args); err != nil {
		return err
	}
	// Give commands the real stderr. A wrapper would need a pipe, and the later output of a daemon
	// started by --exec would then be discarded.
	stderr := cmd.ErrOrStderr()
	c.Output = cli.Unescaped(stderr)
	if !c.once && !c.dry {
		cli.ProtectServerOutput(cmd)
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	reporter := &cli.ErrorReporter{Out: cmd.ErrOrStderr()}
	connect := c.cluster.Connect
	if !c.once && !c.dry {
		connect = func(ctx context.Context) (*agent.Agent,
			error) {
			return c.cluster.Wait(ctx, reporter)
		}
	}
	a, err := connect(ctx)
	if err != nil || a == nil {
		return err
	}
	defer a.Close()
	c.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(),
		&slog.HandlerOptions{Level: slog.LevelWarn}))
	tree, _, err := cli.LogIn(a, c.Login, c.Logger)
	if err != nil {
		return err
	}
	c.Tree = tree
	s, err := filesync.New(c.Config)
	if err != nil {
		return err
	}
	ctx = cli.ShowProgress(ctx, stderr, "config sync")
	out := cmd.OutOrStdout()
	var text string
	switch {
	case c.dry:
		text, err = s.Diff(ctx)
	case c.once:
		var changed []string
		changed, err = s.Sync(ctx)
		text = changedFilesText(changed)
	default:
		s.Follow(ctx, func(changed []string, err error) {
			if err == nil {
				err = cli.PrintText(out, changedFilesText(changed))
			}
			reporter.Report(err)
		})
	}
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return cli.Fail(cmd, cli.ExitNotFound, err)
	case err != nil:
		return err
	}
	return cli.PrintText(out, text)
}

func changedFilesText(changed []string) (text string) {
	for _, f := range changed {
		text += "changed " + f + "\n"
	}
	return text
}
