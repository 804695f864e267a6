package bytesize

import (
	"io/fs"
	"path/filepath"
)

// OfDir returns the size of the files below a directory in bytes, as far as they can be read.
func OfDir(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it may be gone already
		}
		if f, err := d.Info(); err == nil {
			n += f.Size()
		}
		return nil
	})
	return n
}
