// Package datadir manages a member's data directory: its lock, its metadata (strata.json), the
// cluster identity (cluster.json) and the liveness record. The tiers own the subdirectories.
//
// Opening is separate from claiming, so that a start that fails leaves the directory unchanged.
package datadir

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/gofrs/flock"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/tiers/strong"
)

const (
	// baseFormat is the format of a directory that has recorded no feature level, because it is new
	// or release 0.1.0 wrote it.
	baseFormat = 1
	// LevelFormat is the directory format once Meta.Level is recorded.
	LevelFormat = 2
)

// Names of the entries in a data directory.
const (
	StrongDir = "strong" // the strong tier's log and snapshots
	MetaFile  = "strata.json"
	// InstanceFile replaces MetaFile in the directory of an instance with Role Auto.
	InstanceFile = "instance.json"
	// SpoolPattern matches the temporary files that hold a backup while it is verified.
	SpoolPattern = "restore-*.spool"
	lockFile     = "strata.lock"
)

// Reasons for rejecting a directory. Package coord exports and documents them.
var (
	ErrForeignDir = errors.New("not a Strata data directory")
	ErrCorruptDir = errors.New("data directory is corrupt")
	ErrDirInUse   = errors.New("data directory is in use by another process")
	ErrOtherName  = errors.New("data directory belongs to another member")
	ErrLostState  = errors.New("this member's Raft log is missing")
	ErrLeft       = errors.New("the member that owns this data directory has permanently left its cluster")
	ErrOldProgram = errors.New("this binary is too old for the cluster")

	ErrZooKeeperData = fmt.Errorf(
		"%w: it contains ZooKeeper server data, which Strata cannot read", ErrForeignDir)
)

// corruptRemedy is the advice for a directory whose MetaFile is corrupt.
const corruptRemedy = "restore the file from a backup or, if the other members have a quorum, move the directory aside and start with an empty one and --join"

// Dir is an open data directory. Once the member runs, Meta and Update are safe for concurrent use.
// The caller must serialize access to the cluster identity, and calls of RecordAlive.
type Dir struct {
	// Disk writes the files. Set it before the first write; the zero value is durable.
	Disk atomicfile.FS

	path  string
	lock  *flock.Flock
	files deletion.Watch
	// metaFile is MetaFile after Claim, and nil before.
	metaFile *deletion.Held

	mu    sync.Mutex // guards meta once the member runs
	meta  Meta
	isNew bool // MetaFile has not been written yet

	cluster *ClusterIdentity // nil if there is no ClusterFile

	lastAlive time.Time // from the previous run
}

// Meta is the content of MetaFile.
type Meta struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	// Identity is 16 random bytes in hexadecimal. It distinguishes this directory from any other
	// that a member of the same name has used.
	Identity string `json:"identity"`
	// Promised names the member with which this one has agreed to bootstrap a cluster. It may
	// bootstrap with no other.
	Promised string `json:"promised,omitempty"`
	// Joining is the ID of a cluster that the member found while it was empty. If it is set, the
	// member never takes part in a bootstrap.
	Joining string `json:"joining,omitempty"`
	// Level is the last recorded feature level of the cluster. It is 0 in the base format.
	Level strong.Level `json:"level,omitempty"`
	// Left is when the member permanently left its cluster, or zero.
	Left time.Time `json:"left,omitzero"`
	// Lineage is set by an offline restore, for an instance with Role Auto that opens the directory.
	Lineage Lineage `json:"lineage,omitzero"`
}

