package disk

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// blockSize is about what a block of znodes has, in bytes.
const blockSize = 256 << 10

// Cluster is what is known of the cluster that copies are of.
type Cluster struct {
	Name      string
	Who       string   // as Config.Who tells
	Members   []string // addresses
	Contracts map[string]tiers.Contract
}

// ErrBusy: another process writes into the folder.
var ErrBusy = errors.New("another process keeps its state there")

// Meet notes which cluster there is now. What the folder has of another one, or of another
// identity, is set aside. It tells whether there is anything new to be noted by Index.
func (d *Disk) Meet(c *Cluster) (news bool, err error) {
	if !d.writes() {
		return false, ErrBusy
	}
	// Where the program begins may be a relay, which is not among the members.
	is := origin{Cluster: c.Name, Who: c.Who, Members: slices.Clone(c.Members)}
	for _, addr := range d.cfg.Members {
		if !slices.Contains(is.Members, addr) {
			is.Members = append(is.Members, addr)
		}
	}
	for _, prefix := range slices.Sorted(maps.Keys(c.Contracts)) {
		is.Routes = append(is.Routes, route{Prefix: prefix, Contract: c.Contracts[prefix]})
	}
	d.mu.Lock()
	was := d.origin
	d.mu.Unlock()
	other := was.Cluster != "" && (was.Cluster != is.Cluster || was.Who != is.Who)
	if !other && was.Cluster != "" && slices.Equal(was.Routes, is.Routes) &&
		!slices.ContainsFunc(is.Members, func(addr string) bool {
			return !slices.Contains(was.Members, addr)
		}) { // members that are away for now are no news
		return false, nil
	}
	if other {
		err = d.clear()
	}
	d.mu.Lock()
	d.origin = is
	d.mu.Unlock()
	return true, err
}

// clear sets all aside: it is another cluster's, or another identity's.
func (d *Disk) clear() error {
	d.log.Warn("what was kept on disk is of another cluster or identity, and is set aside", "dir",
		d.dir)
	d.Pieces().clear()
	aside := filepath.Join(d.dir, asideDir)
	err := errors.Join(os.RemoveAll(aside), os.Mkdir(aside, 0o700))
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.files {
		err = errors.Join(err, os.Rename(filepath.Join(d.dir, name), filepath.Join(aside, name)))
	}
	clear(d.files)
	d.notes = nil
	return err
}

// Save makes c what the folder has of its path, durably, whole or not at all. It returns how many
// bytes were written.
func (d *Disk) Save(c *Copy) (int64, error) {
	name := nameOf(c.Path)
	d.mu.Lock()
	o := d.origin
	d.mu.Unlock()
	if o.Cluster != c.Cluster || o.Who != c.Who {
		return 0, fmt.Errorf("save %s: the cluster has changed", c.Path)
	}
	n, err := d.write(name, &o, func(w *writer) {
		w.block(&header{
			Note: noteOf(&c.Point, d.now()), Replicated: c.Replicated, Whole: c.Whole,
			Znodes: len(c.Znodes),
		})
		var some []znode
		size := 0
		for i, z := range c.Znodes {
			some = append(some, znodeOf(z))
			if size += 100 + len(z.Path) + len(z.Data); size > blockSize || i == len(c.Znodes)-1 {
				w.block(some)
				some, size = some[:0], 0
			}
		}
	})
	if err != nil {
		return n, fmt.Errorf("save %s: %w", c.Path, err)
	}
	d.mu.Lock()
	d.files[name] = fileInfo{n, d.now().Wall}
	d.mu.Unlock()
	return n, nil
}

// Index notes how far copies have come whose files have not changed. It returns how many bytes were
// written.
func (d *Disk) Index(points []Point) (int64, error) {
	d.mu.Lock()
	o, now := d.origin, d.now()
	if d.notes == nil {
		d.notes = make(map[string]note, len(points))
	}
	for i := range points {
		d.notes[points[i].Path] = noteOf(&points[i], now)
	}
	maps.DeleteFunc(d.notes, func(path string, _ note) bool {
		_, ok := d.files[nameOf(path)]
		return !ok
	})
	notes := slices.Collect(maps.Values(d.notes))
	d.mu.Unlock()
	n, err := d.write(indexFile, &o, func(w *writer) { w.block(notes) })
	if err != nil {
		return n, fmt.Errorf("save the index: %w", err)
	}
	return n, nil
}

// write atomically replaces a file and returns the number of bytes written.
func (d *Disk) write(name string, o *origin, fill func(*writer)) (int64, error) {
	if !d.writes() {
		return 0, ErrBusy
	}
	f, err := atomicfile.Create(filepath.Join(d.dir, name), name+".*"+unfinished)
	if err != nil {
		return 0, err
	}
	w := newWriter(f)
	w.block(o)
	fill(w)
	if err = w.err; err == nil {
		err = w.to.Flush()
	}
	if err != nil {
		return w.n, errors.Join(err, f.Discard())
	}
	return w.n, atomicfile.IgnoreDirSync(f.Commit())
}

// Prune removes the oldest files of copies that nobody uses, as far as these take more than most
// bytes together. Of two that are as old, the larger one goes first.
func (d *Disk) Prune(used []string, most int64) (err error) {
	if !d.writes() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	idle, size := maps.Clone(d.files), int64(0)
	for _, path := range used {
		delete(idle, nameOf(path))
	}
	for _, f := range idle {
		size += f.size
	}
	if size <= most {
		return nil
	}
	for _, name := range slices.SortedFunc(maps.Keys(idle), func(a, b string) int {
		return cmp.Or(cmp.Compare(idle[a].at, idle[b].at), cmp.Compare(idle[b].size, idle[a].size))
	}) {
		if size <= most {
			break
		}
		size -= idle[name].size
		delete(d.files, name)
		err = errors.Join(err, os.Remove(filepath.Join(d.dir, name)))
	}
	return err
}
