package tree

import (
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/strata-coord/strata/tiers"
)

const (
	// Buckets is the number of parts into which a Listing divides the znodes.
	Buckets = shards
	// maxJournalBytes limits the memory that one Journal retains.
	maxJournalBytes = 256 << 20
	// journalRecordBytes is the approximate size of a journal's record, without path and state.
	journalRecordBytes = 48
)

var (
	errJournalFull     = errors.New("too much data was written during the comparison")
	errJournalReplaced = errors.New("a snapshot or backup replaced the tree during the comparison")
	errJournalIndex    = errors.New("the state at the requested log index is not available")
)

// Journal records the previous state of each znode that changes, so that the tree can be listed as
// of an earlier log index without pausing writes. Members can thus start at different indexes and
// agree on a common one afterwards. Unlike a Snapshot, a Journal does not delay Raft snapshots.
//
// It is safe for concurrent use. The caller must call Close.
type Journal struct {
	t *Tree
	// The following fields are guarded by Tree.mu.
	undo  []entry[string, stored] // previous states in the order of the changes; zero if created
	marks []journalMark
	bytes int
}

// journalMark is a checkpoint within a Journal.
type journalMark struct {
	index    uint64
	checksum Checksum
	changes  int // length of Journal.undo at the checkpoint
}

// OpenJournal starts recording changes.
func (t *Tree) OpenJournal() *Journal {
	t.mu.Lock()
	defer t.mu.Unlock()
	j := &Journal{t: t}
	t.journals = append(t.journals, j)
	// If the checksums differ, an entry is being applied, and its checkpoint will be the first.
	if n, sum := len(t.checkpoints), t.checksum(); n > 0 && t.checkpoints[n-1].sum == sum.Sum() {
		j.mark(t.checkpoints[n-1].index, sum)
	}
	return j
}

func (j *Journal) record(path string, old stored) {
	if j.reserve(len(path) + old.encodedLen()) {
		j.undo = append(j.undo, entry[string, stored]{old, path})
	}
}

func (j *Journal) mark(index uint64, sum Checksum) {
	if j.reserve(0) {
		j.marks = append(j.marks, journalMark{index, sum, len(j.undo)})
	}
}

// reserve accounts for a record of the given size, and reports whether it fits.
func (j *Journal) reserve(size int) bool {
	if j.bytes <= maxJournalBytes {
		j.bytes += journalRecordBytes + size
	}
	return j.bytes <= maxJournalBytes
}

// First returns the lowest log index that List accepts. It returns 0 until the log entry that was
// being applied during OpenJournal is complete.
func (j *Journal) First() uint64 {
	j.t.mu.RLock()
	defer j.t.mu.RUnlock()
	if len(j.marks) == 0 {
		return 0
	}
	return j.marks[0].index
}

// Close stops recording and releases the records. Further calls do nothing.
func (j *Journal) Close() {
	j.t.mu.Lock()
	defer j.t.mu.Unlock()
	j.t.journals = slices.DeleteFunc(j.t.journals, func(x *Journal) bool { return x == j })
	j.undo, j.marks = nil, nil
}

// Listing holds the znodes of a tree as of one log index. It is immutable.
type Listing struct {
	// Checksum has its Znodes part recomputed from the stored data. It is the sum of BucketSums.
	Checksum   Checksum
	BucketSums [Buckets]uint64
	buckets    [Buckets][]entry[string, stored]
}

// List returns the znodes as of a log index that the tree has applied. It holds the tree's read
// lock only while it collects each bucket.
func (j *Journal) List(index uint64) (*Listing, error) {
	t, l := j.t, new(Listing)
	for i := range l.buckets {
		t.mu.RLock()
		l.buckets[i] = t.znodes.appendShard(nil, i)
		t.mu.RUnlock()
	}
	undo, sum, err := j.since(index)
	if err != nil {
		return nil, err
	}
	previous := make(map[string]stored)
	for _, e := range slices.Backward(undo) {
		previous[e.key] = e.value
	}
	for i := range l.buckets {
		l.buckets[i] = slices.DeleteFunc(l.buckets[i], func(e entry[string, stored]) bool {
			_, changed := previous[e.key]
			return changed
		})
	}
	for path, p := range previous {
		if i := hashString(path) % Buckets; p.exists() {
			l.buckets[i] = append(l.buckets[i], entry[string, stored]{p, path})
		}
	}
	l.Checksum = Checksum{Sessions: sum.Sessions, Metadata: sum.Metadata}
	for i, bucket := range l.buckets {
		for _, e := range bucket {
			l.BucketSums[i] += mix(xxhash.Sum64String(e.key) + e.value.digest())
		}
		l.Checksum.Znodes += l.BucketSums[i]
	}
	return l, nil
}

// since returns the changes after a log index, and the checksum at that index.
func (j *Journal) since(index uint64) ([]entry[string, stored], Checksum, error) {
	j.t.mu.RLock()
	defer j.t.mu.RUnlock()
	i := slices.IndexFunc(j.marks, func(m journalMark) bool { return m.index == index })
	switch {
	case !slices.Contains(j.t.journals, j):
		return nil, Checksum{}, errJournalReplaced
	case j.bytes > maxJournalBytes:
		return nil, Checksum{}, errJournalFull
	case i < 0:
		return nil, Checksum{}, errJournalIndex
	}
	return j.undo[j.marks[i].changes:], j.marks[i].checksum, nil
}

// maxListedPath is the length in bytes at which a ZnodeDigest's path is truncated.
const maxListedPath = 1024

// ZnodeDigest describes a znode without its data. The field order is part of the wire format.
type ZnodeDigest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string   // ends in "..." if it was truncated
	// These are the hashes of the complete path, the data, the ACL and the whole state.
	PathHash, DataHash, ACLHash, Hash uint64

	Mzxid   tiers.Zxid
	Version int32
	Size    int
}

// Bucket describes the znodes in bucket i, which must be less than Buckets, in no particular order.
func (l *Listing) Bucket(i int) []ZnodeDigest {
	digests := make([]ZnodeDigest, len(l.buckets[i]))
	for n, e := range l.buckets[i] {
		var z state
		e.value.unpack(&z)
		digests[n] = ZnodeDigest{
			Path: e.key, PathHash: xxhash.Sum64String(e.key), DataHash: xxhash.Sum64(z.data),
			ACLHash: xxhash.Sum64String(e.value.encodedACL()), Hash: e.value.digest(),
			Mzxid: z.mzxid, Version: z.version, Size: len(z.data),
		}
		if len(e.key) > maxListedPath {
			digests[n].Path = e.key[:maxListedPath] + "..."
		}
	}
	return digests
}
