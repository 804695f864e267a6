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
	"time"

	"github.com/gofrs/flock"

	"github.com/strata-coord/strata/tiers"
)

const (
	// Folder is what is made in Config.Dir.
	Folder = "mirror"

	indexFile  = "index"
	copyFile   = "copy-"
	lockFile   = "lock"
	asideDir   = "aside" // has what was damaged, or another's, until the next such case
	unfinished = ".next" // suffix of temporary files
)

// Config is what a Disk needs. Dir and Who are required.
type Config struct {
	Dir string
	// Who tells as whom the program is known to the cluster.
	Who func() string
	// Members are addresses of the cluster. Without any of those that it had, what is in Dir is not
	// taken for its state before a member says so.
	Members []string
	Logger  *slog.Logger
}

// Disk is a folder with copies. Its methods may be called concurrently, but for those that write:
// Meet, Save, Index, Prune and Close. A nil Disk has nothing, and takes nothing.
type Disk struct {
	cfg  Config
	dir  string
	log  *slog.Logger
	lock *flock.Flock
	now  func() moment

	// trusted: without a member, this is the cluster's state. Constant.
	trusted bool
	pin     origin // as found by Open; constant

	mu     sync.Mutex
	origin origin              // of the index; guarded by mu
	notes  map[string]note     // of the index, by path; guarded by mu
	files  map[string]fileInfo // of copies, by name; guarded by mu
	pieces *Pieces             // made at its first use; guarded by mu
}

type fileInfo struct {
	size int64
	at   int64 // when it was written: nanoseconds since the Unix epoch
}

// Copy is a part of a tree, as a file has it.
type Copy struct {
	Cluster    string
	Who        string
	Replicated bool // as mirror.Config.Replicated tells
	Whole      bool // nothing there was hidden from the program
	Znodes     []*tiers.Change
	Point
}

// Point says how far a copy has come.
type Point struct {
	Path string
	Sum  uint64 // of the znodes, as tiers.Digest has it
	From tiers.Position
	Zxid tiers.Zxid
	Age  time.Duration // at most
}

// Open opens the folder in cfg.Dir, and makes it if there is none. What is wrong with its files is
// logged, and no error.
func Open(cfg Config) (*Disk, error) {
	dir := filepath.Join(cfg.Dir, Folder)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the folder for what is kept on disk: %w", err)
	}
	d := &Disk{
		cfg: cfg, dir: dir, log: cfg.Logger, now: present, files: make(map[string]fileInfo),
		lock: flock.New(filepath.Join(dir, lockFile), flock.SetPermissions(0o600)),
	}
	if !d.writes() {
		d.log.Warn("another process keeps its state here: this one reads it, and keeps its own "+
			"when that one has ended", "dir", dir)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("look at what is kept on disk: %w", err), d.Close())
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), unfinished) {
			if d.lock.Locked() { // otherwise another process may be writing it
				_ = os.Remove(filepath.Join(dir, e.Name())) // left by a crash; best effort
			}
		} else if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), copyFile) {
			d.files[e.Name()] = fileInfo{info.Size(), info.ModTime().UnixNano()}
		}
	}
	d.readIndex()
	who := cfg.Who()
	switch {
	case d.origin.Cluster == "":
	case d.origin.Who != who:
		d.log.Warn("what is kept on disk belongs to another identity, and is not used", "dir", dir,
			"is", who, "was", d.origin.Who)
	default:
		d.trusted = slices.ContainsFunc(cfg.Members, func(addr string) bool {
			return slices.Contains(d.origin.Members, addr)
		})
	}
	d.readPin()
	return d, nil
}

// writes tells whether this process may write, and tries to take over.
func (d *Disk) writes() bool {
	if d.lock.Locked() {
		return true
	}
	locked, err := d.lock.TryLock()
	return err == nil && locked
}

// Close lets others write.
func (d *Disk) Close() error {
	if d == nil {
		return nil
	}
	return d.lock.Close()
}

// Who is as whom the program is known now.
func (d *Disk) Who() string {
	if d == nil {
		return ""
	}
	return d.cfg.Who()
}