// Open validates and locks the directory of the named member. An empty name matches any member.
// Open does not modify a directory that it rejects, and neither creates nor locks a new one: Claim
// does that.
func Open(path, name string) (*Dir, error) {
	d := &Dir{path: path}
	if err := d.load(name); err != nil {
		return nil, err
	}
	if d.isNew {
		d.meta = newMeta(name)
		return d, nil
	}
	if err := d.takeLock(); err != nil {
		return nil, err
	}
	// Another process may have changed the directory before the lock was taken.
	if err := d.load(name); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// CheckName returns ErrOtherName if Open would. It ignores all other faults of the directory, and
// neither locks nor modifies it.
func CheckName(path, name string) error {
	if err := (&Dir{path: path}).load(name); errors.Is(err, ErrOtherName) {
		return err
	}
	return nil
}

// StoredName returns the name of the member or instance that owns the directory at path, or "" if
// it cannot be read. It neither locks nor modifies the directory.
func StoredName(path string) string {
	file := MetaFile
	if IsInstance(path) {
		file = InstanceFile
	}
	var meta struct {
		Name string `json:"name"`
	}
	b, err := os.ReadFile(filepath.Join(path, file))
	if err != nil || json.Unmarshal(b, &meta) != nil {
		return ""
	}
	return meta.Name
}

// Path returns the path that was passed to Open.
func (d *Dir) Path() string { return d.path }

// Files returns the Watch that detects missing files after Claim. The tiers add their files to it.
// The member writes nothing to the directory while one is missing, so that an emptied directory
// stays empty, and a copy stays unchanged.
func (d *Dir) Files() *deletion.Watch { return &d.files }

// IsNew reports whether the directory does not belong to a member yet.
func (d *Dir) IsNew() bool { return d.isNew }

// Claim makes the directory ready for its member: it durably initializes a new directory, and
// removes temporary files from an existing one.
func (d *Dir) Claim() (err error) {
	if !d.isNew {
		err = d.removeSpools()
	} else if err = d.Reserve(); err == nil {
		err = d.Save()
	}
	if err != nil {
		return err
	}
	d.files.Require(d.path) // so that an error names the directory if all of it is missing
	d.metaFile = d.files.Hold(filepath.Join(d.path, MetaFile), deletion.EqualContentInSameDir)
	return nil
}

// Reserve creates and locks a new directory. It returns ErrDirInUse if another process has
// initialized it since Open.
func (d *Dir) Reserve() error {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return fmt.Errorf("coord: create data directory %s: %w", d.path, err)
	}
	if err := d.takeLock(); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(d.path, MetaFile)); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("coord: %s: %w: another process has just begun to use it",
			d.path, ErrDirInUse)
	}
	return nil
}

func (d *Dir) takeLock() (err error) {
	d.lock, err = Lock(d.path)
	return err
}

// Lock takes the exclusive lock of a directory. It returns ErrDirInUse if the lock is held.
func Lock(path string) (*flock.Flock, error) {
	lock := flock.New(filepath.Join(path, lockFile), flock.SetPermissions(0o600))
	switch locked, err := lock.TryLock(); {
	case err != nil:
		return nil, fmt.Errorf("coord: lock data directory %s: %w", path, err)
	case !locked:
		return nil, fmt.Errorf("coord: %s: %w: stop it, or give this member a directory of its own",
			path, ErrDirInUse)
	}
	return lock, nil
}

// load reads and validates the directory, if it exists.
func (d *Dir) load(name string) error {
	entries, err := os.ReadDir(d.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		d.isNew = true
		return checkZooKeeper(d.path)
	case err != nil:
		return fmt.Errorf("coord: list data directory %s: %w", d.path, err)
	}
	return d.inspect(entries, name)
}

