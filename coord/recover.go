package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/sys/fileowner"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror/disk"
	"github.com/strata-coord/strata/tiers/strong"
)

var (
	// ErrNotEmpty indicates that [RestoreDir] was given a data directory that is not empty.
	ErrNotEmpty = errors.New("data directory is not empty")
	// ErrNoState indicates that the data directory contains no state to recover.
	ErrNoState = strong.ErrNoState
)

// RestoreDir initializes the empty directory cfg.Dir from the backup in r, as the first member of a
// new cluster, with name cfg.Name and address cfg.Bind. Other members then join with empty
// directories. An instance with Role Auto can open the directory too, and the other instances of the
// backup's cluster then join it.
//
// The new cluster has its own secret, so it rejects the members and sessions of the original
// cluster. Zxids, fencing tokens, sequence numbers and member numbers skip past any value that the
// original cluster could have reached since the backup.
//
// If the backup is corrupt, nothing is written. RestoreDir fails if cfg is invalid, or with
// [ErrBackup], [ErrNotEmpty], [ErrDirInUse] or the error of r.
// If the process runs as root, the new files get the owner of the directory.
func RestoreDir(ctx context.Context, r io.Reader, cfg Config) (done Restored, err error) {
	if err := ctxerr.Of(ctx); err != nil {
		return Restored{}, fmt.Errorf("coord: restore a backup into %s: %w", cfg.Dir, err)
	}
	if cfg.Role == Auto {
		cfg.Name = cmp.Or(cfg.Name, string(Auto))
	}
	cfg.Role = Voter
	if err := cfg.complete(); err != nil {
		return Restored{}, err
	}
	err = fileowner.Adopt(cfg.Dir, func() (err error) {
		done, err = restoreDir(r, &cfg)
		return err
	})
	return done, err
}

func restoreDir(r io.Reader, cfg *Config) (_ Restored, err error) {
	d, err := datadir.Open(cfg.Dir, cfg.Name)
	if errors.Is(err, ErrForeignDir) || errors.Is(err, ErrOtherName) || err == nil && !d.IsNew() {
		err = fmt.Errorf("coord: %s: %w: restore into an empty directory, so that no data is overwritten", cfg.Dir,
			errors.Join(ErrNotEmpty, err))
	}
	if d != nil {
		defer func() { err = errors.Join(err, d.Close()) }()
	}
	if err != nil {
		return Restored{}, err
	}
	seed, err := strong.ReadSeed(r)
	if err == nil {
		err = describeAttachment(&seed.Info)
	}
	if err != nil {
		return Restored{}, fmt.Errorf("coord: %w", err)
	}
	if err := d.Reserve(); err != nil {
		return Restored{}, err
	}
	done, err := seed.Plant(filepath.Join(cfg.Dir, datadir.StrongDir), strong.Alone{
		Name: cfg.Name, Identity: d.ID(), Address: cfg.Bind, Time: time.Now(),
		Logger: cfg.Logger,
	})
	if err != nil {
		return Restored{}, fmt.Errorf("coord: %w", err)
	}
	if err := d.SavePendingZnodes(strong.BackupAttachment(&seed.Info)); err != nil {
		return Restored{}, err
	}
	// Mark the directory as a member's only after the restore is complete. Otherwise, an
	// interrupted restore could later start as an empty cluster.
	return done, d.SaveRestored(datadir.Lineage{Ancestors: []string{seed.Info.Cluster}, Time: time.Now()})
}

// Remains describes the cluster state that [Recover] found in a data directory.
type Remains struct {
	Member   string    // name of the member that owns the directory
	Members  []Member  // last known membership; Role identifies the voters
	Index    uint64    // index of the last log entry
	LogTerm  uint64    // term of the last log entry
	Term     uint64    // highest Raft term that the member has seen
	Snapshot uint64    // index of the snapshot that precedes the log, or 0 if none
	Changed  time.Time // leader's timestamp of the last change, or zero if none
	Zxid     tiers.Zxid
	Tree     TreeStatus
	Unread   int // number of log entries that this release cannot decode
	// Damage lists the corrupt or missing files, and the data that is lost as a result.
	Damage []string
	// Kept is the path at which recovery left the original files. They are no longer needed.
	Kept string
}

