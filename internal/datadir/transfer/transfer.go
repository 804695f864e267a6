// Package transfer creates a member's data directory from ZooKeeper's znodes, and reads a member's
// znodes for the way back. It serves "strata import", "strata export" and "strata migrate".
package transfer

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/fileowner"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// Importer turns znodes into the data directory of a member whose cluster routes all paths to the
// strong tier. It is not safe for concurrent use.
type Importer struct{ strong.Importer }

// Level is the feature level at which an imported cluster starts.
const Level = int(strong.NewestLevel)

// NewImporter returns an Importer that has only the built-in znodes.
func NewImporter() Importer { return Importer{strong.NewImporter()} }

// Write initializes dir, which must be empty or missing, for the named member of c.
func (im Importer) Write(
	dir, name string, c *migration.Cluster, sessions migration.Sessions,
) error {
	i := slices.IndexFunc(c.Members, func(m migration.Member) bool { return m.Name == name })
	if i < 0 {
		return fmt.Errorf("coord: import: %w: %q is not a founding member",
			tiers.ErrBadArguments, name)
	}
	settings, err := json.Marshal(clusterconf.Stored{
		Routes: clusterconf.Routes{{Prefix: "/", Tier: clusterconf.TierStrong}},
		Tick:   clusterconf.Duration(c.Tick), Min: clusterconf.Duration(c.MinSessionTimeout),
		Max:      clusterconf.Duration(c.MaxSessionTimeout),
		Revision: 1, Since: c.Time.UTC(), Migration: c.State, SafeDefaults: true,
	})
	if err != nil {
		return fmt.Errorf("coord: encode the cluster's settings: %w", err)
	}
	identity := &datadir.ClusterIdentity{
		Cluster: datadir.ClusterID(c.Key), Key: c.Key, Number: uint32(i + 1), Settings: settings,
	}
	return fileowner.Adopt(dir, func() error {
		err := datadir.Create(dir, name, c.Identity(name), strong.NewestLevel, identity,
			func(dir string) error { return im.Plant(dir, c, sessions, settings) })
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, migration.MarkerFile), nil, 0o600); err != nil {
			return fmt.Errorf("coord: import: %w", err)
		}
		return atomicfile.SyncDir(dir)
	})
}

// ExportDir reads the replicated state of the stopped member whose data directory is dir. It
// returns [strong.ErrNoState] if there is none.
func ExportDir(dir string) (x *migration.Export, err error) {
	err = fileowner.Adopt(dir, func() (err error) { // opening the directory can create its lock file
		x, err = exportDir(dir)
		return err
	})
	return x, err
}

func exportDir(dir string) (_ *migration.Export, err error) {
	d, err := datadir.Open(dir, "")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.IsNew() {
		return nil, fmt.Errorf("coord: %s: %w", dir, strong.ErrNoState)
	}
	x, err := strong.ExportDir(filepath.Join(dir, datadir.StrongDir))
	if err != nil {
		return nil, fmt.Errorf("coord: %s: %w", dir, err)
	}
	if len(x.Settings) == 0 {
		x.Settings = d.Settings()
	}
	return withSettings(x)
}

// ExportBackup is like [ExportDir] for a backup.
func ExportBackup(r io.Reader) (*migration.Export, error) {
	x, err := strong.ExportBackup(r)
	if err != nil {
		return nil, fmt.Errorf("coord: %w", err)
	}
	return withSettings(x)
}

// withSettings sets the fields of x that derive from x.Settings. A cluster that has not committed
// its settings is assumed to use the default routes.
func withSettings(x *migration.Export) (*migration.Export, error) {
	var s clusterconf.Stored
	if len(x.Settings) == 0 {
		s.Routes = clusterconf.Defaults()
	} else if err := json.Unmarshal(x.Settings, &s); err != nil {
		return nil, fmt.Errorf("coord: invalid cluster settings: %w", err)
	}
	x.State, x.Unreplicated = s.Migration, clusterconf.Unreplicated(s.Routes)
	return x, nil
}
