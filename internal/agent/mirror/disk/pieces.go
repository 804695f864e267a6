package disk

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers"
)

// The chunks of large values are stored so that they need not be fetched again after a restart.
// Each large znode has a directory below piecesDir, which holds the last manifest that was read and
// the chunks that it lists. The manifest and each chunk are immutable files, named like their
// znodes in the cluster, that contain:
//
//	a line with the format version
//	sum   4 bytes, big-endian: CRC-32C of the data
//	data  the znode's data
//
// Files are not synced: a chunk that a crash corrupts is fetched again. Readers also verify every
// chunk against its name, which is its hash.
const (
	piecesDir   = "pieces"
	pieceFormat = "strata piece 1\n"
	// maxChunkBytes limits the total size of the stored chunks of large values. Beyond it, the
	// least recently read values are evicted.
	maxChunkBytes = 1 << 30
	// minFreeBytes is the free disk space below which no more chunks are stored. On a small disk,
	// the threshold is a tenth of its size instead.
	minFreeBytes = 4 << 30
)

// Pieces is the on-disk store for chunks of large values. Its methods are safe for concurrent use.
// A nil Pieces is an empty store.
type Pieces struct {
	dir      string
	log      *slog.Logger
	disk     *Disk
	maxBytes int64 // maxChunkBytes, unless a test overrides it
	// space returns the free and total disk space. It is freespace.Of, unless a test overrides it.
	space func(dir string) (free, total uint64, err error)

	mu     sync.Mutex
	values map[string]*value // the stored values, by directory name; guarded by mu
	size   int64             // total size of all files, in bytes; guarded by mu
	failed bool              // the last write failed and was logged; guarded by mu
}

// value tracks the stored files of one large znode: its chunks, and the manifest that lists them.
type value struct {
	list  string           // file name of the last manifest read; empty if none
	read  time.Time        // when that manifest was read
	needs map[string]bool  // names of the chunks that the manifest lists
	files map[string]int64 // sizes of the stored files, by name
}

// Pieces returns the chunk store in the cache directory.
func (d *Disk) Pieces() *Pieces {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pieces == nil {
		d.pieces = &Pieces{dir: filepath.Join(d.dir, piecesDir), log: d.log, disk: d,
			maxBytes: maxChunkBytes, space: freespace.Of}
		d.pieces.scan()
	}
	return d.pieces
}

// scan builds the in-memory index from the stored files, and removes those that no valid manifest
// lists. It runs before p is shared.
func (p *Pieces) scan() {
	p.values = make(map[string]*value)
	stores, _ := os.ReadDir(p.dir) // an unreadable directory is treated as empty
	for _, s := range stores {
		v := &value{files: make(map[string]int64)}
		files, _ := os.ReadDir(filepath.Join(p.dir, s.Name()))
		for _, f := range files {
			info, err := f.Info()
			if err != nil {
				continue
			}
			v.files[f.Name()] = info.Size()
			p.size += info.Size()
			if at := info.ModTime(); strings.HasPrefix(f.Name(), manifest.ListPrefix) &&
				at.After(v.read) {
				v.list, v.read = f.Name(), at
			}
		}
		p.values[s.Name()] = v
	}
	for store, v := range p.values {
		if data, err := p.load(store, v.list); err != nil || !v.setManifest(data) {
			p.drop(store)
		} else {
			p.removeUnlisted(store, v)
		}
	}
}

// setManifest parses a manifest and records the chunks that it lists. It returns false if the
// manifest is malformed.
func (v *value) setManifest(list []byte) bool {
	pieces, err := manifest.ReadList(list)
	if err != nil {
		return false
	}
	v.needs = make(map[string]bool, len(pieces))
	for _, x := range pieces {
		v.needs[hex.EncodeToString(x.Name[:])] = true
	}
	return true
}

// pieceOf maps the path of a chunk or manifest znode to its directory and file name. ok is false
// for any other path.
func pieceOf(path string) (store, name string, ok bool) {
	rest, ok := strings.CutPrefix(path, tiers.PiecesPath+"/")
	store, name, both := strings.Cut(rest, "/")
	isID := func(text string) bool {
		b, err := hex.DecodeString(text)
		return err == nil && len(b) == len(manifest.ID{}) && text == strings.ToLower(text)
	}
	ok = ok && both && isID(store) && isID(strings.TrimPrefix(name, manifest.ListPrefix))
	return store, name, ok
}

// Get returns the stored data of one chunk of a large value, or of the manifest that lists the
// chunks. It returns false if nothing is stored for path.
func (p *Pieces) Get(path string) ([]byte, bool) {
	store, name, ok := pieceOf(path)
	if p == nil || !ok {
		return nil, false
	}
	p.mu.Lock()
	v := p.values[store]
	ok = v != nil && v.files[name] > 0
	p.mu.Unlock()
	if !ok {
		return nil, false
	}
	data, err := p.load(store, name)
	if err != nil {
		p.Forget(path)
		return nil, false
	}
	if strings.HasPrefix(name, manifest.ListPrefix) {
		p.Keep(path, data) // mark this manifest as the most recently read
	}
	return data, true
}

