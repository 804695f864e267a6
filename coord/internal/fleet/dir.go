package fleet

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gofrs/flock"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/sys/freespace"
)

const (
	instanceFile   = datadir.InstanceFile
	instanceFormat = 1
	// MemberDir is the subdirectory that holds the data directory of an instance's member.
	MemberDir = "member"
)

// Dir is the directory in which an instance stores its state and its member's data. It is locked
// against other processes, and is safe for concurrent use.
//
// A new instance can start on a full disk, even if the directory or its lock cannot be created. It
// makes no promise, and so never votes, until its state is saved. Nothing is saved while the
// directory or its state file is missing.
type Dir struct {
	disk  atomicfile.FS
	path  string
	files deletion.Watch

	mu      sync.Mutex
	lock    *flock.Flock   // nil while a full disk prevents its creation; guarded by mu
	file    *deletion.Held // instanceFile, or nil until it exists; guarded by mu
	state   State          // guarded by mu
	unsaved bool           // state differs from the file; guarded by mu
}

// State is the persistent state of an instance, which is stored in instance.json.
type State struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	// Cluster is the cluster that the instance knows of. If it is set, the instance never takes
	// part in a bootstrap.
	Cluster string `json:"cluster,omitempty"`
	// Lineage names the clusters that Cluster replaces.
	Lineage datadir.Lineage `json:"lineage,omitzero"`
	// Members are the last known addresses of the members.
	Members []string `json:"members,omitempty"`
	// Votes is set while the instance is, or may become, a voter, so that the cluster may rely on
	// the data in MemberDir.
	Votes bool `json:"votes,omitempty"`
	// Acceptor is the instance's Paxos state for choosing the first voters.
	Acceptor Acceptor `json:"vow,omitzero"`
	// Founders lists the first voters of a new cluster if this instance is one of them. It is
	// cleared once the instance knows the cluster's ID.
	Founders []Founder `json:"founders,omitempty"`
}

// OpenDir creates or reads the directory, and locks it. A new instance gets a random name that
// starts with prefix. If an offline restore has filled the directory, the instance becomes the
// restored cluster's only voter. The errors are those of package datadir.
func OpenDir(disk atomicfile.FS, path, prefix string) (_ *Dir, err error) {
	d := &Dir{disk: disk, path: path}
	if err = os.MkdirAll(path, 0o700); err != nil {
		err = fmt.Errorf("coord: create data directory %s: %w", path, err)
	} else if err = d.checkOwnership(); err == nil {
		d.lock, err = datadir.Lock(path)
	}
	if freespace.IsFull(err) && !datadir.IsInstance(path) && datadir.StoredName(path) == "" {
		d.state, d.unsaved = newState(prefix), true
		return d, nil
	} else if err != nil {
		return nil, err
	}
	d.files.Pin(path)
	if err = d.adoptRestored(); err == nil {
		err = d.read(prefix)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// adoptRestored turns a directory that an offline restore has filled into that of a voter. It does
// nothing to any other directory.
func (d *Dir) adoptRestored() error {
	meta, ok := datadir.ReadRestored(d.path)
	if !ok {
		return nil
	}
	err := d.Update(func(s *State) bool {
		*s = State{Format: instanceFormat, Name: meta.Name, Votes: true, Lineage: meta.Lineage}
		return true
	})
	if err != nil {
		return err
	}
	return datadir.MoveRestored(d.path, d.memberPath())
}

func (d *Dir) read(prefix string) error {
	file := filepath.Join(d.path, instanceFile)
	b, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return d.create(prefix)
	case err != nil:
		return fmt.Errorf("coord: read %s: %w", file, err)
	}
	if err := json.Unmarshal(b, &d.state); err != nil || d.state.Name == "" {
		return fmt.Errorf("coord: %s: %w: %w: restore the file from a backup or, if the other instances have a quorum, move the directory aside to start as a new instance",
			file, datadir.ErrCorruptDir, errors.Join(err, errors.New("the instance name is missing")))
	}
	if d.state.Format != instanceFormat {
		return fmt.Errorf("coord: %s: %w: the directory has format %d, but this binary supports format %d: run the same version as the other instances",
			file, datadir.ErrOldProgram, d.state.Format,
			instanceFormat)
	}
	d.holdFile()
	if d.state.Cluster == "" && !d.state.Votes {
		return d.readMemberCluster()
	}
	return nil
}

// readMemberCluster takes the cluster ID from the member directory, if it has one. Under release
// 0.2.0, one of the first voters that later gave up its vote recorded the ID only there.
func (d *Dir) readMemberCluster() error {
	file := filepath.Join(d.path, MemberDir, datadir.ClusterFile)
	b, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("coord: read %s: %w", file, err)
	}
	var text struct {
		Identity datadir.ClusterIdentity `json:"identity"`
	}
	if err := json.Unmarshal(b, &text); err != nil {
		return fmt.Errorf("coord: read %s: %w: %w: restore the file from a backup or, if the other instances have a quorum, move %s aside to start as a new instance", file,
			datadir.ErrCorruptDir, err, d.path)
	}
	d.state.Cluster = text.Identity.Cluster
	return nil
}

