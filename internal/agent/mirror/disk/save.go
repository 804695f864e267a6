package disk

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// blockSize is the approximate size of a block of znodes in a subtree file, in bytes.
const blockSize = 256 << 10

// Cluster describes the cluster that cached data comes from.
type Cluster struct {
	Name      string
	Who       string   // this process's identity, as returned by Config.Who
	Members   []string // the members' addresses
	Contracts map[string]tiers.Contract
}

// ErrBusy means that another process holds the write lock of the cache directory.
var ErrBusy = errors.New("disk cache is locked by another process")

// Meet records the cluster that the process is connected to. If the stored data belongs to a
// different cluster or identity, it is moved aside. Meet returns true if the cluster's description
// has changed, in which case the caller must save it with [Disk.Index].
func (d *Disk) Meet(c *Cluster) (news bool, err error) {
	if err := d.acquire(); err != nil {
		return false, err
	}
	// Store the configured addresses along with the members' own. They may belong to relays, so the
	// member list need not contain them.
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
		}) { // the temporary absence of a member is not worth a write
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

// clear moves all stored subtrees to asideDir, because they belong to a different cluster or
// identity.
func (d *Disk) clear() error {
	d.log.Warn("the disk cache was set aside because it belongs to another cluster or identity",
		"dir",
		d.dir)
	d.Pieces().clear()
	aside := filepath.Join(d.dir, asideDir)
	err := errors.Join(os.RemoveAll(aside), os.Mkdir(aside, 0o700))
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.files {
		err = errors.Join(err, atomicfile.RenameWithoutSync(filepath.Join(d.dir, name), filepath.Join(aside, name)))
	}
	clear(d.files)
	d.checkpoints = nil
	return err
}

// Save atomically and durably replaces the stored subtree at c.Path. It returns the number of bytes
// written.
func (d *Disk) Save(c *Copy) (int64, error) {
	name := nameOf(c.Path)
	d.mu.Lock()
	o := d.origin
	d.mu.Unlock()
	if o.Cluster != c.Cluster || o.Who != c.Who {
		return 0, fmt.Errorf("save %s to the disk cache: the agent's cluster or credentials have changed", c.Path)
	}
	n, err := d.write(name, &o, func(w *writer) {
		w.block(&header{
			Note: checkpointOf(&c.Point, d.now()), Replicated: c.Replicated, Whole: c.Whole,
			Znodes: len(c.Znodes),
		})
		var some []znode
		size := 0
		for i, z := range c.Znodes {
			some = append(some, znodeOf(z))
			size += 100 + len(z.Path) + len(z.Data) + acltable.Size(z.ACL)
			if size > blockSize || i == len(c.Znodes)-1 {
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

// Index writes the index file, which records the version and age of each cached subtree. This marks
// unchanged subtrees as recent without rewriting their files. It returns the number of bytes
// written.
func (d *Disk) Index(points []Point) (int64, error) {
	d.mu.Lock()
	o, now := d.origin, d.now()
	if d.checkpoints == nil {
		d.checkpoints = make(map[string]checkpoint, len(points))
	}
	for i := range points {
		d.checkpoints[points[i].Path] = checkpointOf(&points[i], now)
	}
	maps.DeleteFunc(d.checkpoints, func(path string, _ checkpoint) bool {
		_, ok := d.files[nameOf(path)]
		return !ok
	})
	notes := slices.Collect(maps.Values(d.checkpoints))
	d.mu.Unlock()
	n, err := d.write(indexFile, &o, func(w *writer) { w.block(notes) })
	if err != nil {
		return n, fmt.Errorf("save the index of the disk cache: %w", err)
	}
	return n, nil
}

// write atomically replaces a file and returns the number of bytes written.
func (d *Disk) write(name string, o *origin, fill func(*writer)) (int64, error) {
	if !d.canWrite() {
		return 0, ErrBusy
	}
	f, err := atomicfile.Create(filepath.Join(d.dir, name), name+".*"+tempSuffix)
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

// Prune limits the disk space of the subtrees that are not in the given list of paths in use. It
// deletes their files, oldest first, until the rest fit in the given number of bytes. Of two
// equally old files, the larger is deleted first.
func (d *Disk) Prune(used []string, most int64) (err error) {
	if !d.canWrite() {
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
