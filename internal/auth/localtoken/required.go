package localtoken

import (
	"os"
	"path/filepath"
)

// RequiredFile is an empty file that releases up to 0.11.0 created in the directory of a process
// with protected data. By default, a process whose directory has this file requires a credential
// from local users for every request, so that an upgrade opens no endpoint.
const RequiredFile = "local-token-required"

// IsRequired reports whether dir has a RequiredFile.
func IsRequired(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, RequiredFile))
	return dir != "" && err == nil
}
