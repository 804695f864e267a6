package feed

import (
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// imageAge is for how long readers that begin share an image.
	imageAge = 5 * time.Second
	// pieceZnodes is how many znodes are read while a tree does not change.
	chunkZnodes = 128
	// digestShare is about how many znodes a part of a digest has.
	digestShare = 16
	// sharedBytes bounds the batches that an image keeps.
	sharedBytes = 32 << 20
)

// image is the list of what a stream had at a position, in the order of the parts of a digest. It
// never changes, but for shared.
type image struct {
	at      uint64
	created time.Time
	znodes  []imageZnode
	digest  tiers.Digest
	begins  []int // where each part begins in znodes, and the end of the last one
	public  bool

	// shared has the batches of each piece for those who begin with nothing, if public.
	shared []atomic.Pointer[[]*tiers.Batch]
	budget atomic.Int64 // what is left of sharedBytes
}

// drawn is a znode of an image.
type imageZnode struct {
	path string
	znodeSum
}

// draw returns an image of s that is not old, and whose position the tree remembers.
func (f *Feeder) imageOf(s *stream) *image {
	s.imageMu.Lock()
	defer s.imageMu.Unlock()
	f.mu.Lock()
	im := s.image
	if im != nil && time.Since(im.created) < imageAge && !im.sizeChanged(s) && f.historyCovers(im.at) {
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

// outgrown tells that s has so many more znodes now, or fewer, that most parts differ by that
// alone.
func (im *image) sizeChanged(s *stream) bool {
	n := len(im.znodes) - len(s.znodes)
	return max(n, -n) > digestShare+len(s.znodes)/(4*digestShare)
}

// lacks returns the paths from the one at index lo to that before hi.
func (im *image) paths(lo, hi int) []stalePath {
	zs := im.znodes[lo:min(hi, len(im.znodes))]
	paths := make([]stalePath, len(zs))
	for i := range zs {
		paths[i].path = zs[i].path
	}
	return paths
}

// keep keeps the batches of a piece for others, if there is room.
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

// sort brings the znodes into the order of parts, and sums them up.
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

// digestFor sums up what a caller sees.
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

// differing returns the parts of have that differ from what a caller sees, and the paths that
// belong there. all: they are so many that everything may as well begin anew.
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
