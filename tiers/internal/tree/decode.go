package tree

import (
	"bytes"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// found is a znode out of a snapshot.
type decodedZnode struct {
	path  string
	state packed // nil: it is none
	// What is known of it while its path is at hand.
	hash, mark uint32 // in the table
	slash      int    // the last one
	name       uint32 // the mark of its name
}

// decoder decodes the znodes of a snapshot, for one goroutine.
type decoder struct {
	znodes *table[string, packed] // that they will come into; only its hashes are used
	list   []byte                 // the last ACL that was found intact, encoded
	paths  []byte                 // room
}

// znodesOf appends those of a chunk that has nothing else; ok is false when it has, or is damaged.
// Their paths share one piece of memory, as they mostly live and end together.
func (d *decoder) decodeChunk(payload []byte, zs []decodedZnode) (_ []decodedZnode, ok bool) {
	r := &reader{b: payload}
	paths := d.paths[:0]
	for range r.array(recordFields[recordZnode]) {
		if r.array(1) != recordFields[recordZnode] || r.uint() != recordZnode {
			return zs, false
		}
		paths = append(paths, r.text()...)
		zs = append(zs, decodedZnode{state: r.bytes(), slash: len(paths)})
	}
	d.paths = paths
	if r.end(); r.err != nil {
		return zs, false
	}
	all, begin := string(paths), 0
	for i := range zs {
		end := zs[i].slash
		zs[i] = d.validate(all[begin:end], zs[i].state)
		begin = end
	}
	return zs, true
}

// znodeOf reads the record of a znode, behind its kind.
func (d *decoder) znodeOf(r *reader) decodedZnode {
	path := r.string()
	return d.validate(path, r.bytes())
}

// oldZnodeOf is znodeOf for the record of format 1: path, data, acl, kind, owner, ttl in ms, czxid,
// mzxid, pzxid, ctime, mtime, version, aversion, creates.
func (d *decoder) oldZnodeOf(r *reader) decodedZnode {
	path := r.string()
	z := state{data: r.bytes()}
	list, what := r.acl(), r.uint()
	z.owner = tiers.SessionID(r.int())
	z.ttl = r.milliseconds()
	z.czxid, z.mzxid, z.pzxid = tiers.Zxid(r.int()), tiers.Zxid(r.int()), tiers.Zxid(r.int())
	z.ctime, z.mtime = r.int(), r.int()
	z.version, z.aversion, z.creates = r.int32(), r.int32(), r.int32()
	if r.err != nil || what >= uint64(kinds) {
		return decodedZnode{path: path}
	}
	z.kind = kind(what)
	key := ""
	if !isOpen(list) {
		key = string(appendACL(nil, list))
	}
	return d.validate(path, z.pack(key))
}

// look makes a znode of a path and a state in a chunk.
func (d *decoder) validate(path string, p packed) decodedZnode {
	if !tiers.ValidPath(path) || !p.valid(d.isACL) {
		return decodedZnode{path: path}
	}
	slash := strings.LastIndexByte(path, '/')
	return decodedZnode{
		path: path, state: bytes.Clone(p),
		hash: hashString(path), mark: d.znodes.mark(path),
		slash: slash, name: markOf(d.znodes.seed, path[slash+1:]),
	}
}

// isACL tells whether an encoded ACL is one that a packed state may name. Most are like the one
// before.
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
