package subtree

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/sharding"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// entryOverhead is the memory for one znode in an Archive, without its path.
	entryOverhead = 128
	// defaultMaxIndex limits the memory of an Archive on a member without a memory budget.
	defaultMaxIndex = 1 << 30

	// In the spool, a header precedes each znode. It has the size of the encoded znode, and the ID
	// of its chunk store, which is zero for a znode outside tiers.PiecesPath.
	storeOffset = 4
	headerSize  = storeOffset + len(manifest.ID{})
)

// ErrNotInBackup indicates that a backup has nothing to restore at the requested path.
var ErrNotInBackup = errors.New("the backup has no persistent znode at or below this path")

// Spool is an empty temporary file.
type Spool interface {
	io.Writer
	io.ReaderAt
}

// Archive holds the part of a backup that the restore of a subtree needs. Call Add for each znode
// of the backup, and then Finish.
//
// A chunk can precede the znode that refers to it, so the spool receives all chunks of the backup.
// Finish indexes only those of the subtree, so that memory does not grow with the backup.
type Archive struct {
	prefix string
	spool  Spool
	out    *bufio.Writer
	size   int64  // the number of bytes written to out
	buf    []byte // the encoding of the last znode

	indexBytes, maxIndex int64

	entries    []entry              // sorted by path after Finish, so that parents come first
	stores     map[manifest.ID]bool // the chunk stores of the subtree's large values
	chunks     map[string]extent    // the znodes of those stores; filled by Finish
	summary    backupscan.Summary
	ephemerals int
}

// extent locates an encoded savedZnode in the spool.
type extent struct{ offset, size int64 }

// savedZnode is the form of a znode in the spool.
type savedZnode struct {
	_msgpack struct{} `msgpack:",as_array"`
	Znode    backupscan.Znode
}

// entry is a znode of the subtree, or one of its ancestors.
type entry struct {
	path string
	// extent is zero for a parent that the backup lacks, because eventual znodes do not need one.
	extent
	// counter is the next sequence number at the time of the backup.
	counter     int32
	eventual    bool // it was saved from the eventual tier
	ephemeral   bool
	disposable  bool // the cluster deletes it if it has no children
	hasChildren bool // the restore covers a child
	blocked     bool // it could not be restored, so neither can its descendants
}

// NewArchive returns an Archive for the subtree at prefix. maxIndex limits its memory in bytes; 0
// selects a default.
func NewArchive(prefix string, spool Spool, maxIndex int64) *Archive {
	return &Archive{
		prefix: prefix, spool: spool, out: bufio.NewWriterSize(spool, 1<<16),
		maxIndex: cmp.Or(maxIndex, defaultMaxIndex),
		stores:   make(map[manifest.ID]bool), chunks: make(map[string]extent),
	}
}

// Add stores z if the restore may need it. The argument eventual specifies which tree z is from.
func (a *Archive) Add(z *backupscan.Znode, eventual bool) error {
	if store, isChunk := storeOfChunk(z.Path); isChunk && !eventual {
		_, err := a.write(z, store)
		return err
	}
	related := a.contains(z.Path) || tiers.AtOrBelow(a.prefix, z.Path)
	if !related || tiers.AtOrBelow(z.Path, systemPath) {
		return nil
	}
	if err := a.reserve(z.Path); err != nil {
		return err
	}
	at, err := a.write(z, manifest.ID{})
	if err != nil {
		return err
	}
	if m, isLarge := manifest.Read(z.Path, z.Data); isLarge && a.contains(z.Path) {
		a.stores[m.Store] = true
	}
	a.entries = append(a.entries, entry{
		path: z.Path, extent: at, counter: z.Counter, eventual: eventual,
		ephemeral: z.Stat.EphemeralOwner != 0,
		// A directory whose ACL was changed is kept for that grant.
		disposable: z.Implicit || z.Container && z.Counter != 0 && z.Stat.Aversion == 0,
	})
	return nil
}

