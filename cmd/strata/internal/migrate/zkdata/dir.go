package zkdata

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Subdir is the subdirectory of dataDir and dataLogDir that holds a server's files.
const Subdir = "version-2"

// Dirs locates a server's files.
type Dirs struct {
	Snapshots, Logs string // the directories that contain the files, normally named Subdir
	// Live indicates that the server may be writing. The result is then unverified (see
	// Server.Verify), and must be completed with Server.CatchUp after the server has stopped.
	Live bool
	// Until, if not 0, ends the replay before the first transaction with a higher zxid.
	Until tiers.Zxid
	// Progress, if not nil, is called with the path of each file before it is read.
	Progress func(path string)
}

// file is a snapshot or a log. zxid is the number in its name.
type file struct {
	path string
	zxid tiers.Zxid
}

// list returns the files in dir whose names start with prefix and a zxid, in zxid order.
func list(dir, prefix string) ([]file, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var files []file
	for _, e := range entries {
		name, ok := strings.CutPrefix(e.Name(), prefix)
		name = strings.TrimSuffix(strings.TrimSuffix(name, ".gz"), ".snappy")
		if zxid, err := strconv.ParseUint(name, 16, 63); ok && err == nil {
			files = append(files, file{filepath.Join(dir, e.Name()), tiers.Zxid(zxid)})
		}
	}
	slices.SortStableFunc(files, func(a, b file) int { return cmp.Compare(a.zxid, b.zxid) })
	return files, nil
}

// HasLogs reports whether there is any transaction log.
func (d Dirs) HasLogs() bool {
	logs, err := list(d.Logs, "log.")
	return err == nil && len(logs) > 0
}

func (d Dirs) report(path string) {
	if d.Progress != nil {
		d.Progress(path)
	}
}

// epoch reads an epoch file. Standalone servers have none, which counts as epoch 0.
func (d Dirs) epoch(name string) (uint64, error) {
	path := filepath.Join(d.Snapshots, name)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, 64))
	if err != nil {
		return 0, err
	}
	epoch, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 30)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, corruptf("invalid epoch %q", b))
	}
	return epoch, nil
}

// Server is the content of a server's directories.
type Server struct {
	*Tree
	// Epoch is the server's currentEpoch. Elections compare it first, and then the zxid.
	Epoch    uint64
	accepted uint64     // the server's acceptedEpoch
	latest   tiers.Zxid // the last transaction that is known to have affected the snapshot
	source   string     // the last file that contributed to the tree
	// log and offset locate the record of the last transaction. log is 0 if none was replayed.
	log    tiers.Zxid
	offset int64

	hasSnapshot bool
	gap         Gap // the first change of epoch, preferably not the start of epoch 1
}

// NextZxid returns a zxid higher than any that the server's clients can have seen. It starts a new
// epoch, because clients can also see the initial zxid of an epoch that has no transactions.
func (s *Server) NextZxid() tiers.Zxid {
	return tiers.Zxid(max(uint64(s.Zxid>>32), s.Epoch, s.accepted)+1) << 32
}

// Load reads the newest complete snapshot and replays the logs, as a starting server does. Unlike a
// server, it returns ErrCorrupt or ErrIncomplete, with a file name, rather than lose transactions.
// It modifies no file.
//
// It accepts what a crash can leave behind: an unfinished last record, an empty log and a truncated
// snapshot. Snapshots may be compressed. An import refuses:
//
//   - a wrong checksum or tree digest, a gap in the zxids, or a missing ACL
//   - a snapshot that is ahead of the logs
//   - logs that start after the first transaction, if there is no snapshot
//   - a directory without logs, unless "strata export" wrote it and no server has started from it
//
// Zxids restart in each epoch, so only the tree digest can prove that the last log of an earlier
// epoch is not missing.
func Load(d Dirs) (_ *Server, err error) {
	s := &Server{Tree: initialTree(), source: d.Snapshots}
	if s.Epoch, err = d.epoch("currentEpoch"); err != nil {
		return nil, err
	}
	snapshots, err := list(d.Snapshots, "snapshot.")
	if err != nil {
		return nil, err
	}
	for _, f := range slices.Backward(snapshots) {
		d.report(f.path)
		t, latest, err := readSnapshotFile(f)
		if errors.Is(err, errTruncated) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", f.path, err)
		}
		s.Tree, s.latest, s.source, s.hasSnapshot = t, latest, f.path, true
		break
	}
	if err := s.CatchUp(d); err != nil {
		return nil, err
	}
	return s, nil
}

// CatchUp replays the transactions that were logged since s was loaded, and then verifies the
// result. The directories may have been renamed. It also fails if the server has changed its epoch
// or rewritten its log in the meantime. After an error, s must be discarded.
func (s *Server) CatchUp(d Dirs) error {
	epoch, err := d.epoch("currentEpoch")
	if err != nil {
		return err
	} else if epoch != s.Epoch {
		return fmt.Errorf("%s: %w: the epoch changed while reading", d.Snapshots, ErrIncomplete)
	}
	if s.accepted, err = d.epoch("acceptedEpoch"); err != nil {
		return err
	}
	logs, err := logsFrom(d, s.Zxid+1, s.log)
	if err != nil {
		return err
	}
	for i, f := range logs {
		d.report(f.path)
		if err := s.replayLog(f, d.Live && i == len(logs)-1, d.Until); err != nil {
			return fmt.Errorf("%s: %w", f.path, err)
		}
	}
	if d.Live {
		return nil
	}
	return s.Verify(d)
}

