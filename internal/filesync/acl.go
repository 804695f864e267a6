package filesync

import (
	"encoding/binary"
	"io/fs"
)

// posixACL is the access ACL of a file or directory, in the format of Linux's extended attribute:
// a version, and then entries that each have a 16-bit tag, 16 bits of rights and a 32-bit ID, all
// little-endian. It is empty if there is no ACL.
//
// With an ACL, the group bits of the mode are not the rights of the file's group. They are the
// mask, which limits the rights of that group and of all named users and groups. Copying only the
// mode would therefore give the group the rights of the most privileged entry.
type posixACL string

const (
	aclHeaderSize = 4
	aclEntrySize  = 8
)

// The tags of ACL entries.
const (
	tagOwner      = 0x01
	tagNamedUser  = 0x02
	tagGroup      = 0x04
	tagNamedGroup = 0x08
	tagMask       = 0x10
	tagOthers     = 0x20
)

// rights returns the rights that all entries with the tag share, or 0o7 if there is no such entry.
func (a posixACL) rights(tag uint16) fs.FileMode {
	shared := fs.FileMode(0o7)
	for b, i := []byte(a), aclHeaderSize; i+aclEntrySize <= len(b); i += aclEntrySize {
		if binary.LittleEndian.Uint16(b[i:]) == tag {
			shared &= fs.FileMode(binary.LittleEndian.Uint16(b[i+2:]))
		}
	}
	return shared
}

// withMode returns the ACL as chmod would leave it. Linux stores only ACLs that have a mask.
func (a posixACL) withMode(mode fs.FileMode) posixACL {
	rights := map[uint16]fs.FileMode{tagOwner: mode >> 6, tagMask: mode >> 3, tagOthers: mode}
	b := []byte(a)
	for i := aclHeaderSize; i+aclEntrySize <= len(b); i += aclEntrySize {
		if r, ok := rights[binary.LittleEndian.Uint16(b[i:])]; ok {
			binary.LittleEndian.PutUint16(b[i+2:], uint16(r&0o7))
		}
	}
	return posixACL(b)
}
