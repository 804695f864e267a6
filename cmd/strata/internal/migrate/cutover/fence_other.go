//go:build !linux

package cutover

import (
	"errors"
	"fmt"
	"io/fs"
)

func exchange(_, _ string) error {
	return fmt.Errorf("%w: fencing a directory requires Linux", errors.ErrUnsupported)
}

func checkNotMounted(string) error { return nil }

func copyAccess(string, fs.FileInfo) error { return nil }
