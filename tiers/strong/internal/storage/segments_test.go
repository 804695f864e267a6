package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// diskLog is a log on a real disk that a test can reopen.
type diskLog struct {
	t    *testing.T
	dir  string
	file *walFile
	log  raft.LogStore
	// flushed holds the contents of the files that were synced at the last open, by path.
	flushed map[string][]byte
}

// logState is the log's metadata and mark file at some point in time.
type logState struct {
	types.PersistentState
	mark []byte
}

func newDiskLog(t *testing.T) *diskLog {
	d := &diskLog{t: t, dir: t.TempDir()}
	if err := d.open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.close)
	return d
}

func (d *diskLog) open() error {
	d.file = newWALFile(d.dir, hclog.NewNullLogger())
	d.file.size = 64 << 10
	d.flushed = make(map[string][]byte)
	d.file.disk.Fsync = func(f *os.File) error {
		b, _ := os.ReadFile(f.Name()) // fails for a directory
		d.flushed[f.Name()] = b
		return f.Sync()
	}
	if err := prepareMeta(d.file.disk, d.dir); err != nil {
		return err
	}
	state, err := d.file.meta.Load(d.dir)
	if err != nil {
		return err
	}
	found, err := scanLog(d.dir, state, true)
	if err != nil {
		return err
	}
	d.log, err = d.file.open(found)
	return err
}

func (d *diskLog) close() {
	d.t.Helper()
	if d.log != nil {
		if err := d.file.Close(); err != nil {
			d.t.Error(err)
		}
		d.log = nil
	}
	if err := d.file.meta.Close(); err != nil {
		d.t.Error(err)
	}
}

func (d *diskLog) reopen() {
	d.t.Helper()
	d.close()
	if err := d.open(); err != nil {
		d.t.Fatal(err)
	}
}

func (d *diskLog) state() logState {
	d.t.Helper()
	s, err := d.file.meta.Load(d.dir)
	if err != nil {
		d.t.Fatal(err)
	}
	mark, err := os.ReadFile(filepath.Join(d.dir, markFile))
	if err != nil {
		d.t.Fatal(err)
	}
	return logState{s, mark}
}

// rewind closes the log and restores its earlier metadata.
func (d *diskLog) rewind(to logState) {
	d.t.Helper()
	if _, err := d.file.meta.Load(d.dir); err != nil {
		d.t.Fatal(err)
	}
	if err := d.file.meta.CommitState(to.PersistentState); err != nil {
		d.t.Fatal(err)
	}
	d.close()
	if err := os.WriteFile(filepath.Join(d.dir, markFile), to.mark, 0o600); err != nil {
		d.t.Fatal(err)
	}
}

// data returns the data of entry i.
func data(i uint64) []byte { return bytes.Repeat([]byte{byte(i), byte(i >> 8), 0, 3}, 250) }

func (d *diskLog) store(from, to uint64) error {
	for i := from; i <= to; i++ {
		if err := d.log.StoreLog(&raft.Log{Index: i, Term: 1, Data: data(i)}); err != nil {
			return err
		}
	}
	return nil
}

// checkEntries checks that the log has exactly the entries 1 to last, and accepts more.
func (d *diskLog) checkEntries(last uint64) {
	d.t.Helper()
	if got, err := d.log.LastIndex(); err != nil || got != last {
		d.t.Fatalf("LastIndex() = %d, %v; want %d", got, err, last)
	}
	for i := uint64(1); i <= last; i++ {
		var x raft.Log
		if err := d.log.GetLog(i, &x); err != nil || !bytes.Equal(x.Data, data(i)) {
			d.t.Fatalf("GetLog(%d) = %v with %d bytes, want the written data", i, err, len(x.Data))
		}
	}
	if err := d.store(last+1, last+3); err != nil {
		d.t.Fatalf("append = %v, want success", err)
	}
	if err := d.log.DeleteRange(last+1, last+3); err != nil {
		d.t.Fatal(err)
	}
}

