package strong

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// ErrNoState says that a directory has nothing to recover.
var ErrNoState = errors.New(
	"strong: there is no log and no snapshot: this member never belonged to a cluster",
)

// Remains is what a member's directory has of its cluster.
type Remains struct {
	Servers   []Server  // of the latest configuration in it
	LastIndex uint64    // of the log, as far as it can be read
	LastTerm  uint64    // of its last entry
	Term      uint64    // that the member has heard of
	Snapshot  uint64    // index of the snapshot that the log goes on from; 0: there is none
	LastEntry time.Time // the leader's time of the last change; zero: there is none
	Zxid      tiers.Zxid
	Tree      TreeStatus
	Unread    int      // entries that this version could not read
	Damage    []string // what is damaged or gone, and what is lost by that
	Kept      string   // where the files of before are kept, once it is recovered
}

// Alone is the only member that a cluster is to have.
type Alone struct {
	Name     string
	Identity [16]byte
	Address  string
	Time     time.Time // now
	Logger   *slog.Logger
}

// Recover reads what is left in dir, where no member runs, and makes of it, unless dry, a cluster
// of this member alone, in which all is kept that can be read, as far as this member knows: it also
// goes on from a directory that a start refuses. Sessions have ended, and counts go on ahead of
// what may have been lost (see tree.Rebirth). zxid is where the tree goes on. The new files take
// the place of the old ones at once, or on an error not at all. Errors: ErrNoState, ErrCorrupt,
// tree.ErrVersion.
func Recover(dir string, a Alone, dry bool) (_ Remains, zxid tiers.Zxid, err error) {
	if err := storage.Settle(dir); err != nil {
		return Remains{}, 0, fmt.Errorf("strong: %w", err)
	}
	left, err := storage.Salvage(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Remains{}, 0, fmt.Errorf("%w (%w)", ErrNoState, err)
	case err != nil:
		return Remains{}, 0, fmt.Errorf("strong: read what is left in %s: %w", dir, err)
	}
	x := &recovery{Remains: Remains{Term: left.Term, Damage: left.Damage}, tree: tree.New()}
	if err := x.read(left); err != nil {
		return Remains{}, 0, err
	}
	if dry {
		return x.Remains, 0, nil
	}
	incarnation := left.Incarnation
	if incarnation == 0 {
		incarnation = x.lastIncarnation(a.Identity) + incarnationGap
	}
	incarnation += randomBelow(incarnationGap) // a copy of the directory may be recovered, too
	if err := resetCluster(x.tree, a); err != nil {
		return Remains{}, 0, err
	}
	o := storage.Options{Logger: newHCLog(a.Logger)}
	x.Kept, err = storage.Replace(dir, o, func(s *storage.Stores) error {
		starts := binary.BigEndian.AppendUint32(nil, incarnation)
		return errors.Join(
			s.Stable.Set(storage.IncarnationKey, starts),
			writeSingleMemberState(s, x.tree, a, x.LastIndex, x.LastTerm, x.Term),
		)
	})
	if err != nil {
		return Remains{}, 0, fmt.Errorf("strong: begin a new cluster: %w", err)
	}
	return x.Remains, x.tree.Zxid(), nil
}

// lostStarts is more than a member starts without a trace in the tree. Session ids have the number
// of the start in them, and are never given twice.
const incarnationGap = 4096

// remains is a Remains while it is read, with the tree.
type recovery struct {
	Remains
	tree *tree.Tree
}

func (x *recovery) read(left *storage.Remains) error {
	if err := x.readSnapshot(left); err != nil {
		return err
	}
	if err := x.readLog(left); err != nil {
		return err
	}
	if len(x.Servers) == 0 {
		if len(x.Damage) > 0 {
			return fmt.Errorf("%w: nothing is left to go on from: %s",
				ErrCorrupt, strings.Join(x.Damage, "; "))
		}
		return ErrNoState
	}
	x.Term = max(x.Term, x.LastTerm)
	st := x.tree.Stats()
	x.Zxid, x.Tree = x.tree.Zxid(), treeStatus(st)
	if at := x.tree.At(); at != 0 {
		x.LastEntry = time.UnixMilli(at).UTC()
	}
	return nil
}

// readSnapshot reads the newest snapshot that is whole.
func (x *recovery) readSnapshot(left *storage.Remains) error {
	for _, s := range left.Snapshots {
		r, err := s.Open()
		if err == nil {
			err = errors.Join(x.tree.Restore(r), r.Close())
		}
		switch {
		case errors.Is(err, tree.ErrVersion):
			return fmt.Errorf(
				"strong: snapshot %s: %w: use the version that has written it", s.ID, err,
			)
		case err != nil:
			x.Damage = append(x.Damage, fmt.Sprintf("snapshot %s: %v", s.ID, err))
			continue
		}
		x.Snapshot, x.LastIndex, x.LastTerm, x.Servers = s.Index, s.Index, s.Term, serversOf(
			s.Configuration,
		)
		return nil
	}
	if first := left.First(); first > 1 {
		return fmt.Errorf(
			"%w: there is no snapshot that can be read, and the log begins at entry %d: %s",
			ErrCorrupt, first, strings.Join(x.Damage, "; "),
		)
	}
	return nil
}

