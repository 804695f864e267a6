package filesync

import (
	"errors"
	"os"
	"testing"
)

// The proc file system has no ACLs.
func TestFileSystemWithoutACLs(t *testing.T) {
	f, err := os.Open("/proc/self/status")
	if err != nil {
		t.Skipf("/proc is not mounted: %v", err)
	}
	defer f.Close()
	if acl, err := readACL(f.Name()); acl != "" || err != nil {
		t.Errorf("readACL = %x, %v, want no ACL", acl, err)
	}
	if err := writeACL(f, ""); err != nil {
		t.Errorf("removing the ACL = %v, want success", err)
	}
	if _, err := readACL("/proc/self/missing"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("readACL of a missing file = %v, want ErrNotExist", err)
	}
}