// tail returns the last segment's path and contents, and the offset at which its entries end.
func (d *diskLog) tail() (path string, b []byte, end int) {
	d.t.Helper()
	names, err := filepath.Glob(filepath.Join(d.dir, "*.wal"))
	if err != nil || len(names) == 0 {
		d.t.Fatalf("found no segment files (error: %v)", err)
	}
	path = names[len(names)-1]
	if b, err = os.ReadFile(path); err != nil {
		d.t.Fatal(err)
	}
	s, err := scanSegment(b)
	if err != nil || s.torn {
		d.t.Fatalf("scanSegment = %+v, %v; want an intact segment", s, err)
	}
	return path, b, s.end
}

func TestTornLastWriteIsDiscarded(t *testing.T) {
	d := newDiskLog(t)
	if err := d.store(1, 9); err != nil {
		t.Fatal(err)
	}
	path, whole, before := d.tail()
	state := d.state() // the last write is never acknowledged
	if err := d.store(10, 10); err != nil {
		t.Fatal(err)
	}
	_, full, end := d.tail()
	write := func(b []byte) {
		t.Helper()
		d.rewind(state)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := d.open(); err != nil {
			t.Fatal(err)
		}
	}
	for cut := before; cut < end; cut += 97 {
		torn := bytes.Clone(whole)
		copy(torn[before:], full[before:cut]) // only the start of the write reached the disk
		write(torn)
		d.checkEntries(9)

		write(full[:cut]) // the file ends within the write
		d.checkEntries(9)

		torn = bytes.Clone(full)
		clear(torn[cut : cut+1+(end-cut)/2]) // the middle of the write was lost
		if bytes.Equal(torn, full) {
			continue
		}
		write(torn)
		d.checkEntries(9)
		d.reopen()
	}
	write(full)
	d.checkEntries(10)
}

// A killed process may leave unsynced entries. Raft acknowledges all entries that it finds, so Open
// must first sync the segment and its directory.
func TestOpenSyncsRecoveredEntries(t *testing.T) {
	d := newDiskLog(t)
	if err := d.store(1, 9); err != nil {
		t.Fatal(err)
	}
	before := d.state()
	if err := d.store(10, 10); err != nil {
		t.Fatal(err)
	}
	path, whole, _ := d.tail()
	for _, mark := range [][]byte{before.mark, nil} { // release 0.1.0 wrote no mark file
		d.rewind(logState{before.PersistentState, mark})
		past := time.Unix(1e9, 0)
		if err := errors.Join(os.Chtimes(path, past, past), d.open()); err != nil {
			t.Fatal(err)
		}
		// After a failed sync, the next one skips the same data unless it is written again.
		if info, err := os.Stat(path); err != nil || info.ModTime().Equal(past) {
			t.Errorf("the last segment was not rewritten before its sync (error: %v)", err)
		}
		if _, ok := d.flushed[d.dir]; ok != d.file.disk.SyncsDirs() || !bytes.Equal(d.flushed[path], whole) {
			t.Errorf("synced %d files and %d bytes of the last segment, want the directory and all %d bytes",
				len(d.flushed), len(d.flushed[path]), len(whole))
		}
		if m, ok := readMark(d.dir); !ok || m.end != uint64(endOf(t, whole)) {
			t.Errorf("readMark = %+v, %v; want the end of the last segment", m, ok)
		}
	}
	d.checkEntries(10)
}

func endOf(t *testing.T, b []byte) int {
	t.Helper()
	s, err := scanSegment(b)
	if err != nil {
		t.Fatal(err)
	}
	return s.end
}

