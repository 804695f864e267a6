package coord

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

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/fleet"
)

const (
	instanceFile   = "instance.json"
	instanceFormat = 1
	// memberFolder is the data directory of the member that an instance runs while it has a vote.
	memberFolder = "member"
)

// instanceDir is where an instance of a fleet keeps what it must not forget. It is locked for this
// process.
type instanceDir struct {
	path string
	lock *flock.Flock

	mu    sync.Mutex
	state instanceState // guarded by mu; as in instance.json
}

// instanceState is instance.json.
type instanceState struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	// Cluster that the instance has heard of: it never takes part in the making of another one.
	Cluster string `json:"cluster,omitempty"`
	// Members are the addresses where members were last.
	Members []string `json:"members,omitempty"`
	// Votes: memberFolder is that of a member which the cluster relies on.
	Votes bool `json:"votes,omitempty"`
	// Vow is this instance's part in the making of the first cluster.
	Vow fleet.Vow `json:"vow,omitzero"`
	// Founders are the first voters, if this instance is one of them, until it knows its cluster.
	Founders []fleet.Founder `json:"founders,omitempty"`
}

// openInstanceDir makes or reads the directory; a new instance gets its name, which begins with
// prefix. Errors: ErrDirInUse, ErrForeignDir, ErrCorruptDir.
func openInstanceDir(path, prefix string) (_ *instanceDir, err error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("coord: make data directory %s: %w", path, err)
	}
	d := &instanceDir{path: path}
	if err := d.check(); err != nil {
		return nil, err
	}
	if d.lock, err = datadir.Lock(path); err != nil {
		return nil, err
	}
	if err = d.read(prefix); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func (d *instanceDir) read(prefix string) error {
	file := filepath.Join(d.path, instanceFile)
	b, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return d.begin(prefix)
	case err != nil:
		return fmt.Errorf("coord: read %s: %w", file, err)
	}
	if err := json.Unmarshal(b, &d.state); err != nil || d.state.Name == "" {
		return fmt.Errorf("coord: %s: %w: %w: remove the directory: the instance starts as a new one",
			file, ErrCorruptDir, errors.Join(err, errors.New("it names no instance")))
	}
	if d.state.Format != instanceFormat {
		return fmt.Errorf("coord: %s: %w: it has format %d, and this version knows %d: start the "+
			"version that the other instances run", file, ErrOldProgram, d.state.Format, instanceFormat)
	}
	if d.state.Cluster == "" && !d.state.Votes {
		return d.readMemberCluster()
	}
	return nil
}

// readMemberCluster takes the cluster ID from the member directory, if it has one. A founder that
// gave up its vote under release 0.2.0 has recorded the ID only there.
func (d *instanceDir) readMemberCluster() error {
	file := filepath.Join(d.path, memberFolder, datadir.ClusterFile)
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
		return fmt.Errorf("coord: read %s: %w: %w; remove %s to start as a new instance", file,
			ErrCorruptDir, err, d.path)
	}
	d.state.Cluster = text.Identity.Cluster
	return nil
}

// check refuses a directory that is neither empty nor an instance's.
func (d *instanceDir) check() error {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return fmt.Errorf("coord: look into data directory %s: %w", d.path, err)
	}
	own := func(e fs.DirEntry) bool { return e.Name() == instanceFile }
	if !datadir.IsEmpty(entries) && !slices.ContainsFunc(entries, own) {
		return fmt.Errorf("coord: %s: %w: it holds other files and no %s; choose an empty directory",
			d.path, ErrForeignDir, instanceFile)
	}
	return nil
}

// begin makes a new instance of an empty directory.
func (d *instanceDir) begin(prefix string) error {
	if err := d.check(); err != nil {
		return err
	}
	id := make([]byte, 5)
	rand.Read(id)
	return d.update(func(s *instanceState) bool {
		*s = instanceState{Format: instanceFormat, Name: prefix + "-" + hex.EncodeToString(id)}
		return true
	})
}

func (d *instanceDir) get() instanceState {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state
}

// update changes the state durably, unless f returns false; then, or on an error, it is as before.
func (d *instanceDir) update(f func(*instanceState) bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.state
	if !f(&now) {
		return nil
	}
	b, err := json.MarshalIndent(&now, "", "  ")
	if err != nil {
		return fmt.Errorf("coord: encode %s: %w", instanceFile, err)
	}
	if err := datadir.WriteFile(d.path, instanceFile, append(b, '\n')); err != nil {
		return err
	}
	d.state = now
	return nil
}

// clearVote records that the cluster no longer relies on the member directory.
func (d *instanceDir) clearVote() error {
	return d.update(func(s *instanceState) bool {
		s.Votes, s.Founders = false, nil
		return true
	})
}

func (d *instanceDir) close() error {
	if d == nil || d.lock == nil {
		return nil
	}
	return d.lock.Unlock()
}
