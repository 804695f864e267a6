package tree

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/strata-coord/strata/tiers"
)

// ChecksumVersion identifies the checksum algorithm. Members compare only checksums of the same
// version. Increment it with any change to what is hashed, to a hash function (hashString included)
// or to the packed encoding.
const ChecksumVersion = 1

// Checksum is a digest of the replicated state. It is a function of the state only, not of the log
// entries or snapshots that produced it. It detects accidents, not forgeries.
//
// It omits state that snapshots do not store, and three kinds of bookkeeping about past writes:
// version histories, the outcome window and seals.
type Checksum struct {
	Znodes   uint64 // paths, data, ACLs and stats
	Sessions uint64 // live sessions, and the number of ended ones
	// Metadata covers the zxid, the time, the feature level, the settings, the cluster's secret,
	// the registered members and their last transaction numbers, and the floor and the size of each
	// change log.
	Metadata uint64
}

// Sum combines the parts of the checksum.
func (c Checksum) Sum() uint64 { return hashWords(c.Znodes, c.Sessions, c.Metadata) }

// checksum returns the checksum of the current state. Each collection keeps the sum of its
// elements' hashes modulo 2^64, so a change subtracts one hash and adds another. The caller must
// hold Tree.mu exclusively.
func (c *content) checksum() Checksum {
	c.hashDeferred()
	return Checksum{
		Znodes:   c.znodeSum,
		Sessions: hashWords(c.sessions.sum, c.sessions.ended.size),
		Metadata: c.logs.hash(hashWords(
			uint64(c.zxid), uint64(c.at), uint64(c.level), c.clusterHash, c.writes.originSum)),
	}
}

// mix is the finalizer of SplitMix64, a bijection in which every input bit affects every output
// bit.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func hashWords(words ...uint64) (h uint64) {
	for _, w := range words {
		h = mix(h + w + 0x9e3779b97f4a7c15)
	}
	return h
}

// minCachedHash is the size in bytes from which a packed znode caches its hash, in the last 8
// bytes of its capacity. Overwriting a large znode then does not read its old data, and a small
// znode needs no additional memory.
const minCachedHash = 96

// newPacked returns the concatenation of head and data. Every contiguous state in a tree must come
// from newPacked. It may overwrite the spare capacity of head.
func newPacked(head, data []byte) packed {
	size := len(head) + len(data)
	capacity := size
	if size >= minCachedHash {
		capacity = (size+7)&^7 + 8 // aligned, so that the hash never spans two cache lines
	}
	if capacity > cap(head) {
		return withCachedHash(append(append(make(packed, 0, capacity), head...), data...))
	}
	// Hashing a new allocation would wait for its cache misses, so hash first and then copy.
	staged := withCachedHash(append(head[:len(head):capacity], data...))[:capacity]
	p := make(packed, len(staged))
	copy(p, staged)
	return p[:size]
}

func withCachedHash(p packed) packed {
	if len(p) >= minCachedHash {
		binary.LittleEndian.PutUint64(p.cachedHash(), xxhash.Sum64(p))
	}
	return p
}

func (p packed) cachedHash() []byte { return p[cap(p)-8 : cap(p)] }

// hash returns the znode's term in the checksum, given the hash of its path. It is 0 if s is zero.
func (s stored) hash(pathHash uint64) uint64 {
	switch {
	case !s.exists():
		return 0
	case s.body != nil:
		if s.body.digest.Load() == 0 {
			s.body.digest.Store(s.digest())
		}
		return mix(pathHash + s.body.digest.Load())
	case len(s.packed) >= minCachedHash:
		return mix(pathHash + binary.LittleEndian.Uint64(s.cachedHash()))
	}
	return mix(pathHash + xxhash.Sum64(s.packed))
}

// hashDeferred adds the states that updateChecksum has deferred to the checksum.
func (c *content) hashDeferred() {
	for path, s := range c.unhashed {
		c.znodeSum += s.hash(xxhash.Sum64String(path))
	}
	c.unhashed = nil
}

