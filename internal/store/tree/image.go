package tree

import (
	"errors"
	"io"

	"github.com/strata-coord/strata/tiers"
)

// Image is a decoded and verified snapshot that has not been installed in a tree.
type Image struct{ l *loader }

// ReadImage decodes a snapshot from r and reads no further than its end. It returns ErrCorrupt,
// which also wraps ErrChecksum after a checksum mismatch, ErrVersion, or an error from r.
func ReadImage(r io.Reader) (*Image, error) { return ReadImageWithin(r, 0) }

// ErrImageTooLarge indicates that a snapshot needs more memory than the caller allows.
var ErrImageTooLarge = errors.New("the snapshot does not fit in memory")

// ReadImageWithin is like ReadImage, but stops decoding and returns ErrImageTooLarge once the state
// exceeds maxFootprint bytes, unless that is 0. See Tree.Footprint.
func ReadImageWithin(r io.Reader, maxFootprint int64) (*Image, error) {
	l := newLoader()
	l.maxFootprint = maxFootprint
	if err := l.load(r); err != nil {
		return nil, err
	}
	return &Image{l}, nil
}

// Zxid returns the zxid of the last transaction in the decoded snapshot.
func (im *Image) Zxid() tiers.Zxid { return im.l.zxid }

// Level returns the feature level of the cluster at the time of the snapshot.
func (im *Image) Level() Level { return im.l.level }

// At returns the timestamp of the last log entry in the decoded snapshot in Unix milliseconds, or 0
// if there is none.
func (im *Image) At() int64 { return im.l.at }

// Stats returns the size statistics of the decoded snapshot, such as its number of znodes.
func (im *Image) Stats() Stats { return im.l.stats() }

// Tree returns a new tree that takes ownership of the decoded snapshot. The Image must not be used
// afterwards.
func (im *Image) Tree() *Tree {
	t := New()
	t.content = im.l.content
	t.summary.update(&t.content)
	return t
}
