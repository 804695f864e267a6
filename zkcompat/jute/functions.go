package jute

import "github.com/strata-coord/strata/internal/jute"

// AppendInt appends a 32-bit integer.
func AppendInt(b []byte, v int32) []byte { return jute.AppendInt(b, v) }

// AppendLong appends a 64-bit integer.
func AppendLong(b []byte, v int64) []byte { return jute.AppendLong(b, v) }

// AppendBool appends a boolean.
func AppendBool(b []byte, v bool) []byte { return jute.AppendBool(b, v) }

// AppendBuffer appends v as a length-prefixed buffer. A nil v is encoded as null.
func AppendBuffer(b, v []byte) []byte { return jute.AppendBuffer(b, v) }

// AppendString appends v, which is not null even if it is empty.
func AppendString(b []byte, v string) []byte { return jute.AppendString(b, v) }

// AppendNullString appends v, or null if v is not valid.
func AppendNullString(b []byte, v NullString) []byte { return jute.AppendNullString(b, v) }

// AppendStrings appends a vector of strings. A nil vs is encoded as null.
func AppendStrings(b []byte, vs []string) []byte { return jute.AppendStrings(b, vs) }

// BeginFrame appends space for a frame's length. EndFrame fills it in.
func BeginFrame(b []byte) []byte { return jute.BeginFrame(b) }

// EndFrame fills in the length prefix of the frame b[start:], which BeginFrame started.
func EndFrame(b []byte, start int) []byte { return jute.EndFrame(b, start) }

// OpcodeOf returns the opcode with the given name, ignoring case.
func OpcodeOf(name string) (o Opcode, ok bool) { return jute.OpcodeOf(name) }

// NewDecoder returns a Decoder that reads from b. The byte slices that it returns alias b.
func NewDecoder(b []byte) *Decoder { return jute.NewDecoder(b) }

// AppendACLs appends a vector of ACL entries. A nil vs is encoded as null.
func AppendACLs(b []byte, vs []ACL) []byte { return jute.AppendACLs(b, vs) }

// AppendMulti appends the operations of a multi request.
func AppendMulti(b []byte, ops []NodeOp) []byte { return jute.AppendMulti(b, ops) }

// MultiWrites reports whether the opcode o is allowed in a multi request, ZooKeeper's transaction.
func MultiWrites(o Opcode) bool { return jute.MultiWrites(o) }

// MultiReads reports whether the opcode o is allowed in a multiRead request, ZooKeeper's batch of
// reads.
func MultiReads(o Opcode) bool { return jute.MultiReads(o) }

// NewWatchParts validates the body of a setWatches or setWatches2 request, and returns a reader for
// its watches. The boolean argument selects setWatches2.
func NewWatchParts(d *Decoder, two bool) (*WatchParts, error) {
	return jute.NewWatchParts(d, two)
}
