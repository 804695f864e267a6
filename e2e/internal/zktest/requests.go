package zktest

import (
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// Flags of a create request.
const (
	Persistent = 0
	Ephemeral  = 1
	Sequential = 2

	container = 4
	withTTL   = 5
)

// ACL returns an ACL entry.
func ACL(perms int32, scheme, id string) jute.ACL {
	return jute.ACL{Perms: perms, Scheme: jute.NullString{S: scheme, Valid: true}, ID: id}
}

// Create returns a create request. The default ACL is the open one.
func Create(path, data string, flags int32, acl ...jute.ACL) jute.NodeOp {
	if acl == nil {
		acl = []jute.ACL{ACL(31, "world", "anyone")}
	}
	return jute.NodeOp{Op: jute.OpCreate, Path: path, Data: []byte(data), Flags: flags, ACL: acl}
}

// CreateContainer returns a request that creates an empty container.
func CreateContainer(path string) jute.NodeOp {
	op := Create(path, "", container)
	op.Op = jute.OpCreateContainer
	return op
}

// CreateTTL returns a request that creates an empty znode with a TTL.
func CreateTTL(path string, ttl time.Duration) jute.NodeOp {
	op := Create(path, "", withTTL)
	op.Op, op.TTL = jute.OpCreateTTL, ttl.Milliseconds()
	return op
}

// WithNullData returns the request with null data, which differs from empty data.
func WithNullData(op jute.NodeOp) jute.NodeOp {
	op.Data = nil
	return op
}

// Get returns a getData request.
func Get(path string) jute.NodeOp { return jute.NodeOp{Op: jute.OpGetData, Path: path} }

// Set returns an unconditional setData request.
func Set(path, data string) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpSetData, Path: path, Data: []byte(data), Version: -1}
}

// SetACL returns an unconditional setACL request.
func SetACL(path string, acl ...jute.ACL) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpSetACL, Path: path, ACL: acl, Version: -1}
}

// Delete returns an unconditional delete request.
func Delete(path string) jute.NodeOp {
	return jute.NodeOp{Op: jute.OpDelete, Path: path, Version: -1}
}
