package strong

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// Importer collects znodes from ZooKeeper and writes them as a member's initial Raft state. It
// supports "strata import" and is not intended for applications.
type Importer struct{ *tree.Builder }

// NewImporter returns an Importer that contains only the built-in znodes.
func NewImporter() Importer { return Importer{tree.NewBuilder()} }

// Plant writes the znodes imported from ZooKeeper to the empty data directory dir, as the Raft
// state of an initial member of the new cluster c. The last argument holds the encoded cluster
// settings.
func (im Importer) Plant(
	dir string, c *migration.Cluster, sessions migration.Sessions, settings []byte,
) (err error) {
	stores, err := storage.Open(storage.Options{
		Dir: dir, Logger: newHCLog(slog.New(slog.DiscardHandler)),
	})
	if err != nil {
		return fmt.Errorf("strong: %w", err)
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	var founders raft.Configuration
	for _, m := range c.Members {
		s := raft.Server{
			Suffrage: raft.Nonvoter, ID: raft.ServerID(m.Name), Address: raft.ServerAddress(m.Address),
		}
		if m.Voter {
			s.Suffrage = raft.Voter
		}
		founders.Servers = append(founders.Servers, s)
	}
	if err := writeState(stores, im.Tree(c, sessions, settings), founders, 1, 1, 1); err != nil {
		return fmt.Errorf("strong: write the imported state: %w", err)
	}
	return nil
}

// ExportDir reads the snapshot and the whole log in dir, including entries that may not have been
// committed. No member may be running in dir. It returns ErrCorrupt if any state is unreadable. It
// supports "strata export" and is not intended for applications.
func ExportDir(dir string) (*migration.Export, error) {
	if err := storage.Settle(dir); err != nil {
		return nil, fmt.Errorf("strong: %w", err)
	}
	left, err := storage.Salvage(dir)
	if err != nil {
		return nil, fmt.Errorf("strong: read the state in %s: %w", dir, err)
	}
	r := newRecovery(left, 0, nil)
	switch err := r.read(left); {
	case err != nil:
		return nil, err
	case len(r.Damage) > 0:
		return nil, fmt.Errorf("%w: %s", ErrCorrupt, strings.Join(r.Damage, "; "))
	case r.Unread > 0:
		return nil, fmt.Errorf("strong: cannot read %d log entries in %s: %w",
			r.Unread, dir, tree.ErrVersion)
	}
	x := tree.Export(r.tree)
	x.Term, x.Index = r.LastTerm, r.LastIndex
	for _, s := range r.Servers {
		if s.Voter {
			x.Voters = append(x.Voters, s.Name)
		}
	}
	return x, nil
}

// ExportBackup is like ExportDir for a backup. It returns ErrBackup if the backup is invalid.
func ExportBackup(r io.Reader) (*migration.Export, error) {
	_, im, err := readBackup(r, 0)
	if err != nil {
		return nil, err
	}
	return tree.Export(im.Tree()), nil
}
