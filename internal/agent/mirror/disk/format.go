package disk

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// format is the first line of every file, and contains the format version. It is followed by
// blocks:
//
//	length  4 bytes, big-endian: the length of the records
//	sum     4 bytes, big-endian: CRC-32C of all blocks so far, excluding their sums
//	records encoded by internal/wire
//
// The first block is an origin. In a subtree file, a header and the znodes follow. In the index,
// the checkpoints follow.
const format = "strata mirror 1\n"

var (
	errCorrupt = errors.New("cache file is corrupt")
	errFormat  = errors.New("cache file has an unsupported format, written by another release")
)

// origin identifies the cluster and identity that a file's data came from. It includes the routes,
// which are needed to serve the data without a member.
type origin struct {
	_msgpack struct{} `msgpack:",as_array"`
	Cluster  string
	Who      string
	Members  []string // the members' addresses
	Routes   []route
}

type route struct {
	_msgpack struct{} `msgpack:",as_array"`
	Prefix   string
	Contract tiers.Contract // encoded as a map keyed by field name
}

// header describes the subtree in a file.
type header struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Note       checkpoint
	Replicated bool
	Whole      bool
	Znodes     int
}

// checkpoint is the stored form of a [Point], which describes the version and age of a cached
// subtree.
type checkpoint struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Sum      uint64
	From     []byte
	Zxid     int64
	Fresh    sleepclock.Moment
}

type znode struct {
	_msgpack                          struct{} `msgpack:",as_array"`
	Path                              string
	Data                              []byte
	ACL                               []grant // empty means the open ACL
	Czxid, Mzxid, Pzxid, Ctime, Mtime int64
	Version, Cversion, Aversion       int32
	Owner                             int64
	Length, Children                  int32
}

type grant struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Perms      int32
	Scheme, ID string
}

func znodeOf(c *tiers.Change) znode {
	s := &c.Stat
	z := znode{
		Path: c.Path, Data: c.Data, Czxid: int64(s.Czxid), Mzxid: int64(s.Mzxid),
		Pzxid: int64(s.Pzxid), Ctime: s.Ctime, Mtime: s.Mtime, Version: s.Version,
		Cversion: s.Cversion, Aversion: s.Aversion, Owner: int64(s.EphemeralOwner),
		Length: s.DataLength, Children: s.NumChildren,
	}
	if !slices.Equal(c.ACL, tiers.OpenACL) {
		for _, e := range c.ACL {
			z.ACL = append(z.ACL, grant{Perms: int32(e.Perms), Scheme: e.Who.Scheme, ID: e.Who.ID})
		}
	}
	return z
}

func (z *znode) change() tiers.Change {
	c := tiers.Change{Path: z.Path, Data: z.Data, ACL: tiers.OpenACL, Stat: tiers.Stat{
		Czxid: tiers.Zxid(z.Czxid), Mzxid: tiers.Zxid(z.Mzxid), Pzxid: tiers.Zxid(z.Pzxid),
		Ctime: z.Ctime, Mtime: z.Mtime, Version: z.Version, Cversion: z.Cversion,
		Aversion: z.Aversion, EphemeralOwner: tiers.SessionID(z.Owner), DataLength: z.Length,
		NumChildren: z.Children,
	}}
	if len(z.ACL) > 0 {
		c.ACL = make([]tiers.ACL, len(z.ACL))
		for i, e := range z.ACL {
			c.ACL[i] = tiers.ACL{
				Perms: tiers.Perm(e.Perms), Who: tiers.Identity{Scheme: e.Scheme, ID: e.ID},
			}
		}
	}
	return c
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// writer writes checksummed blocks to a file. After the first error, it ignores further writes.
type writer struct {
	to  *bufio.Writer
	sum uint32
	n   int64 // bytes written
	err error
}

func newWriter(to io.Writer) *writer {
	w := &writer{to: bufio.NewWriterSize(to, 64<<10), n: int64(len(format))}
	_, w.err = w.to.WriteString(format)
	return w
}

func (w *writer) block(records ...any) {
	if w.err != nil {
		return
	}
	var body []byte
	if body, w.err = wire.Marshal(records...); w.err != nil {
		return
	}
	var head [8]byte
	binary.BigEndian.PutUint32(head[:], uint32(len(body)))
	w.sum = crc32.Update(crc32.Update(w.sum, castagnoli, head[:4]), castagnoli, body)
	binary.BigEndian.PutUint32(head[4:], w.sum)
	if _, w.err = w.to.Write(head[:]); w.err == nil {
		_, w.err = w.to.Write(body)
	}
	w.n += int64(len(head) + len(body))
}

// reader reads and verifies the blocks of a file.
type reader struct {
	file *os.File
	from *bufio.Reader
	sum  uint32
	left int64 // bytes remaining in the file
}

// open opens a cache file and checks its format line. It returns errFormat, errCorrupt or an I/O
// error on failure.
func open(path string) (*reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	r := &reader{file: f, from: bufio.NewReaderSize(f, 64<<10)}
	if err == nil {
		r.left = info.Size() - int64(len(format))
		err = r.begin()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return r, nil
}

func (r *reader) begin() error {
	line := make([]byte, len(format))
	switch _, err := io.ReadFull(r.from, line); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errCorrupt
	case err != nil:
		return err
	case string(line) != format:
		return errFormat
	}
	return nil
}

// block reads the next block.
func (r *reader) block(first any, more ...any) error {
	var head [8]byte
	if r.left < int64(len(head)) {
		return errCorrupt
	}
	if _, err := io.ReadFull(r.from, head[:]); err != nil {
		return err
	}
	r.left -= int64(len(head))
	n := int64(binary.BigEndian.Uint32(head[:]))
	if n > r.left {
		return errCorrupt
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r.from, body); err != nil {
		return err
	}
	r.left -= n
	r.sum = crc32.Update(crc32.Update(r.sum, castagnoli, head[:4]), castagnoli, body)
	if r.sum != binary.BigEndian.Uint32(head[4:]) {
		return errCorrupt
	}
	if err := wire.Unmarshal(body, first, more...); err != nil {
		return fmt.Errorf("%w: %w", errCorrupt, err)
	}
	return nil
}

// end returns errCorrupt if the file has trailing data.
func (r *reader) end() error {
	if r.left > 0 {
		return errCorrupt
	}
	return nil
}