// storeOfChunk returns the ID of the chunk store at or above path, if there is one.
func storeOfChunk(path string) (store manifest.ID, ok bool) {
	below, ok := strings.CutPrefix(path, tiers.PiecesPath+"/")
	name, _, _ := strings.Cut(below, "/")
	if !ok || len(name) != hex.EncodedLen(len(store)) {
		return store, false
	}
	_, err := hex.Decode(store[:], []byte(name))
	return store, err == nil
}

// reserve accounts for the memory that indexes path, or returns tiers.ErrTooLarge.
func (a *Archive) reserve(path string) error {
	a.indexBytes += entryOverhead + int64(len(path))
	if a.indexBytes > a.maxIndex {
		return fmt.Errorf("%w: the subtree's paths need more than %d MiB of memory: restore its children separately",
			tiers.ErrTooLarge, a.maxIndex>>20)
	}
	return nil
}

// write appends z to the spool, and returns its location.
func (a *Archive) write(z *backupscan.Znode, store manifest.ID) (at extent, err error) {
	var header [headerSize]byte
	copy(header[storeOffset:], store[:])
	if a.buf, err = wire.Append(append(a.buf[:0], header[:]...), &savedZnode{Znode: *z}); err == nil {
		at = extent{a.size + int64(headerSize), int64(len(a.buf) - headerSize)}
		binary.BigEndian.PutUint32(a.buf, uint32(at.size))
		_, err = a.out.Write(a.buf)
	}
	if err != nil {
		return extent{}, fmt.Errorf("write the temporary file: %w", err)
	}
	a.size = at.offset + at.size
	return at, nil
}

// indexChunks finds the chunks of the subtree's large values in the spool.
func (a *Archive) indexChunks() error {
	var header [headerSize]byte
	for offset := int64(0); offset < a.size && len(a.stores) > 0; {
		if _, err := a.spool.ReadAt(header[:], offset); err != nil {
			return fmt.Errorf("read the temporary file: %w", err)
		}
		at := extent{offset + int64(headerSize), int64(binary.BigEndian.Uint32(header[:]))}
		offset = at.offset + at.size
		if !a.stores[manifest.ID(header[storeOffset:])] {
			continue
		}
		z, err := a.read(at)
		if err == nil {
			err = a.reserve(z.Path)
		}
		if err != nil {
			return err
		}
		a.chunks[z.Path] = at
	}
	return nil
}

// Finish selects the znodes to restore, given the routes at the time of the backup, which may be
// unknown. It returns ErrNotInBackup if there are none.
func (a *Archive) Finish(summary backupscan.Summary, routes []routing.Route) error {
	if err := a.out.Flush(); err != nil {
		return fmt.Errorf("write the temporary file: %w", err)
	}
	a.summary = summary
	a.entries = slices.DeleteFunc(a.entries, func(e entry) bool {
		if !wasVisible(&e, routes) {
			return true
		}
		if e.ephemeral && a.contains(e.path) {
			a.ephemerals++
		}
		return e.ephemeral
	})
	a.sort()
	a.addMissingParents()
	if err := a.dropShardAssignments(); err != nil {
		return err
	}
	a.dropDisposable()
	if a.find(a.prefix) == nil {
		return ErrNotInBackup
	}
	return a.indexChunks()
}

// wasVisible reports whether the routes led to the tree that e is from. The replicated tree also
// has placeholders, and both trees can have znodes that a route change has hidden.
func wasVisible(e *entry, routes []routing.Route) bool {
	if len(routes) == 0 {
		return true
	}
	tier := clusterconf.Lookup(routes, e.path).Tier
	return routing.IsBuiltIn(tier) && e.eventual == (tier == routing.TierEventual)
}

// contains reports whether path belongs to the subtree, as opposed to its ancestors.
func (a *Archive) contains(path string) bool { return tiers.AtOrBelow(path, a.prefix) }

// sort sorts the entries. Of two with the same path, it keeps the one that was added later, which
// is from the replicated tree.
func (a *Archive) sort() {
	slices.SortFunc(a.entries, func(x, y entry) int {
		return cmp.Or(cmp.Compare(x.path, y.path), cmp.Compare(y.offset, x.offset))
	})
	a.entries = slices.CompactFunc(a.entries, func(x, y entry) bool { return x.path == y.path })
}

