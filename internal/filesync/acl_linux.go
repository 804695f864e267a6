package filesync

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

const (
	aclAttribute = "system.posix_acl_access"
	maxACLSize   = 64 << 10 // Linux's limit for any extended attribute
)

// isNoACL reports whether err indicates a file without an ACL, or a file system without ACLs.
func isNoACL(err error) bool {
	return errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported)
}

func readACL(path string) (posixACL, error) {
	var buf []byte
	size, err := unix.Getxattr(path, aclAttribute, nil)
	if err == nil {
		buf = make([]byte, maxACLSize) // the ACL may have grown meanwhile
		size, err = unix.Getxattr(path, aclAttribute, buf)
	}
	if isNoACL(err) {
		return "", nil
	} else if err != nil {
		return "", &fs.PathError{Op: "read the ACL of", Path: path, Err: err}
	}
	return posixACL(buf[:size]), nil
}

// writeACL replaces the ACL of f, or removes it if acl is empty.
func writeACL(f *os.File, acl posixACL) error {
	fd := int(f.Fd())
	if acl != "" {
		return unix.Fsetxattr(fd, aclAttribute, []byte(acl), 0)
	}
	// Some file systems and sandboxes refuse the removal even if there is nothing to remove.
	if _, err := unix.Fgetxattr(fd, aclAttribute, nil); isNoACL(err) {
		return nil
	}
	return unix.Fremovexattr(fd, aclAttribute)
}
