//go:build !(linux || darwin || freebsd || windows)

package freespace

import "errors"

// Of returns errors.ErrUnsupported on this platform.
func Of(string) (free, total uint64, err error) { return 0, 0, errors.ErrUnsupported }

func outOfInodes(string) bool { return false }