func TestOpenRejectsCorruptSegment(t *testing.T) {
	d := newDiskLog(t)
	if err := d.store(1, 100); err != nil { // more than one segment
		t.Fatal(err)
	}
	d.close()
	names, err := filepath.Glob(filepath.Join(d.dir, "*.wal"))
	if err != nil || len(names) < 2 {
		t.Fatalf("found %d segments (error: %v), want at least 2", len(names), err)
	}
	for _, path := range names {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s, err := scanSegment(b)
		if err != nil {
			t.Fatal(err)
		}
		for at := 33; at < s.end; at += 1009 {
			bad := bytes.Clone(b)
			bad[at] ^= 0x40
			if err := os.WriteFile(path, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			err := d.open()
			if !errors.Is(err, ErrCorrupt) {
				t.Fatalf("open with a flipped bit in %s at offset %d = %v, want ErrCorrupt",
					filepath.Base(path), at, err)
			}
			d.close()
			if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, bad) {
				t.Fatalf("the failed open changed the corrupt segment (read error: %v)", err)
			}
		}
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.open(); err != nil {
		t.Fatal(err)
	}
	d.checkEntries(100)
}

// A follower truncates its log after a conflict with the leader. Without help, raft-wal cannot read
// the rest of that segment at the next start.
func TestTruncatedLogCanBeReopened(t *testing.T) {
	d := newDiskLog(t)
	for round := range uint64(4) {
		begin := 1 + round*40
		if err := d.store(begin, begin+59); err != nil {
			t.Fatal(err)
		}
		if err := d.log.DeleteRange(begin+40, begin+59); err != nil {
			t.Fatal(err)
		}
		d.reopen()
		d.checkEntries(begin + 39)
		d.reopen()
	}
}

// A crash or a full disk can occur after a segment is sealed, but before the metadata records the
// next segment.
func TestOpenRecoversInterruptedSegmentRotation(t *testing.T) {
	d := newDiskLog(t)
	before := d.state()
	var last uint64
	for len(d.state().Segments) == len(before.Segments) {
		last++
		if err := d.store(last, last); err != nil {
			t.Fatal(err)
		}
		// The next segment is created in the background. An out-of-order write waits for that, and
		// then fails.
		if err := d.log.StoreLog(&raft.Log{Index: last + 2}); err == nil {
			t.Fatal("StoreLog after a gap succeeded, want an error")
		}
	}
	next, _, _ := d.tail()
	_, _, _, last = d.tailOf(before)
	for _, file := range []bool{true, false} { // whether the next segment's file exists
		d.rewind(before)
		if !file {
			if err := os.Remove(next); err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Fatal(err)
			}
		}
		if err := d.open(); err != nil {
			t.Fatal(err)
		}
		d.checkEntries(last)
	}
	// Now tear the write that seals the segment.
	d.rewind(before)
	path, b, end, _ := d.tailOf(before)
	for at := end - 8; at > end-600; at -= 64 {
		torn := bytes.Clone(b)
		clear(torn[at:end])
		if err := os.WriteFile(path, torn, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := d.open(); err != nil {
			t.Fatal(err)
		}
		d.checkEntries(last - 1)
		d.rewind(before)
	}
}

// tailOf returns the last segment of s, which must be sealed.
func (d *diskLog) tailOf(s logState) (path string, b []byte, end int, last uint64) {
	d.t.Helper()
	info := s.Segments[len(s.Segments)-1]
	path = filepath.Join(d.dir, fmt.Sprintf("%020d-%016x.wal", info.BaseIndex, info.ID))
	b, err := os.ReadFile(path)
	if err != nil {
		d.t.Fatal(err)
	}
	scan, err := scanSegment(b)
	if err != nil || scan.index == 0 {
		d.t.Fatalf("scanSegment = %+v, %v; want a sealed segment", scan, err)
	}
	return path, b, scan.end, info.BaseIndex + scan.entries - 1
}

// FuzzScanSegment checks that scanSegment terminates and reports no offset beyond its input.
func FuzzScanSegment(f *testing.F) {
	f.Add([]byte{})
	f.Add(make([]byte, 100))
	f.Add(
		append(
			make([]byte, 32), 1, 0, 0, 0, 5, 0, 0, 0, 'h', 'e', 'l', 'l', 'o', 0, 0, 0, 3, 0, 0, 0,
			1, 2, 3, 4,
		),
	)
	f.Add(append(make([]byte, 32), 2, 0, 0, 0, 255, 255, 255, 255, 3, 0, 0, 0, 0, 0, 0, 0))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := scanSegment(b)
		if s.end > len(b) || s.entries > uint64(len(b)) || s.index > uint64(s.end) {
			t.Errorf("scanSegment = %+v for %d bytes, %v; want offsets within the input",
				s, len(b), err)
		}
	})
}

