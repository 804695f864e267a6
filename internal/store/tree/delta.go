package tree

import (
	"encoding/binary"
	"math/bits"
)

// A delta reconstructs the data of an older version (the target) from the data of the next newer
// version (the source). It is a sequence of instructions:
//
//	2*n, n bytes      insert these literal bytes
//	2*n+1, offset     copy n bytes from the source
//
// Numbers are varints. offset is signed and relative to the expected position, which is the end of
// the previous copy plus the number of literal bytes since.
//
// Delta sizes determine which versions are evicted, so they are part of the replicated state and
// every member must produce identical bytes. Compression libraries do not guarantee that across
// releases or CPU architectures, which is why this file has its own encoder.
const (
	minCopy = 4 // shortest match, in bytes, that is worth a copy instruction
	block   = 8 // number of bytes compared or hashed at once
	// maxBlocks limits the number of source positions in the match table.
	maxBlocks = 1 << 14
)

// differ computes deltas. It reuses its hash table between calls.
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

// match emits copy instructions for the blocks that source and target share after their common
// prefix of length head.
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
			i += 1 + missed>>6 // skip ahead faster in data that does not match
			continue
		}
		missed = 0
		n := block + commonHead(source[from+block:], target[i+block:])
		back := commonTail(source[head:from], target[max(w.done, head):i])
		w.copy(i-back, from-back, n+back)
		i += n
	}
}

// deltaWriter encodes the instructions of a delta.
type deltaWriter struct {
	b      []byte
	target []byte
	done   int // length of the prefix of target that is already encoded
	from   int // expected source offset of the next copy
}

// copy emits an instruction that copies n bytes from an offset in the source to an offset in the
// target.
func (w *deltaWriter) copy(at, from, n int) {
	if n < minCopy {
		return // too short; the bytes become part of a literal
	}
	w.take(at)
	w.b = binary.AppendUvarint(w.b, uint64(n)<<1|1)
	w.b = binary.AppendVarint(w.b, int64(from-w.from))
	w.done, w.from = at+n, from+n
}

// take emits the target bytes up to offset end as a literal.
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

// applyDelta reconstructs a target of the given size from source. ok is false if the delta is
// invalid for that source.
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

// deltaSteps calls f for each instruction of a delta, with either the literal bytes to insert or,
// if those are nil, the source offset and length to copy. It returns the size of the target. ok is
// false if the delta is invalid for a source of the given length.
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
		size += n
		if size > maxChunkBytes {
			return 0, false
		}
	}
	return size, true
}

// isSelfContained reports whether a delta contains its whole target as a literal and so needs no
// source.
func isSelfContained(delta []byte, size int) bool {
	x, _ := binary.Uvarint(delta)
	return size == 0 || x == uint64(size)<<1
}

func load(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }

// commonHead returns the length of the common prefix of a and b.
func commonHead(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for n+block <= limit {
		if x := load(a[n:]) ^ load(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
		n += block
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}

// commonTail returns the length of the common suffix of a and b.
func commonTail(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for n+block <= limit {
		x := load(a[len(a)-n-block:]) ^ load(b[len(b)-n-block:])
		if x != 0 {
			return n + bits.LeadingZeros64(x)/8
		}
		n += block
	}
	for n < limit && a[len(a)-n-1] == b[len(b)-n-1] {
		n++
	}
	return n
}
