package tiers

import "math/bits"

const (
	znodesPerBucket  = 16      // target number of znodes in each bucket of a Digest
	maxDigestBuckets = 1 << 16 // maximum length of a Digest
)

// Digest holds checksums of a subtree, so that a cache and its source can find their differences
// without exchanging all znodes. Each znode is assigned to a bucket (a "part") by the hash of its
// path, and each element is the checksum of one bucket. The length is a power of two. A Digest of
// length zero represents an empty subtree.
type Digest []uint64

// NewDigest returns a zeroed digest with a suitable number of buckets for the given number of
// znodes.
func NewDigest(znodes int) Digest {
	parts := min(max(znodes, 1)/znodesPerBucket+1, maxDigestBuckets)
	return make(Digest, 1<<bits.Len(uint(parts-1)))
}

// Valid reports whether the length of d is zero or a power of two of at most 65,536. Call it before
// using a digest received from another process.
func (d Digest) Valid() bool { return len(d) <= maxDigestBuckets && len(d)&(len(d)-1) == 0 }

// Part returns the index of the digest bucket whose checksum covers the znode at path.
func (d Digest) Part(path string) uint32 {
	h := uint32(2166136261) // FNV-1a, inlined because hash/fnv would allocate
	for i := range len(path) {
		h = (h ^ uint32(path[i])) * 16777619
	}
	return h & uint32(len(d)-1)
}

// Add adds a znode to the checksum of its bucket.
func (d Digest) Add(c *Change) { d[d.Part(c.Path)] += c.Sum() }

// Remove subtracts a znode from the checksum of its bucket. c must equal the Change that was added.
func (d Digest) Remove(c *Change) { d[d.Part(c.Path)] -= c.Sum() }

// Folded merges buckets to produce a shorter digest of the same znodes, so that digests of
// different lengths can be compared. The new length must be a power of two. Folded returns d itself
// if d is no longer than that.
func (d Digest) Folded(parts int) Digest {
	if parts >= len(d) {
		return d
	}
	to := make(Digest, parts)
	for i, s := range d {
		to[i&(parts-1)] += s
	}
	return to
}

// Sum returns the checksum of the whole subtree. It does not depend on the number of buckets.
func (d Digest) Sum() (sum uint64) {
	for _, s := range d {
		sum += s
	}
	return sum
}

// Differing compares two digests and returns the indexes of the buckets whose checksums differ. The
// digests must have the same length.
func (d Digest) Differing(from Digest) (parts []uint32) {
	for i, s := range d {
		if s != from[i] {
			parts = append(parts, uint32(i))
		}
	}
	return parts
}

// Sum returns a 64-bit hash of the znode's path and Stat. Data and ACL are not hashed, because any
// change to them also changes the zxids or versions in the Stat.
func (c *Change) Sum() uint64 {
	const prime = 1099511628211
	h := uint64(14695981039346656037) // FNV-1a over the path's bytes, then over 64-bit words
	for i := range len(c.Path) {
		h = (h ^ uint64(c.Path[i])) * prime
	}
	s := &c.Stat
	for _, x := range [...]uint64{
		uint64(s.Czxid), uint64(s.Mzxid), uint64(s.Pzxid), uint64(s.EphemeralOwner),
		uint64(s.Version)<<32 | uint64(uint32(s.Cversion)),
		uint64(s.Aversion)<<32 | uint64(uint32(s.NumChildren)), uint64(s.DataLength),
	} {
		h = (h ^ x) * prime
		h ^= h >> 32
	}
	return h
}
