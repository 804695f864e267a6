package tree

import (
	"bytes"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// decodedZnode is a znode record decoded from a snapshot.
type decodedZnode struct {
	path  string
	state stored // zero if the record is invalid
	// The following fields are precomputed during decoding, while the path is still in the CPU
	// cache.
	hash, mark uint32 // hashes of path for the znode table
	slash      int    // index of the last slash in path
	name       uint32 // hash of the base name for the parent's child set
	sum        uint64 // the znode's term in the checksum
}

// decoder decodes the znode records of a snapshot. Each goroutine needs its own.
type decoder struct {
	znodes *znodeTable // the destination table, used only for its hash seed
	// base, if not nil, holds the znodes that the snapshot replaces, and must not change during a
	// call. Equal znodes share their memory, so that a member rarely holds its data twice.
	base  *znodeTable
	list  []byte // encoding of the last ACL that passed validation
	paths []byte // reused buffer
}

// decodeChunk appends the znodes in a chunk to zs. ok is false if the chunk is malformed or
// contains other kinds of records. The paths of a chunk share one allocation, because they usually
// have similar lifetimes.
func (d *decoder) decodeChunk(payload []byte, zs []decodedZnode) (_ []decodedZnode, ok bool) {
	r := &reader{b: payload}
	paths := d.paths[:0]
	for range r.array(recordFields[recordZnode]) {
		if r.array(1) != recordFields[recordZnode] || r.uint() != recordZnode {
			return zs, false
		}
		paths = append(paths, r.text()...)
		zs = append(zs, decodedZnode{state: stored{packed: r.bytes()}, slash: len(paths)})
	}
	d.paths = paths
	r.end()
	if r.err != nil {
		return zs, false
	}
	all, begin := string(paths), 0
	for i := range zs {
		end := zs[i].slash
		zs[i] = d.validate(all[begin:end], zs[i].state.packed)
		begin = end
	}
	return zs, true
}

// znodeOf decodes a znode record whose kind has already been read.
func (d *decoder) znodeOf(r *reader) decodedZnode {
	path := r.string()
	return d.validate(path, r.bytes())
}

// oldZnodeOf is like znodeOf for snapshot format 1. The record's fields are path, data, acl, kind,
// owner, ttl in ms, czxid, mzxid, pzxid, ctime, mtime, version, aversion and creates.
func (d *decoder) oldZnodeOf(r *reader) decodedZnode {
	path := r.string()
	z := state{data: r.bytes()}
	list, rawKind := r.acl(), r.uint()
	z.owner = tiers.SessionID(r.int())
	z.ttl = r.milliseconds()
	z.czxid, z.mzxid, z.pzxid = tiers.Zxid(r.int()), tiers.Zxid(r.int()), tiers.Zxid(r.int())
	z.ctime, z.mtime = r.int(), r.int()
	z.version, z.aversion, z.creates = r.int32(), r.int32(), r.int32()
	if r.err != nil || rawKind >= uint64(kinds) {
		return decodedZnode{path: path}
	}
	z.kind = kind(rawKind)
	key := ""
	if !isOpen(list) {
		key = string(appendACL(nil, list))
	}
	return d.validate(path, z.pack(key))
}

// validate checks a path and a packed state from a snapshot, and returns them with their hashes.
// The result has a zero state if either is invalid.
func (d *decoder) validate(path string, p packed) decodedZnode {
	if !migration.ValidPath(path) || !p.valid(d.isACL) {
		return decodedZnode{path: path}
	}
	slash := strings.LastIndexByte(path, '/')
	s := d.retain(path, p)
	return decodedZnode{
		path: path, state: s, sum: s.hash(xxhash.Sum64String(path)),
		hash: hashString(path), mark: d.znodes.packed.mark(path),
		slash: slash, name: markOf(d.znodes.packed.seed, path[slash+1:]),
	}
}

// retain returns a state that equals p but does not alias the snapshot.
func (d *decoder) retain(path string, p packed) stored {
	if d.base != nil {
		if old, _ := d.base.get(path); old.equal(stored{packed: p}) {
			return old
		}
	}
	return stored{packed: newPacked(nil, p)}
}

// isACL reports whether list is the canonical encoding of an ACL other than the open one. It caches
// the last valid list, because consecutive znodes usually share an ACL.
func (d *decoder) isACL(list []byte) bool {
	if len(list) > 0 && bytes.Equal(list, d.list) {
		return true
	}
	r := &reader{b: list}
	entries := r.acl()
	r.end()
	if r.err != nil || isOpen(entries) || !bytes.Equal(appendACL(nil, entries), list) {
		return false
	}
	d.list = append(d.list[:0], list...)
	return true
}
