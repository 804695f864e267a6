package reload

import (
	"errors"
	"fmt"
)

// errPipe indicates that a reload was refused. The files are not at fault.
var errPipe = errors.New("is a pipe, which is read only at startup")

// Reporter reports failed reloads to a status page.
type Reporter interface {
	// ReloadErr returns an error while files have changed but cannot be loaded.
	ReloadErr() error
}

// ReloadErr implements Reporter. It first checks the files as Get does, because a process without
// new connections might otherwise never notice the change.
func (v *Value[T]) ReloadErr() error {
	v.Get()
	err := v.Err()
	if err == nil || errors.Is(err, errPipe) {
		return nil
	}
	if isPartial(err) {
		return fmt.Errorf("failed to reload parts of files, so they have no effect and a restart would fail: %w", err)
	}
	return fmt.Errorf("failed to reload files, so their previous contents stay in use and a restart could fail: %w", err)
}