// logsFrom returns the logs that may contain zxid or later transactions. If first is not 0, the
// result instead starts with the log whose file name contains that zxid.
func logsFrom(d Dirs, zxid, first tiers.Zxid) ([]file, error) {
	logs, err := list(d.Logs, "log.")
	if err != nil {
		return nil, err
	}
	for len(logs) > 1 && logs[1].zxid <= cmp.Or(first, zxid) {
		logs = logs[1:]
	}
	if first != 0 && (len(logs) == 0 || logs[0].zxid != first) {
		return nil, fmt.Errorf("%s: %w: log.%x was removed", d.Logs, ErrIncomplete, int64(first))
	}
	return logs, nil
}

// replayLog applies the new transactions of a log. If the log is live, an invalid record may be a
// write in progress, and ends it.
func (s *Server) replayLog(f file, live bool, until tiers.Zxid) error {
	if s.Zxid == 0 { // the name is evidence even if the log is empty
		if err := s.checkStart(f.zxid); err != nil {
			return err
		}
	}
	in, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer in.Close()
	l := newLogReader(in, 0)
	if s.log != 0 && f.zxid == s.log {
		l = newLogReader(io.NewSectionReader(in, s.offset, 1<<62), s.offset)
		if txn, err := l.next(); err != nil || zxidOf(txn) != s.Zxid {
			return fmt.Errorf("%w: transaction %v was removed", ErrIncomplete, s.Zxid)
		}
	}
	for {
		txn, err := l.next()
		switch {
		case errors.Is(err, io.EOF), live && errors.Is(err, ErrCorrupt):
			return nil
		case err != nil:
			return err
		case zxidOf(txn) <= s.Zxid:
			continue
		case until != 0 && zxidOf(txn) > until:
			return nil
		}
		if err := s.advance(zxidOf(txn)); err != nil {
			return err
		}
		if err := s.apply(txn); err != nil {
			return err
		}
		s.source, s.log, s.offset = f.path, f.zxid, l.offset-int64(recordHeadSize+len(txn)+1)
	}
}

// Verify checks that the replay has produced a complete and consistent tree. Load and CatchUp omit
// it for a running server, where ErrIncomplete can be transient: the server may have started a
// snapshot since the last CatchUp.
func (s *Server) Verify(d Dirs) error {
	snapshots, err := list(d.Snapshots, "snapshot.")
	if err != nil {
		return err
	}
	latest, name := s.latest, d.Snapshots
	if len(snapshots) > 0 {
		newest := snapshots[len(snapshots)-1]
		name = newest.path
		if uint32(newest.zxid) != 0 {
			latest = max(latest, newest.zxid)
		}
	}
	if latest > s.Zxid {
		return fmt.Errorf("%s: %w: the snapshot includes transaction %v, but the logs in %s end at %v", name, ErrIncomplete, latest, d.Logs, s.Zxid)
	}
	if err := s.verifyGap(); err != nil {
		return err
	}
	for path := range s.unknownACL {
		return fmt.Errorf("%s: %w", name, corruptf("the ACL of %.200q is missing", path))
	}
	if s.mismatch {
		return fmt.Errorf("%s: %w", s.source,
			corruptf("the tree does not match ZooKeeper's digest at transaction %v", s.Zxid))
	}
	return nil
}

// WriteTail writes the transactions that follow the one with zxid after, in the format of a log. It
// returns ErrIncomplete, without writing, if the logs do not contain that transaction: a server
// that has it may then have a different history.
func WriteTail(w io.Writer, d Dirs, after tiers.Zxid) error {
	logs, err := logsFrom(d, after, 0)
	if err != nil {
		return err
	}
	found := false
	var record []byte
	emit := func(txn []byte) (err error) {
		switch {
		case found:
			record = appendRecord(record[:0], txn)
			_, err = w.Write(record)
		case zxidOf(txn) == after:
			found = true
			_, err = io.WriteString(w, logMagic+strings.Repeat("\x00", 8))
		}
		return err
	}
	for _, f := range logs {
		in, err := os.Open(f.path)
		if err != nil {
			return err
		}
		if err := errors.Join(eachTxn(in, emit), in.Close()); err != nil {
			return fmt.Errorf("%s: %w", f.path, err)
		}
	}
	if !found {
		return fmt.Errorf("%s: %w: no log has transaction %v", d.Logs, ErrIncomplete, after)
	}
	return nil
}

// ApplyTail applies the output of WriteTail. After an error, the tree must be discarded.
func (t *Tree) ApplyTail(r io.Reader) error {
	return eachTxn(r, func(txn []byte) error {
		if !follows(t.Zxid, zxidOf(txn)) {
			return fmt.Errorf("%w: transaction %v does not follow %v",
				ErrIncomplete, zxidOf(txn), t.Zxid)
		}
		return t.apply(txn)
	})
}

func eachTxn(log io.Reader, f func(txn []byte) error) error {
	for l := newLogReader(log, 0); ; {
		txn, err := l.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = f(txn)
		}
		if err != nil {
			return err
		}
	}
}

// ReadSnapshot reads a snapshot that is not fuzzy, such as the output of WriteSnapshot.
func ReadSnapshot(r io.Reader, zxid tiers.Zxid) (*Tree, error) {
	t, latest, err := readSnapshot(r, zxid)
	if err == nil && (latest > zxid || len(t.unknownACL) > 0) {
		return nil, fmt.Errorf("%w: the snapshot is fuzzy: it was taken while writes were being applied, so it is inconsistent without its transaction log", ErrIncomplete)
	}
	return t, err
}
