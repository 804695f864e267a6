package filesync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

var (
	errGroupNotKept = errors.New("cannot keep the file's group")
	errACLNotKept   = errors.New("cannot keep the file's ACL")
)

// ownership is the user and the group of a file. The ID -1 means unspecified.
type ownership struct{ uid, gid int }

// chown gives f the specified IDs, or fails.
func (o ownership) chown(f *os.File) error {
	if o.uid < 0 && o.gid < 0 {
		return nil
	}
	if err := f.Chown(o.uid, o.gid); err != nil {
		return fmt.Errorf("set owner %d:%d from --owner: %w", o.uid, o.gid, err)
	}
	return nil
}

// attributes determine who can access a file or directory.
//
// File sync creates the new version of a file, its backup and its copy for a check, and none of
// them may be open to more users than the original. Each is created for its creator only, which
// also disables the entries that it inherits from its directory's default ACL. applyTo then widens
// the access in an order that never exceeds the final rights: group, ACL, mode, owner.
//
// A process without privileges cannot always reproduce the original:
//
//   - If it cannot set the owner, it remains the owner itself. That gives no other user access.
//   - If it cannot set the group, the group's rights would go to another group. That is an error,
//     unless membership makes no difference.
type attributes struct {
	ownership
	mode fs.FileMode // the permissions; for a directory, also the setgid and sticky bits
	acl  posixACL
	// inheritACL keeps the ACL that the directory provides, for a file without a previous version.
	inheritACL bool
}

func readAttributes(path string) (attributes, error) {
	info, err := os.Stat(path)
	if err != nil {
		return attributes{}, err
	}
	return attributesOf(path, info)
}

// attributesOf returns the attributes of the file at path, which info describes.
func attributesOf(path string, info fs.FileInfo) (a attributes, err error) {
	a = attributes{ownership: ownershipOf(info), mode: info.Mode().Perm()}
	if info.IsDir() {
		a.mode |= info.Mode() & (fs.ModeSetgid | fs.ModeSticky)
	}
	a.acl, err = readACL(path)
	return a, err
}

// withMode returns the attributes as chmod would leave them.
func (a attributes) withMode(mode fs.FileMode) attributes {
	a.mode, a.acl = mode, a.acl.withMode(mode)
	return a
}

func (a attributes) isWorldReadable() bool { return a.mode&0o004 != 0 }

// groupMatters reports whether changing the file's group could change a user's rights.
func (a attributes) groupMatters() bool {
	group, others := a.mode>>3&a.acl.rights(tagGroup), a.mode&0o7
	// A member of a named group with fewer rights would gain those of the file's group.
	return group != others || group&^a.acl.rights(tagNamedGroup) != 0
}

// restricted returns attributes that need neither a group nor an ACL. Users other than the owner
// keep only the rights that all of them have.
func (a attributes) restricted() attributes {
	shared := a.mode & (a.mode >> 3) & a.acl.rights(tagGroup) &
		a.acl.rights(tagNamedUser) & a.acl.rights(tagNamedGroup)
	return attributes{ownership: ownership{a.uid, -1}, mode: a.mode&^0o077 | shared<<3 | shared}
}

// applyTo sets the attributes of f, which only its owner can access so far. That is still so after
// errGroupNotKept or errACLNotKept.
func (a attributes) applyTo(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	current := ownershipOf(info)
	if a.gid >= 0 && a.gid != current.gid {
		if err := f.Chown(-1, a.gid); isChownRefused(err) {
			if a.groupMatters() {
				return fmt.Errorf("%w %d, whose rights differ from those of others: %w: add this user to the group, or choose another group with --owner USER:GROUP",
					errGroupNotKept, a.gid, err)
			}
		} else if err != nil {
			return err
		}
	}
	if !a.inheritACL {
		if err := writeACL(f, a.acl); err != nil {
			return fmt.Errorf("%w: %w", errACLNotKept, err)
		}
	}
	if err := f.Chmod(a.mode); err != nil {
		return err
	}
	if a.uid >= 0 && a.uid != current.uid {
		if err := f.Chown(a.uid, -1); !isChownRefused(err) {
			return err
		}
	}
	return nil
}

// applyOr is like applyTo, but applies fallback if the group or the ACL cannot be kept.
func (a attributes) applyOr(f *os.File, fallback attributes) error {
	err := a.applyTo(f)
	if errors.Is(err, errGroupNotKept) || errors.Is(err, errACLNotKept) {
		return fallback.applyTo(f)
	}
	return err
}

// applyOrRestrict is like applyTo, but reduces access if the group or the ACL cannot be kept.
func (a attributes) applyOrRestrict(f *os.File) error { return a.applyOr(f, a.restricted()) }