// inspect checks that the directory is empty or belongs to the named member, and reads its files.
func (d *Dir) inspect(entries []fs.DirEntry, name string) error {
	if IsEmpty(entries) {
		d.isNew = true
		return checkZooKeeper(d.path)
	}

	path := filepath.Join(d.path, MetaFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := CheckRestoreFinished(d.path); err != nil {
			return err
		}
		if IsInstance(d.path) {
			return RoleError(d.path, "an instance with Role Auto",
				"open it with Role Auto, or give this member another directory")
		}
		if err := checkZooKeeper(d.path); err != nil {
			return err
		}
		return fmt.Errorf("coord: %s: %w: it contains other files but no %s; if a member has used it, put that file back, and otherwise choose an empty directory", d.path, ErrForeignDir, MetaFile)
	}
	if err != nil {
		return fmt.Errorf("coord: read %s: %w", path, err)
	}

	if err := json.Unmarshal(b, &d.meta); err != nil {
		return fmt.Errorf("coord: %s: %w: %w: %s", path, ErrCorruptDir, err, corruptRemedy)
	}
	identity, err := hex.DecodeString(d.meta.Identity)
	switch {
	case d.meta.Format > LevelFormat, d.meta.Level > strong.NewestLevel:
		return fmt.Errorf("coord: %s: %w: the directory was written by a newer version (format %d, level %d), and this binary supports format %d and level %d: run the same version as the other members; the directory was not modified",
			d.path, ErrOldProgram, d.meta.Format, d.meta.Level, LevelFormat, strong.NewestLevel)
	case d.meta.Format < baseFormat:
		return fmt.Errorf("coord: %s: %w: invalid format %d: restore the file from a backup", path,
			ErrCorruptDir, d.meta.Format)
	case err != nil || len(identity) != 16 || d.meta.Name == "":
		return fmt.Errorf("coord: %s: %w: the name or identity is missing: %s",
			path, ErrCorruptDir, corruptRemedy)
	case name != "" && d.meta.Name != name:
		return fmt.Errorf("coord: %s: %w: it was created by member %q, but this member is named %q: use that name, or another directory", d.path, ErrOtherName, d.meta.Name, name)
	case !d.meta.Left.IsZero():
		return fmt.Errorf("coord: %s: %w, at %s: remove the directory, or start the member with an empty one to rejoin", d.path, ErrLeft, d.meta.Left.Format(time.RFC3339))
	}
	return errors.Join(d.readIdentity(), d.readAlive())
}

// ID returns the decoded Meta.Identity.
func (d *Dir) ID() (id [16]byte) {
	b, err := hex.DecodeString(d.meta.Identity)
	if err == nil {
		copy(id[:], b)
	}
	return id
}

// Save writes MetaFile atomically and durably.
func (d *Dir) Save() error {
	b, err := json.MarshalIndent(&d.meta, "", "  ")
	if err != nil {
		return fmt.Errorf("coord: encode %s: %w", MetaFile, err)
	}
	err = d.metaFile.Replace(func() error {
		return WriteFile(d.Disk, d.path, MetaFile, append(b, '\n'))
	})
	if err != nil {
		return err
	}
	d.isNew = false
	return nil
}

// Update calls f under the directory's mutex and persists its changes. If f returns false or the
// write fails, the changes are discarded.
func (d *Dir) Update(f func(m *Meta) bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	was := d.meta
	if !f(&d.meta) {
		d.meta = was
		return nil
	}
	err := d.Save()
	if err != nil {
		d.meta = was
	}
	return err
}

// Meta returns a copy of the current metadata.
func (d *Dir) Meta() Meta {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta
}

// removeSpools removes the temporary backup copies that interrupted restores have left.
func (d *Dir) removeSpools() error {
	names, err := fs.Glob(os.DirFS(d.path), SpoolPattern)
	for _, name := range names {
		err = errors.Join(err, os.Remove(filepath.Join(d.path, name)))
	}
	if err != nil {
		return fmt.Errorf("coord: remove temporary files of an earlier restore: %w", err)
	}
	return nil
}

// Close releases the lock.
func (d *Dir) Close() error {
	d.metaFile.Close()
	if d.lock == nil {
		return nil
	}
	return d.lock.Unlock()
}

// write is like WriteFile, but fails while a file of the directory is missing.
func (d *Dir) write(name string, data []byte) error {
	if err := d.files.CheckAll(); err != nil {
		return fmt.Errorf("coord: write %s: %w", name, err)
	}
	return WriteFile(d.Disk, d.path, name, data)
}

// WriteFile atomically and durably replaces a file in dir. Only the owner can read it.
func WriteFile(disk atomicfile.FS, dir, name string, data []byte) error {
	path := filepath.Join(dir, name)
	if err := disk.WriteFile(path, data, 0o600); err != nil {
		return fmt.Errorf("coord: write %s: %w", path, err)
	}
	return nil
}
