// Package zkdata reads and writes the snapshots and transaction logs of ZooKeeper 3.4 to 3.9.
//
// All numbers in these files are big-endian. Buffers, strings and lists start with a 32-bit length,
// which is -1 for null. Memory use is proportional to the uncompressed input: a length is never
// trusted with more than smallField bytes before the data has arrived.
package zkdata

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxField limits the size of a transaction, and of a znode's data or path.
	maxField   = 32 << 20
	smallField = 64 << 10
)

var (
	// ErrCorrupt indicates that a file is corrupt.
	ErrCorrupt = errors.New("file is corrupt")
	// ErrIncomplete indicates that snapshots or transactions are missing.
	ErrIncomplete = errors.New("data is incomplete")
)

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// decoder reads the primitive types. After its first error, it returns zero values.
type decoder struct {
	r   io.Reader
	err error
	buf [8]byte
}

func (d *decoder) fail(err error) {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if d.err == nil {
		d.err = err
	}
}

func (d *decoder) fill(b []byte) []byte {
	if d.err == nil {
		_, err := io.ReadFull(d.r, b)
		d.fail(err)
	}
	if d.err != nil {
		clear(b)
	}
	return b
}

func (d *decoder) bool() bool       { return d.fill(d.buf[:1])[0] != 0 }
func (d *decoder) int32() int32     { return int32(binary.BigEndian.Uint32(d.fill(d.buf[:4]))) }
func (d *decoder) int64() int64     { return int64(binary.BigEndian.Uint64(d.fill(d.buf[:]))) }
func (d *decoder) zxid() tiers.Zxid { return tiers.Zxid(d.int64()) }
func (d *decoder) string() string   { return string(d.buffer()) }

// kind reads the type of a transaction, which is the opcode of its request.
func (d *decoder) kind() jute.Opcode { return jute.Opcode(d.int32()) }

func (d *decoder) buffer() []byte {
	switch n := d.int32(); {
	case d.err != nil || n == -1:
		return nil
	case n < 0 || n > maxField:
		d.fail(corruptf("field length %d is not between 0 and %d", n, maxField))
		return nil
	case n <= smallField:
		return d.fill(make([]byte, n))
	default:
		var b bytes.Buffer
		_, err := io.CopyN(&b, d.r, int64(n))
		d.fail(err)
		return b.Bytes()
	}
}

// list calls element once for each element of a list, until an error occurs.
func (d *decoder) list(element func()) {
	n := d.int32()
	if n < -1 {
		d.fail(corruptf("list length %d is negative", n))
	}
	for ; n > 0 && d.err == nil; n-- {
		element()
	}
}

// acl never returns nil, which denotes an unknown ACL.
func (d *decoder) acl() []tiers.ACL {
	acl := []tiers.ACL{}
	d.list(func() {
		perms := tiers.Perm(d.int32())
		who := tiers.Identity{Scheme: d.string(), ID: d.string()}
		acl = append(acl, tiers.ACL{Perms: perms, Who: who})
	})
	return acl
}
