package localtoken

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// RequiredFile is an empty file in a data directory. By default, a process whose directory has this
// file requires a credential from local users. The admin API thus stays closed if its settings move
// from a zoo.cfg to flags, or if an agent that has cached protected data starts without --tls-dir.
const RequiredFile = "local-token-required"

// IsRequired reports whether dir has a RequiredFile.
func IsRequired(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, RequiredFile))
	return dir != "" && err == nil
}

// Require durably creates the RequiredFile, and dir if necessary.
func Require(dir string) error {
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		err = errors.Join(os.WriteFile(filepath.Join(dir, RequiredFile), nil, 0o600),
			atomicfile.SyncDir(dir))
	}
	if err != nil {
		return fmt.Errorf("record in %s that local users need a credential: %w", dir, err)
	}
	return nil
}
