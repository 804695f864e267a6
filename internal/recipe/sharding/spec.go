package sharding

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// Limits on a group and its members.
const (
	MaxShards      = 10_000
	MaxSecondaries = 8
	MaxWeight      = 1_000_000
)

// HashName identifies the function [ShardOf] in the stored specification.
const HashName = "fnv1a64-xor32"

// ErrMismatch indicates that a member's specification differs from the stored one.
var ErrMismatch = ctxerr.NewResult("shard configuration does not match the cluster's")

// errOtherLayout refuses the path of a group that lock.Shards has stored. Its workers would contend
// for the same locks, under another coordinator.
var errOtherLayout = fmt.Errorf("%w: the path holds other data, or a group of the removed lock.Shards: stop all workers of that group, and use shard.Join at a new path", ErrMismatch)

// Spec is the stored specification of a group, on which all members and routers must agree.
type Spec struct {
	Shards      int    `json:"shards"`
	Secondaries int    `json:"secondaries"`
	Hash        string `json:"hash"`
}

// Valid reports whether this release supports s.
func (s Spec) Valid() bool {
	return s.Shards >= 1 && s.Shards <= MaxShards && s.Secondaries >= 0 &&
		s.Secondaries <= MaxSecondaries && s.Hash == HashName
}

func (s Spec) String() string {
	return fmt.Sprintf("%d shards, %d secondaries and hash %.40q", s.Shards, s.Secondaries, s.Hash)
}

// DecodeSpec parses the data of the znode at [TablePath].
func DecodeSpec(data []byte) (Spec, error) {
	var s Spec
	if json.Unmarshal(data, &s) != nil {
		return Spec{}, errOtherLayout
	}
	if !s.Valid() {
		return Spec{}, fmt.Errorf("%w: this release does not support %v", ErrMismatch, s)
	}
	return s, nil
}

// ShardOf maps a key to one of count shards.
func ShardOf(key string, count int) int {
	h := fnv1a(key)
	// The low bits of FNV depend only on the low bits of each byte, so fold in the high half.
	return int(uint32(h^h>>32) % uint32(count))
}

// fnv1a is the 64-bit FNV-1a hash. Unlike hash/fnv, it takes a string without copying it.
func fnv1a(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}

// TablePath returns the parent of the shard locks of the group at path.
func TablePath(path string) string { return path + "/shards" }

// LockPath returns the path of a shard's mutex.
func LockPath(path string, shard int) string { return TablePath(path) + "/" + strconv.Itoa(shard) }

// parseShard parses a shard number in canonical form.
func parseShard(name string) (shard int, ok bool) {
	shard, err := strconv.Atoi(name)
	return shard, err == nil && shard >= 0 && shard < MaxShards && strconv.Itoa(shard) == name
}

func encode(v any) []byte {
	data, _ := json.Marshal(v) // the stored types contain only strings and integers
	return data
}
