package feed

import (
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// imageAge is how long a listing of a subtree's paths and checksums is reused to synchronize
	// new readers.
	imageAge = 5 * time.Second
	// chunkZnodes is the number of znodes that are read under one acquisition of the tree's lock.
	chunkZnodes = 128
	// digestShare is the approximate number of znodes per bucket of a digest, the list of checksums
	// with which a reader's cache is compared.
	digestShare = 16
	// sharedBytes limits the memory, per subtree listing (image), for batches that are cached so
	// that new readers can share them.
	sharedBytes = 32 << 20
)

// image lists the paths and checksums of all znodes in a subtree at one point in time, grouped by
// digest bucket (see tiers.Digest). It is compared with a new reader's cache to find what to send,
// and is immutable except for its cache of batches.
type image struct {
	at      uint64
	created time.Time
	znodes  []imageZnode
	digest  tiers.Digest
	begins  []int // start of each digest part in znodes, followed by len(znodes)
	public  bool

	// shared caches the batches of each chunk of the subtree, for readers that start with an empty
	// cache. It is used only if everyone may read all of the znodes.
	shared []atomic.Pointer[[]*tiers.Batch]
	budget atomic.Int64 // the unused part of sharedBytes
}

// imageZnode is the path and checksum of one znode in an image.
type imageZnode struct {
	path string
	znodeSum
}

// imageOf returns a listing of the paths and checksums in the subtree of s. It reuses the previous
// listing if that is recent and the tree's History still holds all changes since.
func (f *Feeder) imageOf(s *stream) *image {
	s.imageMu.Lock()
	defer s.imageMu.Unlock()
	f.mu.Lock()
	im := s.image
	if im != nil && time.Since(im.created) < imageAge && !im.sizeChanged(s) &&
		f.historyCovers(im.at) {
		f.mu.Unlock()
		return im
	}
	im = &image{at: f.at, created: time.Now(), public: len(s.restricted) == 0}
	im.znodes = make([]imageZnode, 0, len(s.znodes))
	for path, m := range s.znodes {
		im.znodes = append(im.znodes, imageZnode{path, m})
	}
	f.mu.Unlock()
	im.sort()
	im.shared = make([]atomic.Pointer[[]*tiers.Batch], len(im.znodes)/chunkZnodes+1)
	im.budget.Store(sharedBytes)
	f.mu.Lock()
	s.image = im
	f.mu.Unlock()
	return im
}

// sizeChanged reports whether the subtree has grown or shrunk so much that its cached listing is no
// longer useful for comparing with readers' caches.
func (im *image) sizeChanged(s *stream) bool {
	n := len(im.znodes) - len(s.znodes)
	return max(n, -n) > digestShare+len(s.znodes)/(4*digestShare)
}

// paths returns the paths of the image's znodes with indexes from lo up to, but not including, hi.
func (im *image) paths(lo, hi int) []stalePath {
	zs := im.znodes[lo:min(hi, len(im.znodes))]
	paths := make([]stalePath, len(zs))
	for i := range zs {
		paths[i].path = zs[i].path
	}
	return paths
}

// cacheChunk caches the batches for one chunk of a subtree so that other new readers can reuse
// them, unless that would exceed sharedBytes.
func (im *image) cacheChunk(piece int, bs []*tiers.Batch) {
	size := 0
	for _, b := range bs {
		for i := range b.Changes {
			size += sizeOf(&b.Changes[i])
		}
	}
	if im.budget.Add(-int64(size)) >= 0 {
		im.shared[piece].Store(&bs)
	}
}

// sort groups the listed znodes into buckets by path hash, and computes the checksum of each
// bucket.
func (im *image) sort() {
	im.digest = tiers.NewDigest(len(im.znodes))
	im.begins = make([]int, len(im.digest)+1)
	parts := make([]uint32, len(im.znodes))
	for i := range im.znodes {
		part := im.digest.Part(im.znodes[i].path)
		parts[i] = part
		im.digest[part] += im.znodes[i].sum
		im.begins[part+1]++
	}
	for i := range im.digest {
		im.begins[i+1] += im.begins[i]
	}
	sorted, next := make([]imageZnode, len(im.znodes)), make([]int, len(im.digest))
	copy(next, im.begins)
	for i, part := range parts {
		sorted[next[part]] = im.znodes[i]
		next[part]++
	}
	im.znodes = sorted
}

// digestFor returns the digest of the znodes that caller may see.
func (im *image) digestFor(caller []tiers.Identity) tiers.Digest {
	if im.public {
		return im.digest
	}
	d := make(tiers.Digest, len(im.digest))
	for part := range d {
		for _, z := range im.znodes[im.begins[part]:im.begins[part+1]] {
			if z.class.visibility(caller) != hidden {
				d[part] += z.sum
			}
		}
	}
	return d
}

// differing compares the bucket checksums of a reader's cache with those of the znodes that the
// reader may see. It returns the buckets that differ and the paths in them. The boolean is true if
// more than half differ, in which case the reader should reload everything.
func (im *image) differing(
	have tiers.Digest, caller []tiers.Identity,
) (parts []uint32, paths []stalePath, all bool) {
	is := im.digestFor(caller)
	n := min(len(have), len(is))
	differs := make([]bool, n)
	which := have.Folded(n).Differing(is.Folded(n))
	if len(which) > n/2 && n > 1 {
		return nil, nil, true
	}
	for _, part := range which {
		differs[part] = true
	}
	for i := range have {
		if differs[i&(n-1)] {
			parts = append(parts, uint32(i))
		}
	}
	for i := range is {
		if differs[i&(n-1)] {
			for _, z := range im.znodes[im.begins[i]:im.begins[i+1]] {
				paths = append(paths, stalePath{path: z.path})
			}
		}
	}
	return parts, paths, false
}