// Recover rewrites the data directory of a stopped member so that it starts as the only member of a
// new cluster with the same data. Use it when the quorum is permanently lost, or when the only
// member's files are corrupt. It returns the state that it found and the zxid at which the tree
// continues. If dry is true, it only inspects the directory.
//
// Writes that were committed without this member are lost, as is any unreadable data, which
// Remains.Damage lists. All sessions end. Zxids, fencing tokens, sequence numbers and member
// numbers skip past any value that the cluster could have reached since this member's last log
// entry. All other members, including survivors, must join with empty directories. The lost members
// must never run again.
//
// dir may also be the Config.Dir of a voter with Role Auto. Instances without a vote then join the
// new cluster by themselves. If the process runs as root, the new files get the owner of the
// directory.
//
// If Recover returns [ErrDirInUse], [ErrForeignDir], [ErrCorruptDir], [ErrNoState] or
// [ErrLostState], the directory is unchanged.
func Recover(dir string, dry bool, log *slog.Logger) (found Remains, zxid tiers.Zxid, err error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	parent, name := filepath.Split(filepath.Clean(dir))
	nested := name == fleet.MemberDir && !datadir.IsInstance(dir) && datadir.IsInstance(parent)
	if nested {
		dir = filepath.Clean(parent)
	}
	err = fileowner.Adopt(dir, func() (err error) {
		if datadir.IsInstance(dir) {
			found, zxid, err = recoverInstance(dir, nested, dry, log)
		} else {
			found, zxid, err = recoverMember(dir, dry, log)
		}
		return err
	})
	return found, zxid, err
}

// recoverMember implements Recover for a member's data directory.
func recoverMember(dir string, dry bool, log *slog.Logger) (_ Remains, zxid tiers.Zxid, err error) {
	d, err := datadir.Open(dir, "")
	if err != nil {
		return Remains{}, 0, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.IsNew() {
		return Remains{}, 0, fmt.Errorf("coord: %s: %w", dir, ErrNoState)
	}
	a := strong.Alone{Name: d.Meta().Name, Identity: d.ID(), Time: time.Now(), Logger: log}
	r, _, err := strong.Recover(filepath.Join(dir, datadir.StrongDir), a, true)
	if err == nil && !dry {
		for _, s := range r.Servers {
			if s.Name == a.Name {
				a.Address = s.Address
			}
		}
		if a.Address == "" {
			a.Address = a.Name // the member had been removed; its address is resolved by name
		}
		r, zxid, err = strong.Recover(filepath.Join(dir, datadir.StrongDir), a, false)
		if err == nil && d.Cluster() != nil {
			// Clear the old cluster identity. The member saves the new one at its next start.
			err = d.SaveIdentity(&datadir.ClusterIdentity{Settings: d.Cluster().Settings})
		}
	}
	if errors.Is(err, ErrNoState) && d.Cluster() != nil {
		if lost := d.CheckState(); lost != nil {
			return Remains{}, 0, lost
		}
	}
	switch {
	case errors.Is(err, strong.ErrCorrupt):
		return Remains{}, 0, fmt.Errorf("coord: %s: %w: %w: recover another survivor, or restore a backup", dir, ErrCorruptDir, err)
	case err != nil:
		return Remains{}, 0, fmt.Errorf("coord: %s: %w", dir, err)
	}
	x := Remains{
		Member: a.Name, Index: r.LastIndex, LogTerm: r.LastTerm, Term: r.Term, Snapshot: r.Snapshot,
		Changed: r.LastEntry, Zxid: r.Zxid, Unread: r.Unread,
		Damage: r.Damage, Kept: r.Kept,
		Tree: TreeStatus{Znodes: r.Tree.Znodes, Ephemerals: r.Tree.Ephemerals,
			Sessions: r.Tree.Sessions, DataBytes: r.Tree.DataBytes},
	}
	for _, s := range r.Servers {
		m := Member{Name: s.Name, Address: s.Address, Role: string(Replica)}
		if s.Voter {
			m.Role = string(Voter)
		}
		x.Members = append(x.Members, m)
	}
	return x, zxid, nil
}

// recoverInstance implements Recover for the directory of an instance with Role Auto. An instance
// that is no longer a voter has outdated data, which is recovered only if allowOutdated is true.
func recoverInstance(
	dir string, allowOutdated, dry bool, log *slog.Logger,
) (_ Remains, _ tiers.Zxid, err error) {
	d, err := fleet.OpenDir(dir, "")
	if err != nil {
		return Remains{}, 0, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	state := d.State()
	if !state.Votes && !allowOutdated {
		return Remains{}, 0, fmt.Errorf("coord: %s: %w: instance %s was not a voter when it stopped: recover the directory of a voter", dir, ErrNoState, state.Name)
	}
	found, zxid, err := recoverMember(filepath.Join(dir, fleet.MemberDir), dry, log)
	if err != nil || dry || !state.Votes {
		return found, zxid, err
	}
	// The recovered cluster has a new ID, so the instance must discard the saved cluster ID and the
	// cache of its agent connection.
	if err := os.RemoveAll(filepath.Join(dir, disk.Folder)); err != nil {
		return found, zxid, fmt.Errorf("coord: delete the cache of the previous cluster: %w", err)
	}
	return found, zxid, d.Update(func(s *fleet.State) bool {
		s.Lineage = datadir.Lineage{Time: time.Now()}.Replacing(s.Cluster, s.Lineage)
		s.Cluster, s.Members, s.Founders = "", nil, nil
		return true
	})
}
