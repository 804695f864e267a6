package filesync

import (
	"io"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// pendingFile is a hidden temporary file in the directory of its destination.
type pendingFile struct{ file *atomicfile.File }

// newPendingFile creates a temporary file that will replace the given file. Only its owner can
// access it until write has returned and setAccess is called.
func newPendingFile(
	file string, write func(io.Writer) error, setAccess func(*os.File) error,
) (*pendingFile, error) {
	f, err := atomicfile.Create(file, "."+filepath.Base(file)+"*")
	if err != nil {
		return nil, err
	}
	staged := &pendingFile{f}
	if err = write(f); err == nil {
		err = setAccess(f.File)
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

// replaceFile atomically replaces file with the content of r.
func replaceFile(file string, r io.Reader, setAccess func(*os.File) error) error {
	p, err := newPendingFile(file, func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	}, setAccess)
	if err != nil {
		return err
	}
	defer p.discard()
	return p.install()
}

// copyFile atomically replaces dst with a copy of src.
func copyFile(dst, src string, setAccess func(*os.File) error) error {
	f, err := os.Open(src)
	if err != nil {
		return err
	}
	defer f.Close()
	return replaceFile(dst, f, setAccess)
}
