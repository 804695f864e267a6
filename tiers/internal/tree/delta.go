package tree

import (
	"encoding/binary"
	"math/bits"
)

// A delta makes the data of a version out of that of the next one, its source. It is a sequence of
// steps:
//
//	2*n, n bytes     take these bytes
//	2*n+1, where     copy n bytes from the source
//
// Numbers are varints. `where` is signed, and counts from the place at which a copy is expected:
// behind the last one, and as many bytes further as were taken since.
//
// The length of deltas decides what is forgotten, so they are a part of the replicated state: every
// member must make the same bytes. Libraries don't promise that from one release, or from one
// processor, to the next.
const (
	minCopy = 4 // bytes: shorter ones are not worth a step
	block   = 8 // bytes that are looked for at once
	// mostBlocks bounds the blocks of a source that are remembered.
	maxBlocks = 1 << 14
)

// differ makes deltas. It has room that is used again.
type differ struct{ at []int32 }

// delta appends the delta from source to target to b.
func (d *differ) delta(b, source, target []byte) []byte {
	w := deltaWriter{b: b, target: target}
	head := commonHead(source, target)
	tail := commonTail(source[head:], target[head:])
	w.copy(0, 0, head)
	d.match(&w, source[:len(source)-tail], target[:len(target)-tail], head)
	w.copy(len(target)-tail, len(source)-tail, tail)
	return w.end()
}

// match finds what source and target have in common behind the head that is the same.
func (d *differ) match(w *deltaWriter, source, target []byte, head int) {
	if len(source)-head < 2*block || len(target)-head < 2*block {
		return
	}
	blocks := len(source) - head - block + 1
	stride := max(4, blocks/maxBlocks)
	shift := 64 - bits.Len(uint(blocks/stride))
	size := 1 << (64 - shift)
	if len(d.at) < size {
		d.at = make([]int32, size)
	}
	at := d.at[:size]
	clear(at)
	hash := func(x uint64) uint64 { return x * 0x9e3779b97f4a7c15 >> shift }
	for i := head; i+block <= len(source); i += stride {
		at[hash(load(source[i:]))] = int32(i + 1)
	}
	missed := 0
	for i := head; i+block <= len(target); {
		x := load(target[i:])
		from := w.from + i - w.done
		if from < head || from+block > len(source) || load(source[from:]) != x {
			from = int(at[hash(x)]) - 1
		}
		if from < 0 || load(source[from:]) != x {
			missed++
			i += 1 + missed>>6 // what is not alike is not looked at byte by byte
			continue
		}
		missed = 0
		n := block + commonHead(source[from+block:], target[i+block:])
		back := commonTail(source[head:from], target[max(w.done, head):i])
		w.copy(i-back, from-back, n+back)
		i += n
	}
}

// deltaWriter writes the steps that make a target.
type deltaWriter struct {
	b      []byte
	target []byte
	done   int // how much of target has its steps
	from   int // where a copy is expected to begin
}

// copy says that n bytes at a place of the target are those at another place of the source.
func (w *deltaWriter) copy(at, from, n int) {
	if n < minCopy {
		return // they go with the bytes around them
	}
	w.take(at)
	w.b = binary.AppendUvarint(w.b, uint64(n)<<1|1)
	w.b = binary.AppendVarint(w.b, int64(from-w.from))
	w.done, w.from = at+n, from+n
}

// take has the bytes of the target up to a place in the delta itself.
func (w *deltaWriter) take(end int) {
	n := end - w.done
	if n == 0 {
		return
	}
	w.b = append(binary.AppendUvarint(w.b, uint64(n)<<1), w.target[w.done:end]...)
	w.done, w.from = end, w.from+n
}

func (w *deltaWriter) end() []byte {
	w.take(len(w.target))
	return w.b
}

// undelta makes the target. ok is false if the delta does not fit to the source.
func applyDelta(delta, source []byte, size int) (target []byte, ok bool) {
	target = make([]byte, 0, size)
	n, ok := deltaSteps(delta, len(source), func(taken []byte, from, n int) {
		if taken == nil {
			taken = source[from : from+n]
		}
		target = append(target, taken...)
	})
	return target, ok && n == size
}

// deltaSteps calls f with the steps: bytes that are taken, or else where in the source how many
// are copied. It returns how long the target is; ok is false if that can't be made out of a source
// of that length.
func deltaSteps(
	delta []byte, source int, f func(taken []byte, from, n int),
) (size int, ok bool) {
	u, from := checkedReader{b: delta}, 0
	for len(u.b) > 0 {
		x := u.number(2*maxChunkBytes + 1)
		n := int(x >> 1)
		if x&1 == 0 {
			if u.bad || n == 0 || n > len(u.b) {
				return 0, false
			}
			f(u.b[:n], 0, n)
			u.b = u.b[n:]
		} else {
			where, width := binary.Varint(u.b)
			if u.bad || width <= 0 || where < int64(-from) || where > int64(source-from-n) {
				return 0, false
			}
			u.b, from = u.b[width:], from+int(where)
			f(nil, from, n)
		}
		from += n
		if size += n; size > maxChunkBytes {
			return 0, false
		}
	}
	return size, true
}

// standsAlone tells that a delta has the whole target in it, and needs no source.
func isSelfContained(delta []byte, size int) bool {
	x, _ := binary.Uvarint(delta)
	return size == 0 || x == uint64(size)<<1
}

func load(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }

// commonHead is how many bytes a and b have in common at their beginnings.
func commonHead(a, b []byte) (n int) {
	most := min(len(a), len(b))
	for n+block <= most {
		if x := load(a[n:]) ^ load(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
		n += block
	}
	for n < most && a[n] == b[n] {
		n++
	}
	return n
}

// commonTail is how many bytes a and b have in common at their ends.
func commonTail(a, b []byte) (n int) {
	most := min(len(a), len(b))
	for n+block <= most {
		x := load(a[len(a)-n-block:]) ^ load(b[len(b)-n-block:])
		if x != 0 {
			return n + bits.LeadingZeros64(x)/8
		}
		n += block
	}
	for n < most && a[len(a)-n-1] == b[len(b)-n-1] {
		n++
	}
	return n
}