// readIndex reads the index. Without one, the latest copy says whose state there is.
func (d *Disk) readIndex() {
	var notes []note
	o, err := d.readOrigin(indexFile, func(r *reader) error {
		return cmp.Or(r.block(&notes), r.end())
	})
	if err == nil {
		d.origin, d.notes = *o, make(map[string]note, len(notes))
		for _, n := range notes {
			d.notes[n.Path] = n
		}
		return
	}
	if !errors.Is(err, fs.ErrNotExist) {
		d.putAside(indexFile, err)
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

// putAside keeps a file that can't be used from being read again.
func (d *Disk) putAside(name string, why error) {
	aside, err := filepath.Join(d.dir, asideDir), error(nil)
	if d.writes() {
		if err = os.MkdirAll(aside, 0o700); err == nil {
			err = os.Rename(filepath.Join(d.dir, name), filepath.Join(aside, name))
		}
	}
	d.mu.Lock()
	delete(d.files, name)
	d.mu.Unlock()
	d.log.Warn("a file of what is kept on disk can't be used, and is set aside", "dir", d.dir,
		"file", name, "why", why, "err", err)
}

// Contracts are those that the cluster's paths had, by prefix. None: without a member, nothing can
// be served.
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

// Vouches tells whether state of a cluster is that of the cluster to use, before any member was
// reached.
func (d *Disk) Vouches(cluster string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.trusted && cluster == d.origin.Cluster
}

// Cluster names the cluster whose state this is, if that counts before any member was reached.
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

// nameOf is the name of the file of a copy: paths may be longer than names.
func nameOf(path string) string {
	sum := sha256.Sum256([]byte(path))
	return copyFile + hex.EncodeToString(sum[:16])
}

// Latest returns the one of the paths whose copy was up to date last; false: there is none.
func (d *Disk) Latest(paths []string) (latest string, ok bool) {
	if d == nil {
		return "", false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	at := int64(0)
	for _, path := range paths {
		f, there := d.files[nameOf(path)]
		if now := max(f.at, d.notes[path].Fresh.Wall); there && now > at {
			latest, at, ok = path, now, true
		}
	}
	return latest, ok
}

// Load returns the copy of a path; nil if there is none, or if its file is longer than most, in
// bytes.
func (d *Disk) Load(path string, most int64) *Copy {
	if d == nil {
		return nil
	}
	name := nameOf(path)
	d.mu.Lock()
	info, ok := d.files[name]
	noted, known := d.notes[path]
	d.mu.Unlock()
	if !ok || info.size > most {
		return nil
	}
	c, err := d.load(name, path)
	switch {
	case errors.Is(err, fs.ErrNotExist): // another process has removed it
		return nil
	case err != nil:
		d.putAside(name, err)
		return nil
	case c.Who != d.cfg.Who():
		return nil
	}
	if now := d.now(); known && noted.Sum == c.Sum && now.since(noted.Fresh) < c.Age {
		c.Point = noted.point(now)
	}
	return c
}

func (n *note) point(now moment) Point {
	return Point{
		Path: n.Path, Sum: n.Sum, From: n.From, Zxid: tiers.Zxid(n.Zxid), Age: now.since(n.Fresh),
	}
}

func noteOf(p *Point, now moment) note {
	return note{
		Path: p.Path, Sum: p.Sum, From: p.From, Zxid: int64(p.Zxid), Fresh: now.before(p.Age),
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
		return nil, fmt.Errorf("%w: it has %s", errDamaged, h.Note.Path)
	}
	c := &Copy{
		Cluster: o.Cluster, Who: o.Who, Replicated: h.Replicated, Whole: h.Whole,
		Point: h.Note.point(d.now()),
	}
	for len(c.Znodes) < h.Znodes {
		var some []znode
		if err := r.block(&some); err != nil {
			return nil, err
		}
		if len(some) == 0 {
			return nil, errDamaged
		}
		for i := range some {
			z := some[i].change()
			c.Znodes = append(c.Znodes, &z)
		}
	}
	return c, r.end()
}
