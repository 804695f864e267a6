package freespace

import (
	"io/fs"
	"os"
)

// UsedBy returns the total size of the files below dir, which may be a symbolic link. It skips
// files that it cannot read.
func UsedBy(dir string) (n int64) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // deleted during the walk
		}
		if f, err := d.Info(); err == nil {
			n += f.Size()
		}
		return nil
	})
	return n
}
