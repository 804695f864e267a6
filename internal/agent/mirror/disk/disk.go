package disk

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

const (
	// Folder is the name of the cache directory that is created in Config.Dir.
	Folder = "mirror"

	indexFile  = "index"
	copyFile   = "copy-"
	lockFile   = "lock"
	asideDir   = "aside" // subdirectory for corrupt files and those of a previous cluster
	tempSuffix = ".next" // suffix of temporary files
)

// Config configures a [Disk]. Dir and Who are required.
type Config struct {
	Dir string
	// Who returns the identity under which this process is known to the cluster.
	Who func() string
	// Members are the configured addresses of the cluster. The stored data is served before a
	// member has been reached only if it was saved with at least one of these addresses.
	Members []string
	Logger  *slog.Logger
}

// Disk is a directory of cached subtrees. Its methods are safe for concurrent use, except that
// Meet, Save, Index, Prune and Close must not run concurrently with each other. A nil Disk is an
// empty cache.
type Disk struct {
	cfg  Config
	dir  string
	log  *slog.Logger
	lock *flock.Flock
	now  func() sleepclock.Moment
	// uncreated is set while a full disk has prevented the creation of dir.
	uncreated atomic.Bool

	// trusted means that the stored data matches the configuration, so it may be served before a
	// member has been reached. It does not change after Open.
	trusted bool
	pin     origin // the cluster that the agent was restricted to at Open; immutable

	mu          sync.Mutex
	origin      origin                // the cluster and identity of the stored data; guarded by mu
	checkpoints map[string]checkpoint // the index's checkpoints, by path; guarded by mu
	files       map[string]fileInfo   // the subtree files, by file name; guarded by mu
	pieces      *Pieces               // created on first use; guarded by mu
}

type fileInfo struct {
	size int64
	at   int64 // modification time, in nanoseconds since the Unix epoch
}

// Copy is a cached subtree as stored in a file.
type Copy struct {
	Cluster    string
	Who        string
	Replicated bool // the zxids belong to the Raft-replicated tree
	Whole      bool // ACLs hid no znode of the subtree from the process that saved it
	Znodes     []*tiers.Change
	Point
}

// Point describes the version of a cached subtree: its checksum, zxid and age, and the token with
// which its change feed can resume. After a crash of the agent, Age counts from the last change
// that it saved.
type Point struct {
	Path string
	Sum  uint64 // checksum of the znodes, as in tiers.Digest
	From tiers.Position
	Zxid tiers.Zxid
	Age  time.Duration // upper bound on the staleness of the data
}

// Open opens the cache directory in cfg.Dir, creating it if necessary. Unusable files are logged
// and ignored rather than reported as errors. On a full disk, the directory is created later.
func Open(cfg Config) (*Disk, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	dir := filepath.Join(cfg.Dir, Folder)
	d := &Disk{
		cfg: cfg, dir: dir, log: cfg.Logger, now: currentMoment, files: make(map[string]fileInfo),
		lock: flock.New(filepath.Join(dir, lockFile), flock.SetPermissions(0o600)),
	}

	if err := os.MkdirAll(dir, 0o700); freespace.IsFull(err) {
		d.log.Warn("the disk cache cannot be created until the disk has space", "dir", dir, "err", err)
		d.uncreated.Store(true)
		return d, nil
	} else if err != nil {
		return nil, fmt.Errorf("create the disk cache directory: %w", err)
	}
	if err := d.acquire(); errors.Is(err, ErrBusy) {
		d.log.Warn("disk cache is locked by another process; using it read-only until that process exits", "dir", dir)
	} else if err != nil {
		d.log.Warn("using the disk cache read-only until it can be locked", "dir", dir, "err", err)
	}

	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read the disk cache directory: %w", err), d.Close())
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), tempSuffix) {
			if d.lock.Locked() { // otherwise another process may be writing it
				_ = os.Remove(filepath.Join(dir, e.Name())) // left by a crash; best effort
			}
		} else if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), copyFile) {
			d.files[e.Name()] = fileInfo{info.Size(), info.ModTime().UnixNano()}
		}
	}

	// readIndex falls back on the listed files, and readPin on the index.
	d.readIndex()
	who := cfg.Who()
	switch {
	case d.origin.Cluster == "":
	case d.origin.Who != who:
		d.log.Warn("ignoring the agent's disk cache because it was written with other credentials", "dir", dir,
			"is", who, "was", d.origin.Who)
	default:
		d.trusted = slices.ContainsFunc(cfg.Members, func(addr string) bool {
			return slices.Contains(d.origin.Members, addr)
		})
	}
	d.readPin()
	return d, nil
}

