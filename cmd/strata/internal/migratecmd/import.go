// Package migratecmd implements the commands that move data and running ensembles between ZooKeeper
// and Strata.
package migratecmd

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/datadir/transfer"
	"github.com/strata-coord/strata/internal/migration"
)

type importSettings struct {
	from, fromLog, dataDir, name, bind string
	dry                                bool
}

// NewImport returns "strata import".
func NewImport() *cobra.Command {
	s := new(importSettings)
	cmd := &cobra.Command{
		Use:   "import",
		Short: "Create a data directory from a ZooKeeper server's files",
		Long: `Create the data directory of a new single-member cluster from the snapshots and
transaction logs of a stopped ZooKeeper server, version 3.4 to 3.9. Other members can join it if
you start it with all members in --join.

The import preserves znodes, Stat fields, ACLs, sequence counters and sessions, and routes all paths
to the strong tier. It never changes the source. It refuses files that are corrupt, incomplete or in
use, and then leaves nothing behind. Sessions resume with ZooKeeper's passwords, which are
guessable, until you run "strata migrate finalize".

One server's files may lack writes that its ensemble has acknowledged. To move a running ensemble,
use "strata migrate".`,
		Example: `  strata import --from /var/lib/zookeeper --dry-run
  strata import --from /var/lib/zookeeper --from-log /var/log/zk-txn --data-dir /var/lib/strata`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return s.run(cmd) },
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&s.from, "from", "", "ZooKeeper's dataDir, the `DIR` that contains version-2")
	f.StringVar(&s.fromLog, "from-log", "", "ZooKeeper's dataLogDir, if it is a separate `DIR`")
	f.StringVar(&s.dataDir, "data-dir", "", "empty or missing `DIR` for the new member")
	f.StringVar(&s.name, "name", "", "`NAME` of the new member (default: host name)")
	f.StringVar(&s.bind, "bind", "127.0.0.1:7400",
		"`HOST:PORT` that the new member will use for --bind")
	f.BoolVar(&s.dry, "dry-run", false, "read and verify the source without writing anything")
	return cmd
}

// filesIn returns the version-2 subdirectory of a ZooKeeper dataDir or dataLogDir. If dir already
// names that subdirectory, it returns dir.
func filesIn(dir string) string {
	if strings.HasPrefix(filepath.Base(dir), zkdata.Subdir) {
		if _, err := os.Lstat(filepath.Join(dir, zkdata.Subdir)); err != nil {
			return filepath.Clean(dir)
		}
	}
	return filepath.Join(dir, zkdata.Subdir)
}

// load reads the source, which must not be in use.
func (s *importSettings) load(cmd *cobra.Command) (*zkdata.Server, error) {
	d := zkdata.Dirs{
		Snapshots: filesIn(s.from), Logs: filesIn(cmp.Or(s.fromLog, s.from)),
		Progress: func(path string) { fmt.Fprintf(cmd.ErrOrStderr(), "import: reading %s\n", path) },
	}
	if err := checkUnfenced(d.Snapshots, d.Logs, s.dataDir); err != nil {
		return nil, err
	}
	listing := d.List()
	server, err := zkdata.Load(d)
	// Check for a running ZooKeeper server before reporting a load error, because its writes may
	// have caused that error.
	if err := listing.CheckIdle(); err != nil {
		return nil, fmt.Errorf("%s: %w: stop the server and repeat the import, or use \"strata migrate\" to replace a running server", s.from, err)
	}
	if err != nil {
		return nil, err
	}
	if gap, ok := server.UnverifiedGap(); ok {
		fmt.Fprintf(cmd.ErrOrStderr(), "import: warning: the epoch changes between transactions %v and %v, and no digest confirms the result: make sure that no log was removed\n",
			gap.After, gap.Next)
	}
	if d.HasLogs() {
		return server, nil
	}
	var remedy string
	switch {
	case server.Zxid == 0:
		remedy = "there is no snapshot with data either, so there is nothing to import: if the server has data, it is in another dataDir or dataLogDir: check zoo.cfg"
	case s.fromLog != "" && d.Logs != d.Snapshots:
		remedy = "check that --from-log is the dataLogDir in zoo.cfg or, to import only the snapshot, set it to the same directory as --from"
	case s.fromLog == "" && !isUnusedExport(d.Snapshots, server):
		remedy = "set --from-log to the server's dataLogDir or, to import only the snapshot, to the same directory as --from"
	default:
		fmt.Fprintln(cmd.ErrOrStderr(), "import: there are no logs; importing only the snapshot")
		return server, nil
	}
	return nil, fmt.Errorf("%s: %w: there are no transaction logs: %s",
		d.Logs, zkdata.ErrIncomplete, remedy)
}

