package tree

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// Builder assembles the first snapshot of an imported cluster. It maintains no indexes, because
// they are rebuilt and checked when the snapshot is loaded. It is not safe for concurrent use.
type Builder struct{ t *Tree }

// NewBuilder returns a Builder that contains the built-in znodes.
func NewBuilder() *Builder { return &Builder{New()} }

// Put implements migration.Builder.
func (b *Builder) Put(path string, z *migration.Znode) {
	s := state{
		data: z.Data, czxid: z.Czxid, mzxid: z.Mzxid, pzxid: z.Pzxid, ctime: z.Ctime,
		mtime: z.Mtime, version: z.Version, aversion: z.Aversion, creates: z.Creates,
	}
	switch {
	case z.Owner != 0:
		s.kind, s.owner = ephemeral, z.Owner
	case z.Container:
		s.kind = container
	case z.TTL != 0:
		s.kind, s.ttl = expiring, z.TTL
	}
	s.acl = b.t.acls.intern(z.ACL)
	b.t.znodes.put(path, s.store())
}

// Remove implements migration.Builder.
func (b *Builder) Remove(path string) { b.t.znodes.put(path, stored{}) }

// Tree returns the initial state of the imported cluster c, at the newest feature level. The result
// is usable only for taking a snapshot. Members are numbered from 1 in the order of c.Members, and
// the imported sessions are not attached to any member yet.
func (b *Builder) Tree(c *migration.Cluster, live migration.Sessions, settings []byte) *Tree {
	t := b.t
	t.zxid, t.at, t.key = c.Zxid, c.Time.UnixMilli(), c.Key
	t.level, t.settings = NewestLevel, settings
	b.setConfig(c.Config)
	clear(t.members)
	for _, m := range c.Members {
		t.Register(m.Name, c.Identity(m.Name))
	}
	t.sessions = newSessions()
	for id, timeout := range live {
		t.sessions.put(id, &session{timeout: timeout, since: c.Zxid})
	}
	return t
}

// setConfig sets the content of ConfigPath. As in ZooKeeper, its mzxid is the version in that text.
func (b *Builder) setConfig(text string) {
	z := b.t.znode(ConfigPath)
	if z == nil {
		return // loading the snapshot reports it
	}
	z.data, z.version, z.mzxid = []byte(text), 0, 0
	if _, hex, found := strings.Cut(text, "\nversion="); found {
		version, _ := strconv.ParseInt(hex, 16, 64) // 0 is the version of a static configuration
		z.version, z.mzxid = -1, tiers.Zxid(version)
	}
	b.t.znodes.put(ConfigPath, z.store())
}

// Verify returns an error if a snapshot of the znodes and the given sessions cannot be loaded.
func (b *Builder) Verify(live migration.Sessions) error {
	s, err := b.Tree(new(migration.Cluster), live, nil).Snapshot()
	if err != nil {
		return err
	}
	defer s.Release()
	r, w := io.Pipe()
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		_, err := s.WriteTo(w)
		w.CloseWithError(err)
	})
	_, err = ReadImage(r)
	return errors.Join(err, r.Close())
}

// Export returns a view of t, which must not be modified afterwards. It omits the ephemeral znodes
// of ended sessions that have not been deleted yet.
func Export(t *Tree) *migration.Export {
	x := &migration.Export{Zxid: t.zxid, Settings: t.settings, Sessions: make(migration.Sessions)}
	for id, s := range t.sessions.live.each {
		x.Sessions[id] = s.timeout
	}
	// convert fills in z, unless the znode is omitted.
	convert := func(s *state, z *migration.Znode) bool {
		*z = migration.Znode{
			Data: s.data, ACL: s.acl.Entries, Czxid: s.czxid, Mzxid: s.mzxid, Pzxid: s.pzxid,
			Ctime: s.ctime, Mtime: s.mtime, Version: s.version, Aversion: s.aversion,
			Creates: s.creates, Owner: s.owner, Container: s.kind == container, TTL: s.ttl,
		}
		return s.kind != ephemeral || x.Sessions[s.owner] != 0
	}
	x.Unordered = func(yield func(string, *migration.Znode) bool) {
		var z migration.Znode
		var batch []entry[string, stored]
		for shard := range shards {
			batch = t.znodes.appendShard(batch[:0], shard)
			touched := 0
			for i := range batch { // lets the CPU load many znodes in parallel; see walk
				touched += batch[i].value.touch()
			}
			runtime.KeepAlive(touched)
			for i := range batch {
				s := state{acl: t.acls.of(batch[i].value)}
				batch[i].value.unpack(&s)
				if convert(&s, &z) && !yield(batch[i].key, &z) {
					return
				}
			}
		}
	}
	x.Znodes = func(yield func(string, *migration.Znode) bool) {
		var z migration.Znode
		for stack := []string{"/"}; len(stack) > 0; {
			path := stack[len(stack)-1]
			stack = stack[:len(stack)-1]
			s := t.znode(path)
			if !convert(s, &z) {
				continue
			} else if !yield(path, &z) {
				return
			}
			if path != "/" {
				path += "/"
			}
			for _, name := range slices.Backward(s.kids.list()) {
				stack = append(stack, path+name)
			}
		}
	}
	return x
}

// overflowed reports whether the znode's counter for sequential children has wrapped around to a
// negative value. Such counters occur only in imported data, which is never stored below Level2.
func (p packed) overflowed() bool {
	var z state
	p.unpack(&z)
	return z.creates < 0
}