// readLog applies what follows the snapshot, up to the first entry that can't be read.
func (x *recovery) readLog(left *storage.Remains) error {
	for l, err := range left.Entries(x.LastIndex + 1) {
		if err != nil {
			x.Damage = append(x.Damage, err.Error())
			break
		}
		var e *tree.Entry
		if l.Type == raft.LogCommand {
			e, err = tree.DecodeEntry(l.Data)
		}
		if errors.Is(err, tree.ErrChecksum) {
			x.Damage = append(x.Damage, fmt.Sprintf("entry %d of the log: %v", l.Index, err))
			break
		}
		x.LastIndex, x.LastTerm = l.Index, l.Term
		switch {
		case l.Type == raft.LogConfiguration:
			x.Servers = serversOf(raft.DecodeConfiguration(l.Data))
		case err != nil:
			x.Unread++ // the caller is told, and decides
		case e != nil:
			replay(x.tree, e)
		}
	}
	if last := left.Last(); last > x.LastIndex {
		x.Damage = append(x.Damage,
			fmt.Sprintf("what entries %d to %d had changed is lost", x.LastIndex+1, last))
	}
	return nil
}

// startsOf returns the last start of a member that the tree knows of.
func (x *recovery) lastIncarnation(identity [16]byte) (incarnation uint32) {
	for n, m := range x.tree.Members() {
		if m.Identity == identity {
			last, _ := x.tree.Last(n)
			incarnation = max(incarnation, last)
		}
	}
	return incarnation
}

// replay applies an entry to a tree that has no callers.
func replay(t *tree.Tree, e *tree.Entry) {
	applyPreamble(t, e)
	for i := range e.Batches {
		applyBatch(t, e.At, &e.Batches[i])
	}
	applyCommands(t, e)
	if e.Stage != nil {
		_ = t.Stage(e.At, e.Stage) // its member was told what was wrong with it
	}
	if e.TermStart != nil {
		t.StartTerm()
	}
	if r := e.Register; r != nil {
		t.Register(r.Name, r.Identity)
	}
}

// Seed is a backup that was read, and checked, to begin a new cluster with.
type Seed struct {
	Info BackupInfo
	im   *tree.Image
}

// ReadSeed reads a backup. Errors: ErrBackup, r's.
func ReadSeed(r io.Reader) (*Seed, error) {
	info, im, err := readBackup(r)
	if err != nil {
		return nil, err
	}
	return &Seed{info, im}, nil
}

// Plant makes of the backup, in an empty directory, the state of a new cluster of one member. Once
// only.
func (s *Seed) Plant(dir string, a Alone) (_ Restored, err error) {
	t := s.im.Tree()
	if err := resetCluster(t, a); err != nil {
		return Restored{}, err
	}
	stores, err := storage.Open(storage.Options{Dir: dir, Logger: newHCLog(a.Logger)})
	if err != nil {
		return Restored{}, fmt.Errorf("strong: %w", err)
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	if err := writeSingleMemberState(stores, t, a, 1, 1, 1); err != nil {
		return Restored{}, fmt.Errorf("strong: begin a new cluster: %w", err)
	}
	return Restored{Backup: s.Info, Zxid: t.Zxid(), Ended: s.Info.Tree.Sessions}, nil
}

// rebirth makes t the tree of a new cluster, with a secret of its own.
func resetCluster(t *tree.Tree, a Alone) error {
	key := make([]byte, 32)
	rand.Read(key)
	if err := t.Rebirth(a.Time.UnixMilli(), key, a.Identity); err != nil {
		return fmt.Errorf("strong: begin a new cluster: %w", err)
	}
	return nil
}

// plantAlone writes t as the snapshot, up to index, of a cluster of one member, which has heard of
// a term.
func writeSingleMemberState(s *storage.Stores, t *tree.Tree, a Alone, index, last, term uint64) error {
	if err := s.Stable.SetUint64(disk.CurrentTermKey, term); err != nil {
		return err
	}
	self := raft.Configuration{
		Servers: []raft.Server{
			{
				Suffrage: raft.Voter, ID: raft.ServerID(a.Name),
				Address: raft.ServerAddress(a.Address),
			},
		},
	}
	_, nobody := raft.NewInmemTransport("")
	snap, err := t.Snapshot()
	if err != nil {
		return err
	}
	defer snap.Release()
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, index, last, self, 1, nobody)
	if err != nil {
		return err
	}
	if _, err := snap.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
