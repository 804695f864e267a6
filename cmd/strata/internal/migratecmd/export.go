package migratecmd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/internal/datadir/transfer"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/fileowner"
	"github.com/strata-coord/strata/internal/text/confparse"
)

const (
	// exportMarker names a file in an exported dataDir that identifies the exported snapshot.
	// "strata import" uses it to recognize that the snapshot is complete without transaction logs.
	exportMarker = "strata-export"
	// defaultMaxBuffer is the default of ZooKeeper's jute.maxbuffer.
	defaultMaxBuffer = 1<<20 - 1
)

// markerFor returns the content of exportMarker for a snapshot in dir: its name and checksum.
func markerFor(dir, name string) (string, error) {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return fmt.Sprintf("%s %x\n", name, sum.Sum(nil)), err
}

// isUnusedExport reports whether dir was written by "strata export" and no ZooKeeper server has
// started from it, so that no transaction logs can exist elsewhere. A starting server rewrites the
// snapshot or records its epoch.
func isUnusedExport(dir string, s *zkdata.Server) bool {
	got, err := os.ReadFile(filepath.Join(filepath.Dir(dir), exportMarker))
	if err != nil || s.Epoch != 0 {
		return false
	}
	want, err := markerFor(dir, zkdata.SnapshotName(s.Zxid))
	return err == nil && string(got) == want
}

type exportSettings struct {
	admin       cli.AdminClient
	to, dataDir string
	maxBuffer   int64
	force       bool
}

// NewExport returns "strata export".
func NewExport() *cobra.Command {
	s := &exportSettings{maxBuffer: defaultMaxBuffer}
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Write the replicated tree as a ZooKeeper data directory",
		Long: `Write the replicated tree and its sessions as a snapshot from which ZooKeeper starts.
Give a copy to each server of the ensemble, with an empty dataLogDir.

The command reads a running member through its admin API or, with --data-dir, a stopped one. If
ZooKeeper cannot represent some of the data, the command lists it and writes nothing.

Clients can resume their sessions on ZooKeeper only if "strata import" or "strata migrate cutover"
created the cluster from ZooKeeper's data, and "strata migrate finalize" has not been run. Otherwise
the sessions have passwords that Strata generated, which ZooKeeper rejects.

To switch a running cluster back to ZooKeeper after a cutover, use "strata migrate rollback"
instead.`,
		Example: `  strata export --to /var/lib/zookeeper-new
  strata export --data-dir /var/lib/strata --to /var/lib/zookeeper-new`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return s.run(cmd) },
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&s.to, "to", "", "ZooKeeper dataDir to write; the `DIR` must not contain data")
	f.StringVar(&s.dataDir, "data-dir", "", "read the stopped member that owns this `DIR`")
	f.Var(confparse.BytesFlag{Value: &s.maxBuffer, Max: math.MaxInt}, "max-buffer",
		"jute.maxbuffer of the ZooKeeper servers, in `BYTES`")
	f.BoolVar(&s.force, "force", false, "export even if ZooKeeper cannot represent some data")
	s.admin.Register(f)
	return cmd
}

func (s *exportSettings) read(ctx context.Context) (*migration.Export, error) {
	if s.dataDir != "" {
		return transfer.ExportDir(s.dataDir)
	}
	body, err := s.admin.Do(ctx, http.MethodGet, "/v1/backup", nil, nil, nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return transfer.ExportBackup(body)
}

// write saves x as a ZooKeeper snapshot in dir, and marks the dataDir as an export.
func (s *exportSettings) write(dir string, x *migration.Export) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := zkdata.SaveSnapshot(dir, x); err != nil {
		return err
	}
	marker, err := markerFor(dir, zkdata.SnapshotName(x.Zxid))
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(filepath.Join(s.to, exportMarker), []byte(marker), 0o600)
}

func (s *exportSettings) run(cmd *cobra.Command) error {
	if s.to == "" {
		return errors.New("--to is required: specify a new ZooKeeper dataDir")
	}
	dir := filepath.Join(s.to, zkdata.Subdir)
	if err := checkUnfenced(dir, s.to, s.dataDir); err != nil {
		return err
	}
	if entries, err := os.ReadDir(dir); len(entries) > 0 {
		return fmt.Errorf("%s is not empty: export into a new directory", dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	x, err := s.read(cmd.Context())
	if err != nil {
		return err
	}
	losses := zkdata.Losses(x, int(s.maxBuffer))
	for _, loss := range losses {
		fmt.Fprintf(cmd.ErrOrStderr(), "export: cannot represent %s\n", loss)
	}
	if len(losses) > 0 && !s.force {
		return fmt.Errorf("ZooKeeper cannot represent the %d listed items: remove them, or pass --force to accept a snapshot that may be incomplete or unreadable", len(losses))
	}

	if err := fileowner.Adopt(s.to, func() error { return s.write(dir, x) }); err != nil {
		return err
	}

	znodes, ttls := 0, 0
	for _, z := range x.All() {
		znodes++
		if z.TTL > 0 {
			ttls++
		}
	}
	text := fmt.Sprintf("exported %d znodes and %d sessions to %s\n", znodes, len(x.Sessions),
		filepath.Join(dir, zkdata.SnapshotName(x.Zxid)))
	if ttls > 0 {
		text += fmt.Sprintf("start ZooKeeper with extendedTypesEnabled=true, or it deletes the %d TTL znodes\n", ttls)
	}
	if x.State.Phase != migration.Reversible && len(x.Sessions) > 0 {
		text += "the exported sessions will expire on ZooKeeper, which does not accept the session passwords that Strata issued\n"
	}
	return cli.PrintText(cmd.OutOrStdout(), text)
}