// checkUnfenced returns an error if "strata migrate" has fenced one of dirs, that is, replaced it
// with a dangling symbolic link so that no server can start from it.
func checkUnfenced(dirs ...string) error {
	for _, dir := range dirs {
		if err := cutover.Dir(dir).CheckUnfenced(); err != nil {
			return err
		}
	}
	return nil
}

func (s *importSettings) run(cmd *cobra.Command) (err error) {
	switch {
	case s.from == "":
		return errors.New("--from is required: specify ZooKeeper's dataDir")
	case s.dataDir == "" && !s.dry:
		return errors.New("--data-dir is required: specify an empty directory, or use --dry-run")
	case s.name == "":
		if s.name, err = os.Hostname(); err != nil {
			return fmt.Errorf("get the host name: %w: set --name", err)
		}
	}

	server, err := s.load(cmd)
	if err != nil {
		return err
	}

	if server.Has(aclinherit.Path) {
		fmt.Fprintf(cmd.ErrOrStderr(), "import: warning: %s: to turn it off, run \"strata acl inherit off\"\n",
			importsInheritance)
	}

	fmt.Fprintf(cmd.ErrOrStderr(), "import: converting %d znodes\n", server.Znodes())
	containers, _ := server.Features()
	c := &migration.Cluster{
		Key: make([]byte, 32), Zxid: server.NextZxid(), Time: time.Now(),
		Members: []migration.Member{{Name: s.name, Address: s.bind, Voter: true}},
		State: migration.State{
			Phase: migration.Reversible, NoContainers: !containers, NoTTLs: !containers,
		},
		Tick: 2 * time.Second, MinSessionTimeout: 4 * time.Second, MaxSessionTimeout: 40 * time.Second,
	}
	rand.Read(c.Key)
	admitTimeouts(c, server.Sessions)

	importer := transfer.NewImporter()
	server.Convert(importer, c.Zxid)
	if err := importer.Verify(server.Sessions); err != nil {
		return fmt.Errorf("%s: %w", s.from, err)
	}

	digest := "ZooKeeper recorded no digest"
	if server.Verified() {
		digest = "ZooKeeper's digest matches"
	}
	summary := fmt.Sprintf("%d znodes and %d sessions as of zxid %v; %s\n",
		server.Znodes(), len(server.Sessions), server.Zxid, digest)
	if s.dry {
		return cli.PrintText(cmd.OutOrStdout(), "would import "+summary)
	}

	if err := importer.Write(s.dataDir, s.name, c, server.Sessions); err != nil {
		return err
	}
	return cli.PrintText(cmd.OutOrStdout(),
		"imported "+summary+cli.StartHint(s.name, s.dataDir, s.bind)+cli.JoinHint)
}

// admitTimeouts widens the cluster's range of session timeouts, so that every imported session
// keeps its timeout.
func admitTimeouts(c *migration.Cluster, sessions migration.Sessions) {
	for _, timeout := range sessions {
		c.MinSessionTimeout = min(c.MinSessionTimeout, timeout)
		c.MaxSessionTimeout = max(c.MaxSessionTimeout, timeout)
	}
}