// find returns the entry for path, or nil. The entries must be sorted.
func (a *Archive) find(path string) *entry {
	i, found := slices.BinarySearchFunc(a.entries, path,
		func(e entry, path string) int { return cmp.Compare(e.path, path) })
	if !found {
		return nil
	}
	return &a.entries[i]
}

// parent returns the entry of e's parent, or nil for the root.
func (a *Archive) parent(e *entry) *entry {
	if e.path == "/" {
		return nil
	}
	return a.find(tiers.ParentPath(e.path))
}

func (a *Archive) addMissingParents() {
	missing := make(map[string]bool)
	for i := range a.entries {
		for path := a.entries[i].path; path != "/"; {
			path = tiers.ParentPath(path)
			if missing[path] || a.find(path) != nil {
				break
			}
			missing[path] = true
		}
	}
	for path := range missing {
		a.entries = append(a.entries, entry{path: path, eventual: true})
	}
	a.sort()
}

// dropShardAssignments omits the assignments of shard groups. They describe the instances that ran
// at the time, and a running coordinator assumes that it is their only writer.
func (a *Archive) dropShardAssignments() (err error) {
	dropped := make(map[string]bool)
	for i := range a.entries {
		path := a.entries[i].path
		drop := dropped[tiers.ParentPath(path)]
		if group, isNamed := strings.CutSuffix(path, "/assignments"); isNamed && !drop {
			if drop, err = a.isShardGroup(group); err != nil {
				return err
			}
		}
		if drop {
			dropped[path] = true
		}
	}
	a.entries = slices.DeleteFunc(a.entries, func(e entry) bool { return dropped[e.path] })
	return nil
}

func (a *Archive) isShardGroup(path string) (bool, error) {
	table := a.find(sharding.TablePath(path))
	if table == nil {
		return false, nil
	}
	z, err := a.load(table)
	if err != nil {
		return false, err
	}
	_, invalid := sharding.DecodeSpec(z.Data)
	return invalid == nil, nil
}

// dropDisposable omits the znodes that the cluster would delete again, such as the directory of a
// lock. It also sets the fields of the entries that depend on their children.
func (a *Archive) dropDisposable() {
	omitted := func(e entry) bool { return e.disposable && !e.hasChildren }
	for i := range slices.Backward(a.entries) {
		e := &a.entries[i]
		if parent := a.parent(e); parent != nil && !omitted(*e) {
			parent.hasChildren = true
			if parent.eventual { // the eventual tier saves no counters
				parent.counter = max(parent.counter, numberAfter(e.path))
			}
		}
	}
	a.entries = slices.DeleteFunc(a.entries, omitted)
}

// numberAfter returns the sequence number that follows the one at the end of path, or 0 if no
// sequential create can have produced that name.
func numberAfter(path string) int32 {
	const digits = 10
	n, err := strconv.ParseUint(path[max(0, len(path)-digits):], 10, 31)
	if err != nil || n == math.MaxInt32 {
		return 0
	}
	return int32(n) + 1
}

// load returns the znode to restore for e. An ancestor of the subtree has no data. A parent that
// the backup lacks has the ACL of its closest saved ancestor.
func (a *Archive) load(e *entry) (*backupscan.Znode, error) {
	saved := e
	for saved != nil && saved.size == 0 {
		saved = a.parent(saved)
	}
	if saved == nil {
		return &backupscan.Znode{Path: e.path, ACL: tiers.OpenACL}, nil
	}
	z, err := a.read(saved.extent)
	switch {
	case err != nil:
		return nil, err
	case saved != e:
		return &backupscan.Znode{Path: e.path, ACL: z.ACL}, nil
	case !a.contains(e.path):
		z.Data = nil
	}
	return z, nil
}

func (a *Archive) read(at extent) (*backupscan.Znode, error) {
	var saved savedZnode
	b := make([]byte, at.size)
	_, err := a.spool.ReadAt(b, at.offset)
	if err == nil {
		err = wire.UnmarshalKept(b, &saved)
	}
	if err != nil {
		return nil, fmt.Errorf("read the temporary file: %w", err)
	}
	return &saved.Znode, nil
}
