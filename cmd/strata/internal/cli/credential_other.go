//go:build !linux

package cli

import (
	"errors"
	"os"
)

const hasMemoryFiles = false

func memoryFile([]byte) (*os.File, error) { return nil, errors.ErrUnsupported }
