package cutover

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// exchange atomically swaps two directory entries.
func exchange(a, b string) error {
	if err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE); err != nil {
		return &os.LinkError{Op: "exchange", Old: a, New: b, Err: err}
	}
	return nil
}

// checkNotMounted rejects a mount point, which cannot be renamed.
func checkNotMounted(path string) error {
	var self, parent unix.Stat_t
	if unix.Lstat(path, &self) == nil && unix.Stat(filepath.Dir(path), &parent) == nil &&
		self.Dev != parent.Dev {
		return fmt.Errorf("%s is a mount point: mount its parent directory instead", path)
	}
	return nil
}

// copyAccess gives dir and its files the owner, the group and the mode of the directory model. Only
// root can change an owner. For other users, it suffices that model's owner can write as a member
// of the group.
func copyAccess(dir string, model fs.FileInfo) (err error) {
	s, ok := model.Sys().(*syscall.Stat_t)
	if !ok {
		return fmt.Errorf("read the owner of %s: %w", model.Name(), errors.ErrUnsupported)
	}
	self, uid, gid := os.Geteuid(), int(s.Uid), int(s.Gid)
	mode := model.Mode() & (fs.ModePerm | fs.ModeSetgid | fs.ModeSticky)
	refuse := func(cause error) error {
		return fmt.Errorf("user %d cannot recreate %s (owner %d:%d, mode %o) for ZooKeeper: %w: run \"strata migrate run\" as root or as ZooKeeper's user",
			self, model.Name(), s.Uid, gid, mode.Perm(), cause)
	}
	isOwner := uid == self
	if !isOwner && self != 0 {
		if mode&0o070 != 0o070 || !mayBeMember(uid, gid) {
			return refuse(errors.New("the owner has no write access through the group"))
		}
		uid = self
	}
	root, err := os.OpenRoot(dir) // the parent's owner may replace paths with links
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return err
	}
	apply := func(name string, mode fs.FileMode) error {
		// The owner needs no access through the group, and may be unable to set it.
		if err := root.Lchown(name, uid, gid); err != nil && !isOwner {
			return refuse(err)
		}
		return root.Chmod(name, mode)
	}
	for _, e := range entries {
		if err := apply(e.Name(), mode&0o666); err != nil {
			return err
		}
	}
	return apply(".", mode)
}

// mayBeMember returns false if the system's user database shows that a user is not in a group.
func mayBeMember(uid, gid int) bool {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil || uid == 0 {
		return true
	}
	groups, err := u.GroupIds()
	return err != nil || slices.Contains(groups, strconv.Itoa(gid))
}