// checkOwnership returns datadir.ErrForeignDir unless the directory is empty, belongs to an
// instance, or has just been restored.
func (d *Dir) checkOwnership() error {
	if err := datadir.CheckRestoreFinished(d.path); err != nil {
		return err
	}
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return fmt.Errorf("coord: list data directory %s: %w", d.path, err)
	}
	// The application's server may have created these while the disk was too full for instanceFile.
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == "registrations" || e.Name() == "ownership"
	})
	own := func(e fs.DirEntry) bool { return e.Name() == instanceFile }
	member := func(e fs.DirEntry) bool { return e.Name() == datadir.MetaFile }
	_, restored := datadir.ReadRestored(d.path)
	switch {
	case datadir.IsEmpty(entries), slices.ContainsFunc(entries, own), restored:
		return nil
	case slices.ContainsFunc(entries, member):
		return datadir.RoleError(d.path, "a member with a fixed role",
			"open it with Role Voter or Replica, or give this instance another directory")
	}
	return fmt.Errorf("coord: %s: %w: it contains other files but no %s; if an instance has used it, put that file back, and otherwise choose an empty directory",
		d.path, datadir.ErrForeignDir, instanceFile)
}

// create initializes an empty directory.
func (d *Dir) create(prefix string) error {
	if err := d.checkOwnership(); err != nil {
		return err
	}
	err := d.remember(func(s *State) bool {
		*s = newState(prefix)
		return true
	})
	if freespace.IsFull(err) {
		return nil
	}
	return err
}

// newState returns the state of a new instance, whose random name starts with prefix.
func newState(prefix string) State {
	id := make([]byte, 5)
	rand.Read(id)
	return State{Format: instanceFormat, Name: prefix + "-" + hex.EncodeToString(id)}
}

func (d *Dir) memberPath() string { return filepath.Join(d.path, MemberDir) }

// State returns the current state. The caller must not modify its slices.
func (d *Dir) State() State {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state
}

// Update calls f under the directory's mutex and persists its changes. If f returns false or the
// write fails, the changes are discarded.
func (d *Dir) Update(f func(*State) bool) error { return d.update(f, false) }

// remember is like Update, but keeps the changes in memory even if the write fails. It is for facts
// that the instance has learned, as opposed to promises, so that it keeps working on a full disk.
// Every later call of Update or remember retries the write.
func (d *Dir) remember(f func(*State) bool) error { return d.update(f, true) }

func (d *Dir) update(f func(*State) bool, keepUnsaved bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.state
	if !f(&now) {
		d.unsaved = d.unsaved && d.save(&d.state) != nil // the first failure has been reported
		return nil
	}
	err := d.save(&now)
	if err == nil || keepUnsaved {
		d.state, d.unsaved = now, err != nil
	}
	return err
}

// save durably writes s. The caller holds mu.
func (d *Dir) save(s *State) error {
	if err := d.files.CheckAll(); err != nil {
		return fmt.Errorf("coord: write %s: %w", instanceFile, err)
	}
	if d.lock == nil {
		if err := d.lockLate(); err != nil {
			return err
		}
	}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("coord: encode %s: %w", instanceFile, err)
	}
	err = d.file.Replace(func() error {
		return datadir.WriteFile(d.disk, d.path, instanceFile, append(b, '\n'))
	})
	if err == nil {
		d.holdFile()
	}
	return err
}

// holdFile starts to watch instanceFile, which from then on identifies the directory.
func (d *Dir) holdFile() {
	if d.file == nil {
		d.file = d.files.Hold(filepath.Join(d.path, instanceFile), deletion.EqualContentInSameDir)
		d.files.Require(d.path)
	}
}

// lockLate creates and locks the directory of a new instance that has started on a full disk. The
// caller holds mu.
func (d *Dir) lockLate() error {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return fmt.Errorf("coord: create data directory %s: %w", d.path, err)
	}
	lock, err := datadir.Lock(d.path)
	if err != nil {
		return err
	}
	if datadir.StoredName(d.path) != "" {
		return errors.Join(fmt.Errorf("coord: %s: %w: it has begun to use the directory while the disk was full",
			d.path, datadir.ErrDirInUse), lock.Unlock())
	}
	d.lock = lock
	d.files.Pin(d.path)
	return nil
}

// clearVote records that the instance is no longer a voter, so that the cluster does not rely on
// its member's data. If that is not saved, the next start runs the member until it learns of its
// removal again.
func (d *Dir) clearVote() error {
	return d.remember(func(s *State) bool {
		s.Votes, s.Founders = false, nil
		return true
	})
}

// Close releases the lock. d may be nil.
func (d *Dir) Close() error {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.file.Close()
	if d.lock == nil {
		return nil
	}
	return d.lock.Unlock()
}