// updateChecksum accounts for a change of the znode at path. Hashing a split state reads its whole
// body, so that is deferred until the checksum is needed. A znode is thus hashed once per log entry,
// however often the entry changes it.
func (c *content) updateChecksum(path string, old, now stored) {
	pathHash := xxhash.Sum64String(path)
	if old.body != nil && c.unhashed[path].exists() {
		delete(c.unhashed, path)
	} else {
		c.znodeSum -= old.hash(pathHash)
	}

	switch {
	case now.body == nil:
		c.znodeSum += now.hash(pathHash)
	case c.unhashed == nil:
		c.unhashed = map[string]stored{path: now}
	default:
		c.unhashed[path] = now
	}

	for _, j := range c.journals {
		j.record(path, old)
	}
}

// hash returns the session's term in the checksum. It is 0 if s is nil.
func (s *session) hash(id tiers.SessionID) uint64 {
	if s == nil {
		return 0
	}
	h := hashWords(uint64(id), uint64(s.timeout.Milliseconds()),
		uint64(s.host.Member)<<32|uint64(s.host.Incarnation), uint64(s.since))
	if s.claim != (claim{}) { // only from Level3, so ChecksumVersion is unaffected
		h = hashWords(h, s.claim.connection, uint64(s.claim.since))
	}
	if s.terminating { // only from Level5
		h = hashWords(h)
	}
	return h
}

// hash returns the term of a member's last transaction in the checksum. It is 0 for the zero value.
func (p position) hash(member uint32) uint64 {
	return p.number * (mix(uint64(member)<<32|uint64(p.incarnation)) | 1)
}

// rehashCluster must be called after a change of the secret, the settings or the registered
// members. It uses a cryptographic hash, so that checksums reveal nothing about the secret.
func (c *content) rehashCluster() {
	b := appendString(appendString(nil, string(c.key)), string(c.settings))
	c.registry = make([]numberedMember, 0, len(c.members))
	for _, n := range slices.Sorted(maps.Keys(c.members)) {
		m := c.members[n]
		c.registry = append(c.registry, numberedMember{n, m})
		b = appendString(appendUint(b, uint64(n)), m.Name)
		b = appendUint(append(b, m.Identity[:]...), uint64(m.Rank))
	}
	sum := sha256.Sum256(b)
	c.clusterHash = binary.BigEndian.Uint64(sum[:])
}

// minCheckpoints is the number of recent log entries whose checksums the tree retains at least.
const minCheckpoints = 1 << 14

// checkpoint is the checksum of the state after the log entry with the given index.
type checkpoint struct{ index, sum uint64 }

// Checkpoint records that the current state is the result of the log up to the given index. The
// apply goroutine calls it after each log entry and after Restore.
func (t *Tree) Checkpoint(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.checkpoints) == 2*minCheckpoints {
		t.checkpoints = slices.Delete(t.checkpoints, 0, minCheckpoints)
	}
	t.summary.update(&t.content) // sessions and histories also change without a commit
	sum := t.checksum()
	t.checkpoints = append(t.checkpoints, checkpoint{index, sum.Sum()})
	for _, j := range t.journals {
		j.mark(index, sum)
	}
}

// ChecksumAt returns the Checksum.Sum that was recorded for a log index. It returns false if the
// index is too old, precedes the last restore, or was never passed to Checkpoint.
func (t *Tree) ChecksumAt(index uint64) (sum uint64, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	i, ok := slices.BinarySearchFunc(t.checkpoints, index,
		func(c checkpoint, index uint64) int { return cmp.Compare(c.index, index) })
	if !ok {
		return 0, false
	}
	return t.checkpoints[i].sum, true
}

// Quarantine permanently hides the state from clients, because it differs from that of the other
// members. Reads fail with cause, Walk visits nothing and no watch fires. The tree still applies
// the log, so that it can be compared with the other members.
func (t *Tree) Quarantine(cause error) { t.quarantine.CompareAndSwap(nil, &cause) }

// Quarantined returns the cause that was passed to Quarantine, or nil. It takes no lock.
func (t *Tree) Quarantined() error {
	if cause := t.quarantine.Load(); cause != nil {
		return *cause
	}
	return nil
}
