package filesync

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// content is the desired content of a file. Large values are streamed, not held in memory.
type content struct {
	data      []byte // the content itself, or the manifest of a large value
	largePath string // the znode of a large value; otherwise empty
	protected bool   // derived from a value that is not world-readable

	staged []string // the sorted names of the releases from whose staged values it is derived

	// reads and acls are the inputs for replayFiles. reads omits large values, and those that a
	// rollout is changing.
	reads map[readKey]readResult
	acls  map[string]aclState
}

func (c *content) size() int64 {
	if size, ok := large.Size(c.largePath, c.data); ok {
		return size
	}
	return int64(len(c.data))
}

// rehashInterval is how often a large file is hashed again to detect edits, as long as its inode,
// size and mtime are unchanged.
const rehashInterval = time.Hour

// verification records when a file was last found equal to a large znode value, to avoid hashing it
// on every sync.
type verification struct {
	manifest []byte
	info     fs.FileInfo
	at       time.Time
}

// matches reports whether the file, described by info, has content c.
func (f *managedFile) matches(
	ctx context.Context, t tiers.Tier, info fs.FileInfo, c content,
) (bool, error) {
	if info.Size() != c.size() {
		return false, nil
	}
	if c.largePath == "" {
		actual, err := os.ReadFile(f.File)
		return bytes.Equal(actual, c.data), err
	}
	if v := f.verified; bytes.Equal(v.manifest, c.data) && os.SameFile(v.info, info) &&
		v.info.ModTime().Equal(info.ModTime()) && time.Since(v.at) < rehashInterval {
		return true, nil
	}
	file, err := os.Open(f.File)
	if err != nil {
		return false, err
	}
	defer file.Close()
	same, err := large.Same(ctx, t, c.largePath, c.data, file, info.Size())
	if same && err == nil {
		f.verified = verification{c.data, info, time.Now()}
	}
	return same, err
}

// write writes the content to w. For a large value, it reuses the chunks that the existing file
// contains instead of downloading them.
func (c *content) write(ctx context.Context, t tiers.Tier, w io.Writer, file string) error {
	if c.largePath == "" {
		_, err := w.Write(c.data)
		return err
	}
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return large.Copy(ctx, t, c.largePath, c.data, w, nil, 0)
	} else if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return large.Copy(ctx, t, c.largePath, c.data, w, f, info.Size())
}
