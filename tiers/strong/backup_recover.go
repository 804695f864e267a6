package strong

import (
	"cmp"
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

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// ErrNoState indicates that a data directory contains no log or snapshot to recover from.
var ErrNoState = errors.New(
	"strong: no Raft log or snapshot found: this member never belonged to a cluster",
)

// Remains describes the cluster state that Recover found in a member's data directory.
type Remains struct {
	Servers   []Server  // members in the latest stored Raft configuration
	LastIndex uint64    // index of the last log entry that is kept
	LastTerm  uint64    // term of that entry
	Term      uint64    // highest term that the member had seen
	Snapshot  uint64    // last index of the snapshot used, or 0 if there is none
	LastEntry time.Time // leader's timestamp of the last change; zero if none
	Zxid      tiers.Zxid
	Tree      TreeStatus
	Unread    int      // number of entries that this release could not decode
	Damage    []string // descriptions of corrupt or missing files and lost entries
	Kept      string   // directory holding the original files after recovery
	// Discarded is the number of log entries from Alone.BeforeIndex on.
	Discarded uint64
	// RevertedSettings is nil unless a discarded entry has changed the cluster settings. It then
	// holds the previous ones, which may be empty, and must replace any that the caller has stored.
	RevertedSettings []byte
}

// Alone describes the only member of a cluster that is created by Recover or Seed.Plant.
type Alone struct {
	Name     string
	Identity [16]byte
	Address  string
	Time     time.Time // the current time
	Logger   *slog.Logger
	// BeforeIndex, if not 0, makes Recover discard the log entry with this index and all later ones.
	// The entry must be in the log after the snapshot.
	BeforeIndex uint64
}

// Recover turns the data directory dir into a new cluster that consists of the one given member. It
// keeps all of the member's state that is still readable, and also accepts a directory that Open
// rejects as corrupt. No member may be running in dir. In a dry run, Recover only reports what it
// found.
//
// All sessions are closed, and counters such as zxids and sequence numbers skip ahead of any values
// that lost writes may have used. The new cluster starts at the returned zxid. The directory is
// replaced atomically, and is unchanged if Recover fails.
//
// Recover returns ErrNoState if there is nothing to recover, ErrCorrupt if no usable state remains,
// and a version error if a newer release wrote the snapshot.
func Recover(dir string, a Alone, dry bool) (_ Remains, zxid tiers.Zxid, err error) {
	if err := storage.Settle(dir); err != nil {
		return Remains{}, 0, fmt.Errorf("strong: %w", err)
	}
	left, err := storage.Salvage(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Remains{}, 0, fmt.Errorf("%w (%w)", ErrNoState, err)
	case err != nil:
		return Remains{}, 0, fmt.Errorf("strong: read the remaining state in %s: %w", dir, err)
	}
	x := newRecovery(left, a.BeforeIndex, a.Logger)
	if err := x.read(left); err != nil {
		return Remains{}, 0, err
	}
	if dry {
		return x.Remains, 0, nil
	}

	reseed, index, term := x.tree.Reseed, x.LastIndex, x.LastTerm
	if x.discarded != nil {
		// The new snapshot covers the discarded indexes, so that a repeated call fails instead of
		// discarding the new cluster's entries.
		reseed, index, term = x.discarded.Reseed, left.Last(), x.Term
	}
	if err := resetCluster(reseed, a); err != nil {
		return Remains{}, 0, err
	}
	incarnation := left.Incarnation
	if last := x.lastIncarnation(a.Identity); incarnation == 0 || incarnation < last {
		incarnation = last + incarnationGap
	}
	incarnation += randomBelow(incarnationGap) // a copy of the directory may be recovered too

	o := storage.Options{Logger: newHCLog(a.Logger)}
	x.Kept, err = storage.Replace(dir, o, func(s *storage.Stores) error {
		starts := binary.BigEndian.AppendUint32(nil, incarnation)
		return errors.Join(
			s.Stable.Set(storage.IncarnationKey, starts),
			writeSingleMemberState(s, x.tree, a, index, term, x.Term),
		)
	})
	if err != nil {
		return Remains{}, 0, fmt.Errorf("strong: initialize a new cluster: %w", err)
	}
	return x.Remains, x.tree.Zxid(), nil
}

// incarnationGap exceeds the number of times that a member plausibly restarts without leaving a
// trace in the tree. Recovery skips that many incarnations, because session IDs contain the
// incarnation and must never be reused.
const incarnationGap = 4096

// recovery holds the tree and the report that Recover builds while it reads a data directory.
type recovery struct {
	Remains
	tree *tree.Tree
	log  *slog.Logger

	before       uint64            // see Alone.BeforeIndex
	discarded    *tree.Discarded   // nil if before is 0
	incarnations map[uint32]uint32 // the highest in the discarded entries, by member number
}

func newRecovery(left *storage.Remains, before uint64, log *slog.Logger) *recovery {
	return &recovery{
		Term: left.Term, Damage: left.Damage, tree: tree.New(),
		log:    cmp.Or(log, slog.New(slog.DiscardHandler)),
		before: before, incarnations: make(map[uint32]uint32),
	}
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
			return fmt.Errorf("%w: no usable state remains: %s",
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

// readSnapshot loads the newest intact snapshot into the tree, and records the corrupt ones that it
// skips.
func (x *recovery) readSnapshot(left *storage.Remains) error {
	for _, s := range left.Snapshots {
		r, err := s.Open()
		if err == nil {
			err = errors.Join(x.tree.Restore(r), r.Close())
		}
		switch {
		case errors.Is(err, tree.ErrVersion):
			return fmt.Errorf(
				"strong: snapshot %s: %w: use the Strata version that wrote it", s.ID, err,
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
			"%w: no snapshot is readable, and the log starts only at entry %d: %s",
			ErrCorrupt, first, strings.Join(x.Damage, "; "),
		)
	}
	return nil
}

// readLog applies the log entries that follow the snapshot, except for those that it must discard.
func (x *recovery) readLog(left *storage.Remains) error {
	if x.before != 0 {
		if err := x.checkBeforeIndex(left); err != nil {
			return err
		}
	}
	if err := x.replayLog(left); err != nil {
		x.Damage = append(x.Damage, err.Error())
	}
	if x.before != 0 {
		if err := x.discardLog(left); err != nil {
			return err
		}
	}
	if read, last := x.LastIndex+x.Discarded, left.Last(); last > read {
		x.Damage = append(x.Damage,
			fmt.Sprintf("the changes in log entries %d to %d are lost", read+1, last))
	}
	return nil
}

// replayLog applies entries until it reaches x.before or a corrupt entry, whose error it returns.
func (x *recovery) replayLog(left *storage.Remains) error {
	for l, err := range left.Entries(x.LastIndex + 1) {
		if err != nil || l.Index == x.before {
			return err
		}
		logApplyPanic(x.log, l.Index, func() { err = x.replayEntry(l) })
		if err != nil {
			return err
		}
		x.LastIndex, x.LastTerm = l.Index, l.Term
	}
	return nil
}

// replayEntry applies one entry. It logs the index first, because an out-of-memory kill leaves no
// other trace of it.
func (x *recovery) replayEntry(l *raft.Log) error {
	x.log.Debug("applying a log entry", "index", l.Index, "bytes", len(l.Data))
	if l.Type == raft.LogConfiguration {
		x.Servers = serversOf(raft.DecodeConfiguration(l.Data))
	}
	if l.Type != raft.LogCommand {
		return nil
	}
	switch e, err := tree.DecodeEntry(l.Data); {
	case errors.Is(err, tree.ErrChecksum):
		return fmt.Errorf("log entry %d: %w", l.Index, err)
	case err != nil:
		x.Unread++ // reported to the caller, which decides whether to proceed
	default:
		replay(x.tree, e)
	}
	return nil
}

// lastIncarnation returns the highest incarnation (start counter) that the tree or a discarded
// entry has recorded for the member with this identity.
func (x *recovery) lastIncarnation(identity [16]byte) (incarnation uint32) {
	for n, m := range x.tree.Members() {
		if m.Identity == identity {
			last, _ := x.tree.Last(n)
			incarnation = max(incarnation, last, x.incarnations[n])
		}
	}
	return incarnation
}

// replay applies a log entry to an offline tree, on which no client is waiting for results.
func replay(t *tree.Tree, e *tree.Entry) {
	applyPreamble(t, e)
	for i := range e.Batches {
		t.ApplyBatch(e.At, &e.Batches[i])
	}
	applyCommands(t, e)
	if e.Stage != nil {
		_ = t.Stage(e.At, e.Stage) // any error was reported when the entry was first applied
	}
	if e.TermStart != nil {
		t.StartTerm()
	}
	if r := e.Register; r != nil {
		t.Register(r.Name, r.Identity)
	}
}

// Seed is a verified backup, held in memory, from which a new cluster can be created.
type Seed struct {
	Info BackupInfo
	im   *tree.Image
}

// ReadSeed reads and verifies a backup. It returns ErrBackup if the backup is invalid, or an error
// from r.
func ReadSeed(r io.Reader) (*Seed, error) {
	info, im, err := readBackup(r, 0)
	if err != nil {
		return nil, err
	}
	return &Seed{info, im}, nil
}

// Plant initializes the empty directory dir with the backup's state, as a new cluster that consists
// of the one given member. It can be called only once per Seed.
func (s *Seed) Plant(dir string, a Alone) (_ Restored, err error) {
	t := s.im.Tree()
	if err := resetCluster(t.Reseed, a); err != nil {
		return Restored{}, err
	}
	stores, err := storage.Open(storage.Options{Dir: dir, Logger: newHCLog(a.Logger)})
	if err != nil {
		return Restored{}, fmt.Errorf("strong: %w", err)
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	if err := writeSingleMemberState(stores, t, a, 1, 1, 1); err != nil {
		return Restored{}, fmt.Errorf("strong: initialize a new cluster: %w", err)
	}
	return Restored{Backup: s.Info, Zxid: t.Zxid(), Ended: s.Info.Tree.Sessions}, nil
}

// resetCluster calls reseed with a new random secret, to make the initial tree of a new cluster.
func resetCluster(reseed func(at int64, key []byte, identity [16]byte) error, a Alone) error {
	key := make([]byte, 32)
	rand.Read(key)
	if err := reseed(a.Time.UnixMilli(), key, a.Identity); err != nil {
		return fmt.Errorf("strong: initialize a new cluster: %w", err)
	}
	return nil
}

// writeSingleMemberState initializes the Raft stores of a single-member cluster. It saves the
// current term, and writes the tree t as a snapshot that ends at the given log index and entry
// term.
func writeSingleMemberState(
	s *storage.Stores, t *tree.Tree, a Alone, index, last, term uint64,
) error {
	self := raft.Configuration{
		Servers: []raft.Server{
			{
				Suffrage: raft.Voter, ID: raft.ServerID(a.Name),
				Address: raft.ServerAddress(a.Address),
			},
		},
	}
	return writeState(s, t, self, index, last, term)
}

// writeState initializes a member's Raft stores with the current term and a snapshot of the tree t
// that has the Raft configuration c.
func writeState(
	s *storage.Stores, t *tree.Tree, c raft.Configuration, index, last, term uint64,
) error {
	if err := s.Stable.SetUint64([]byte(storage.TermKey), term); err != nil {
		return err
	}
	_, nobody := raft.NewInmemTransport("")
	snap, err := t.Snapshot()
	if err != nil {
		return err
	}
	defer snap.Release()
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, index, last, c, 1, nobody)
	if err != nil {
		return err
	}
	if _, err := snap.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