// canWrite reports whether this process holds the directory's write lock, and tries to acquire it
// if not.
func (d *Disk) canWrite() bool { return d.acquire() == nil }

// acquire takes the directory's write lock unless this process holds it. It returns ErrBusy if
// another process does.
func (d *Disk) acquire() error {
	if d.lock.Locked() {
		return nil
	}
	if d.uncreated.Load() {
		if err := os.MkdirAll(d.dir, 0o700); err != nil {
			return fmt.Errorf("create the disk cache directory: %w", err)
		}
		d.uncreated.Store(false)
	}
	switch locked, err := d.lock.TryLock(); {
	case err != nil:
		return fmt.Errorf("lock the disk cache: %w", err)
	case !locked:
		return ErrBusy
	}
	return nil
}

// makeSubdir creates a directory unless it exists. Unlike os.MkdirAll, it never recreates a data
// directory that has been deleted.
func makeSubdir(path string) error {
	if err := os.Mkdir(path, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// Close releases the write lock, so that another process can take over the directory.
func (d *Disk) Close() error {
	if d == nil {
		return nil
	}
	return d.lock.Close()
}

// Who returns the identity under which this process is currently known to the cluster.
func (d *Disk) Who() string {
	if d == nil {
		return ""
	}
	return d.cfg.Who()
}

// readIndex loads the index. If it is missing or corrupt, the cluster and identity are taken from
// the newest subtree file.
func (d *Disk) readIndex() {
	var notes []checkpoint
	o, err := d.readOrigin(indexFile, func(r *reader) error {
		return cmp.Or(r.block(&notes), r.end())
	})
	if err == nil {
		d.origin, d.checkpoints = *o, make(map[string]checkpoint, len(notes))
		for _, n := range notes {
			d.checkpoints[n.Path] = n
		}
		return
	}
	if !errors.Is(err, fs.ErrNotExist) {
		d.quarantine(indexFile, err)
	}
	names := slices.SortedFunc(maps.Keys(d.files), func(a, b string) int {
		return cmp.Compare(d.files[b].at, d.files[a].at)
	})
	for _, name := range names {
		if o, err := d.readOrigin(name, func(*reader) error { return nil }); err == nil {
			d.origin = *o
			return
		}
	}
}

func (d *Disk) readOrigin(name string, then func(*reader) error) (*origin, error) {
	r, err := open(filepath.Join(d.dir, name))
	if err != nil {
		return nil, err
	}
	defer r.file.Close()
	o := new(origin)
	return o, cmp.Or(r.block(o), then(r))
}

// quarantine moves an unusable cache file to the subdirectory asideDir, so that it is not read
// again.
func (d *Disk) quarantine(name string, why error) {
	aside, err := filepath.Join(d.dir, asideDir), error(nil)
	if d.canWrite() {
		if err = makeSubdir(aside); err == nil {
			err = atomicfile.RenameWithoutSync(filepath.Join(d.dir, name), filepath.Join(aside, name))
		}
	}
	d.mu.Lock()
	delete(d.files, name)
	d.mu.Unlock()
	d.log.Warn("an unusable disk cache file was set aside", "dir", d.dir,
		"file", name, "why", why, "err", err)
}

// Contracts returns the stored consistency guarantees of the cluster's routes, by path prefix, for
// use until a member is reachable. It returns none if the cache was saved under a different
// configuration.
func (d *Disk) Contracts() map[string]tiers.Contract {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.trusted {
		return nil
	}
	all := make(map[string]tiers.Contract, len(d.origin.Routes))
	for _, r := range d.origin.Routes {
		all[r.Prefix] = r.Contract
	}
	return all
}

// Vouches reports whether the cache holds data of the given cluster that was saved under a matching
// configuration. Only such data may be served before a member has been reached.
func (d *Disk) Vouches(cluster string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.trusted && cluster == d.origin.Cluster
}

// Cluster returns the ID of the cluster that the stored data belongs to. It returns "" if the cache
// was saved under a different configuration, so that it cannot be trusted until a member has been
// reached.
func (d *Disk) Cluster() string {
	if d == nil {
		return ""
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.trusted {
		return ""
	}
	return d.origin.Cluster
}

// nameOf returns the file name for a subtree. It is a hash, because a znode path can exceed the
// file name limit.
func nameOf(path string) string {
	sum := sha256.Sum256([]byte(path))
	return copyFile + hex.EncodeToString(sum[:16])
}

// Latest returns the path, among those given, whose stored subtree is the most recent. ok is false
// if none is stored.
func (d *Disk) Latest(paths []string) (latest string, ok bool) {
	if d == nil {
		return "", false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	at := int64(0)
	for _, path := range paths {
		f, there := d.files[nameOf(path)]
		if now := max(f.at, d.checkpoints[path].Fresh.Wall); there && now > at {
			latest, at, ok = path, now, true
		}
	}
	return latest, ok
}

// Load reads the stored subtree at path. It returns nil if there is no usable file, or if the file
// exceeds the given size in bytes.
func (d *Disk) Load(path string, most int64) *Copy {
	if d == nil {
		return nil
	}
	name := nameOf(path)
	d.mu.Lock()
	info, ok := d.files[name]
	noted, known := d.checkpoints[path]
	d.mu.Unlock()
	if !ok || info.size > most {
		return nil
	}
	c, err := d.load(name, path)
	switch {
	case errors.Is(err, fs.ErrNotExist): // another process has removed it
		return nil
	case err != nil:
		d.quarantine(name, err)
		return nil
	case c.Who != d.cfg.Who():
		return nil
	}
	if now := d.now(); known && noted.Sum == c.Sum && now.Since(noted.Fresh) < c.Age {
		c.Point = noted.point(now)
	}
	return c
}

func currentMoment() sleepclock.Moment { return sleepclock.Now(time.Now()) }

func (n *checkpoint) point(now sleepclock.Moment) Point {
	return Point{
		Path: n.Path, Sum: n.Sum, From: n.From, Zxid: tiers.Zxid(n.Zxid), Age: now.Since(n.Fresh),
	}
}

func checkpointOf(p *Point, now sleepclock.Moment) checkpoint {
	return checkpoint{
		Path: p.Path, Sum: p.Sum, From: p.From, Zxid: int64(p.Zxid), Fresh: now.Before(p.Age),
	}
}

func (d *Disk) load(name, path string) (*Copy, error) {
	r, err := open(filepath.Join(d.dir, name))
	if err != nil {
		return nil, err
	}
	defer r.file.Close()
	var o origin
	var h header
	if err := r.block(&o); err != nil {
		return nil, err
	}
	if err := r.block(&h); err != nil {
		return nil, err
	}
	if h.Note.Path != path {
		return nil, fmt.Errorf("%w: the cache file holds a different subtree, %s", errCorrupt, h.Note.Path)
	}
	c := &Copy{
		Cluster: o.Cluster, Who: o.Who, Replicated: h.Replicated, Whole: h.Whole,
		Point: h.Note.point(d.now()),
	}
	var acls acltable.Table
	for len(c.Znodes) < h.Znodes {
		var some []znode
		if err := r.block(&some); err != nil {
			return nil, err
		}
		if len(some) == 0 {
			return nil, errCorrupt
		}
		for i := range some {
			z := some[i].change()
			z.ACL = acls.Share(z.ACL)
			c.Znodes = append(c.Znodes, &z)
		}
	}
	return c, r.end()
}