// A segment records its first sync, which must be a full fsync. Synced data survives reopening.
func TestSegmentSyncPersistsWrites(t *testing.T) {
	dir := t.TempDir()
	vfs := dataFS{newSegmentFS(atomicfile.FS{}), new(remover), new(markWriter), nil}
	f, err := vfs.Create(dir, "segment", 1<<16)
	if err != nil {
		t.Fatal(err)
	}
	s, ok := f.(*segmentFile)
	if !ok || s.flush == nil && runtime.GOOS == "linux" {
		t.Fatalf("Create returned a %T, want a *segmentFile with a data-only sync", f)
	}
	if s.flushed.Load() {
		t.Error("flushed = true for a new segment, want false")
	}
	for i := range 3 {
		if _, err := f.WriteAt([]byte{byte(i + 1)}, int64(i)); err != nil {
			t.Fatal(err)
		}
		if err := f.Sync(); err != nil || !s.flushed.Load() {
			t.Fatalf("Sync %d = %v, want nil and flushed = true", i, err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err == nil {
		t.Error("Sync after Close succeeded, want an error")
	}
	again, err := vfs.OpenWriter(dir, "segment")
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	b := make([]byte, 3)
	if _, err := again.ReadAt(b, 0); err != nil || string(b) != "\x01\x02\x03" {
		t.Errorf("ReadAt = %v, %v; want [1 2 3]", b, err)
	}
}

// Zero-filling ahead of the writer never overwrites data or extends the segment, even after it is
// reopened.
func TestZeroFillPreservesDataAndSize(t *testing.T) {
	const size = 5*zeroFillSize/2 + 77
	dir := t.TempDir()
	vfs := dataFS{fs.New(), new(remover), new(markWriter), nil}
	f, err := vfs.Create(dir, "segment", size)
	if err != nil {
		t.Fatal(err)
	}
	want := make([]byte, size)
	random := rand.New(rand.NewPCG(1, 2))
	for at := 0; at < size; {
		b := want[at:min(size, at+1+random.IntN(zeroFillSize/3))]
		for i := range b {
			b[i] = byte(1 + random.IntN(255))
		}
		if n, err := f.WriteAt(b, int64(at)); n != len(b) || err != nil {
			t.Fatalf("WriteAt = %d, %v; want %d", n, err, len(b))
		}
		at += len(b)
		if random.IntN(4) == 0 {
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if f, err = vfs.OpenWriter(dir, "segment"); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(filepath.Join(dir, "segment")); err != nil ||
			!bytes.Equal(got, want) {
			t.Fatalf("after %d bytes, the segment differs from the written data (read error: %v)",
				at, err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestReadSegmentOmitsOnlyChunksOfZerosAtItsEnd(t *testing.T) {
	const size = 5 * zeroFillSize / 2
	for name, c := range map[string]struct{ nonzeroAt, want int }{
		"only zeros":         {-1, 0},
		"first byte":         {0, zeroFillSize},
		"end of a chunk":     {zeroFillSize - 1, zeroFillSize},
		"start of a chunk":   {zeroFillSize, 2 * zeroFillSize},
		"end of the segment": {size - 1, size},
	} {
		data := make([]byte, size)
		if c.nonzeroAt >= 0 {
			data[c.nonzeroAt] = 1
		}
		path := filepath.Join(t.TempDir(), "segment")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		// A nil result would mean that the file is missing.
		if got, err := readSegment(path); err != nil || got == nil || !bytes.Equal(got, data[:c.want]) {
			t.Errorf("%s: readSegment = %d bytes, %v, want the first %d", name, len(got), err, c.want)
		}
	}
}
