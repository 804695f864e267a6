package filesync

import (
	"fmt"
	"io"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// pendingFile is a hidden temporary file in the directory of its destination.
type pendingFile struct{ file *atomicfile.File }

// newPendingFile creates a temporary file that will replace the given file. Only its owner can read
// it until write returns.
func newPendingFile(file string, p attributes, write func(io.Writer) error) (*pendingFile, error) {
	f, err := atomicfile.Create(file, "."+filepath.Base(file)+"*")
	if err != nil {
		return nil, err
	}
	staged := &pendingFile{f}
	if err = write(f); err == nil && (p.uid >= 0 || p.gid >= 0) {
		if err = f.Chown(p.uid, p.gid); err != nil {
			err = fmt.Errorf("set owner %d:%d: %w", p.uid, p.gid, err)
		}
	}
	if err == nil {
		err = f.Chmod(p.mode)
	}
	if err != nil {
		staged.discard()
		return nil, err
	}
	return staged, nil
}

func (p *pendingFile) name() string { return p.file.Name() }

// install flushes the file and renames it to its destination. On error the destination is
// unchanged, which rollback relies on.
func (p *pendingFile) install() error { return atomicfile.IgnoreDirSync(p.file.Commit()) }

// discard removes the file unless it was installed.
func (p *pendingFile) discard() { _ = p.file.Discard() } // best effort