func (p *Pieces) load(store, name string) ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(p.dir, store, name))
	if err != nil {
		return nil, err
	}
	head := len(pieceFormat) + 4
	if len(b) < head || string(b[:len(pieceFormat)]) != pieceFormat ||
		binary.BigEndian.Uint32(b[head-4:]) != crc32.Checksum(b[head:], castagnoli) {
		return nil, errCorrupt
	}
	return b[head:], nil
}

// Keep stores one chunk of a large value, or the manifest that lists the chunks, under its znode
// path. A chunk is skipped if the value's current manifest does not list it, or if there is no
// space.
func (p *Pieces) Keep(path string, data []byte) {
	store, name, ok := pieceOf(path)
	if p == nil || !ok || !p.disk.canWrite() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.values[store]
	if v == nil {
		v = &value{files: make(map[string]int64)}
	}
	if strings.HasPrefix(name, manifest.ListPrefix) {
		if !v.setManifest(data) {
			return
		}
		v.list, v.read = name, time.Now()
		p.values[store] = v
		p.removeUnlisted(store, v)
	} else if !v.needs[name] {
		return
	}
	err := p.write(store, name, v, data)
	if err != nil && !p.failed {
		p.log.Warn("failed to save chunks of large values to disk; they will be fetched again after a restart", "dir", p.dir, "err", err)
	}
	p.failed = err != nil
}

var errDiskFull = errors.New("the disk is nearly full")

// write stores one chunk or manifest file. The caller must hold p.mu.
func (p *Pieces) write(store, name string, v *value, data []byte) error {
	path := filepath.Join(p.dir, store, name)
	if v.files[name] > 0 { // already stored; a manifest's mtime records its last read
		return os.Chtimes(path, time.Time{}, v.read)
	}
	n := int64(len(pieceFormat) + 4 + len(data))
	if !p.makeRoom(store, n) {
		return nil
	}
	if free, total, err := p.space(p.disk.dir); err == nil && free < min(total/10, minFreeBytes) {
		return errDiskFull
	}
	b := binary.BigEndian.AppendUint32(append(make([]byte, 0, n), pieceFormat...),
		crc32.Checksum(data, castagnoli))
	err := os.WriteFile(path, append(b, data...), 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		if err = errors.Join(makeSubdir(p.dir), makeSubdir(filepath.Dir(path))); err == nil {
			err = os.WriteFile(path, append(b, data...), 0o600)
		}
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(path))
	}
	v.files[name] = n
	p.size += n
	return nil
}

// makeRoom evicts other large values from disk until n more bytes of the given value fit, and
// reports whether it succeeded. The caller must hold p.mu.
func (p *Pieces) makeRoom(store string, n int64) bool {
	for p.size+n > p.maxBytes {
		oldest := ""
		for name, v := range p.values {
			if name != store && (oldest == "" || v.read.Before(p.values[oldest].read)) {
				oldest = name
			}
		}
		if oldest == "" {
			return false
		}
		p.drop(oldest)
	}
	return true
}

// removeUnlisted deletes the stored chunks that are not part of a large value's current version.
// The caller must hold p.mu.
func (p *Pieces) removeUnlisted(store string, v *value) {
	for name := range v.files {
		if name != v.list && !v.needs[name] {
			p.remove(store, name, v)
		}
	}
}

func (p *Pieces) remove(store, name string, v *value) {
	if p.disk.canWrite() {
		// If the file cannot be deleted now, the scan at the next startup deletes it.
		_ = os.Remove(filepath.Join(p.dir, store, name))
	}
	p.size -= v.files[name]
	delete(v.files, name)
}

// drop deletes all files of one value. The caller must hold p.mu.
func (p *Pieces) drop(store string) {
	v := p.values[store]
	for name := range v.files {
		p.remove(store, name, v)
	}
	if p.disk.canWrite() {
		_ = os.Remove(filepath.Join(p.dir, store))
	}
	delete(p.values, store)
}

// Forget deletes the stored chunk or manifest at path, for example because it is corrupt.
func (p *Pieces) Forget(path string) {
	store, name, ok := pieceOf(path)
	if p == nil || !ok {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if v := p.values[store]; v != nil {
		p.remove(store, name, v)
	}
}

// Lists returns, for every stored large value, the znode path of the manifest that lists its
// chunks. The least recently read value comes first.
func (p *Pieces) Lists() (paths []string) {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for store, v := range p.values {
		paths = append(paths, tiers.PiecesPath+"/"+store+"/"+v.list)
	}
	at := func(path string) time.Time {
		store, _, _ := pieceOf(path)
		return p.values[store].read
	}
	slices.SortFunc(paths, func(a, b string) int { return at(a).Compare(at(b)) })
	return paths
}

// Drop deletes the stored chunks of a large value, given the znode path of the manifest that lists
// them. Call it when the cluster has garbage-collected that manifest.
func (p *Pieces) Drop(list string) {
	store, name, ok := pieceOf(list)
	if p == nil || !ok {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if v := p.values[store]; v != nil && v.list == name {
		p.drop(store)
	}
}

// clear deletes all stored chunks, because they belong to a different cluster.
func (p *Pieces) clear() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for store := range p.values {
		p.drop(store)
	}
}
