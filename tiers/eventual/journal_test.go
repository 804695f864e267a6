package eventual

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// store guards a crdt.Map with a mutex, as the tier does.
type store struct {
	mu sync.Mutex
	m  *crdt.Map
}

func (s *store) all() (rs []*crdt.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.m.All(func(r *crdt.Record) bool { rs = append(rs, r); return true })
	return rs
}

func (s *store) put(j *journal, r *crdt.Record) {
	s.mu.Lock()
	s.m.Merge(r)
	j.append([]*crdt.Record{r}, true)
	s.mu.Unlock()
	<-time.After(2 * flushOwn)
}

// unlimitedDisk returns a disk that does not report its free space.
func unlimitedDisk() *freespace.Watch {
	return &freespace.Watch{Space: func() (uint64, uint64, error) {
		return 0, 0, errors.ErrUnsupported
	}}
}

func record(path string, seq uint64) *crdt.Record {
	return &crdt.Record{Path: path, Clock: seq, Origin: crdt.Origin{Name: "m", Incarnation: 1},
		Seq: seq, Data: []byte(path)}
}

// load opens the journal in dir and returns its records.
func load(t *testing.T, dir string) *crdt.Map {
	t.Helper()
	m := crdt.New()
	j, err := openJournal(atomicfile.FS{}, dir, m, unlimitedDisk(), nil, testLogger())
	if err != nil {
		t.Fatal(err)
	}
	if err := j.close(); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestJournalPersistsMissedRecordsAfterDiskRecovers(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		m := crdt.New()
		j, err := openJournal(atomicfile.FS{}, dir, m, unlimitedDisk(), nil, testLogger())
		if err != nil {
			t.Fatal(err)
		}
		s := &store{m: m}
		put := func(r *crdt.Record) { s.put(j, r) }
		var logged bytes.Buffer
		j.log = newLogger(&logged)
		j.start(s.all, nil)
		put(record("/before", 1))
		synctest.Wait()
		j.file.Close()
		put(record("/lost", 2))
		put(record("/lost-too", 3))
		if n := bytes.Count(logged.Bytes(), []byte("records to disk")); n != 1 {
			t.Errorf("logged %d disk errors, want 1: %s", n, &logged)
		}
		<-time.After(2 * retryDisk)
		put(record("/after", 4))
		if err := j.close(); err != nil {
			t.Fatal(err)
		}
	})
	m := load(t, dir)
	for _, path := range []string{"/before", "/lost", "/lost-too", "/after"} {
		if r := m.Get(path); r == nil || string(r.Data) != path {
			t.Errorf("Get(%s) = %v, want the record", path, r)
		}
	}
}

func TestJournalCompactionDropsSupersededRecords(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		m := crdt.New()
		j, err := openJournal(atomicfile.FS{}, dir, m, unlimitedDisk(), nil, testLogger())
		if err != nil {
			t.Fatal(err)
		}
		s := &store{m: m}
		j.start(s.all, nil)
		for i := range 40 {
			r := record("/a", uint64(i+1))
			r.Data = make([]byte, maxBatchBytes)
			s.put(j, r)
		}
		if err := j.close(); err != nil {
			t.Fatal(err)
		}
	})
	info, err := os.Stat(filepath.Join(dir, journalFile))
	if err != nil || info.Size() > minRewrite+2*maxBatchBytes {
		t.Errorf("journal size = %d, %v; want at most %d", info.Size(), err, minRewrite+2*maxBatchBytes)
	}
	if r := load(t, dir).Get("/a"); r == nil || r.Seq != 40 {
		t.Errorf("Get(/a) = %+v, want Seq 40", r)
	}
}

// Truncation at any offset keeps all complete frames. Corruption of any byte before the last frame
// is detected.
func TestJournalToleratesTruncationAndDetectsCorruption(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, journalFile)
	var whole []byte
	var ends []int
	for i := range 3 {
		var err error
		if whole, err = appendFrame(whole,
			&message{records: []*crdt.Record{record(fmt.Sprintf("/%d", i), uint64(i+1))}}); err != nil {
			t.Fatal(err)
		}
		ends = append(ends, len(whole))
	}
	write := func(b []byte) {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for n := range len(whole) + 1 {
		write(whole[:n])
		want, _ := slices.BinarySearch(ends, n+1)
		if got := load(t, dir).Len(); got != want {
			t.Errorf("truncated at %d: got %d records, want %d", n, got, want)
		}
	}
	for at := range whole {
		b := bytes.Clone(whole)
		b[at] ^= 0x40
		write(b)
		err := Check(dir, testLogger())
		if last := at >= ends[1]; (err == nil) != last {
			t.Errorf("byte %d corrupt, frames end at %v: Check() = %v, want an error only before the last frame",
				at, ends, err)
		}
	}
}

// A frame with a newer format version is neither dropped as a torn tail nor reported as corrupt.
func TestJournalWithNewerVersionIsRejected(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, journalFile)
	b, err := appendFrame(nil, &message{records: []*crdt.Record{record("/a", 1)}})
	if err != nil {
		t.Fatal(err)
	}
	body := b[frameHead:]
	if body[1] != version { // the version follows the array header
		t.Fatalf("message starts with %x, want the version in the second byte", body[:2])
	}
	body[1]++
	binary.BigEndian.PutUint32(b[8:], crc32.Checksum(body, castagnoli))
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Check(dir, testLogger()); !errors.Is(err, errVersion) || errors.Is(err, ErrCorrupt) {
		t.Errorf("Check() = %v, want errVersion and not ErrCorrupt", err)
	}
}

func TestStartDeletesFileOfInterruptedCompaction(t *testing.T) {
	dir := t.TempDir()
	leftover := filepath.Join(dir, rewritePrefix+"123456")
	saved := filepath.Join(dir, journalFile+".20260102")
	for _, path := range []string{leftover, saved} {
		if err := os.WriteFile(path, magic, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	faketime.Test(t, func(t *testing.T) { newCluster(t, 1, func(cfg *Config) { cfg.Dir = dir }) })
	if _, err := os.Stat(leftover); err == nil {
		t.Errorf("%s exists after a start, want it deleted", leftover)
	}
	if _, err := os.Stat(saved); err != nil {
		t.Errorf("Stat of an operator's copy = %v, want nil", err)
	}
}
