package datadir

import (
	"fmt"
	"os"
	"path/filepath"
)

// IsInstance reports whether path is the directory of an instance with Role Auto.
func IsInstance(path string) bool {
	_, err := os.Stat(filepath.Join(path, InstanceFile))
	return err == nil
}

// RoleError returns the error for a data directory that belongs to a node with a different role,
// which owner describes. The error matches ErrForeignDir, but does not include its text.
func RoleError(path, owner, remedy string) error { return &roleError{path, owner, remedy} }

type roleError struct{ path, owner, remedy string }

func (e *roleError) Error() string {
	return fmt.Sprintf("coord: %s is the data directory of %s, and may hold the cluster's data: %s",
		e.path, e.owner, e.remedy)
}

func (e *roleError) Unwrap() error { return ErrForeignDir }
