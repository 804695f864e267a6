package chunkgc

import (
	"context"
	"errors"
	"maps"
	"strings"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// Tree gives access to the znodes of a member.
type Tree interface {
	// ReadLocal reads the member's local replica, which advances in commit order.
	ReadLocal(q tiers.Query) (tiers.View, error)
	Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending
}

// maxRetainedBytes is the default of Index.PathLimit.
const maxRetainedBytes = 256 << 20

// Index finds the chunks in a member's replica, and the values that refer to them. It is not safe
// for concurrent use.
type Index struct {
	// PathLimit limits the total uncompressed size of the chunks kept for a znode's current and
	// previous versions.
	PathLimit int

	tree Tree
	// versions caches which chunk list each version in a znode's history refers to, by path.
	versions map[string]map[versionID]string
}

func newIndex(tree Tree) *Index {
	return &Index{
		PathLimit: maxRetainedBytes, tree: tree, versions: make(map[string]map[versionID]string),
	}
}

// versionID identifies an entry in a znode's version history. It needs both the zxid and the
// version number, because one commit can write several versions, and numbering restarts when a
// history expires.
type versionID struct {
	zxid   tiers.Zxid
	number int64
}

// version is an entry in a znode's version history.
type version struct {
	id       versionID
	list     string     // the path of its chunk list, or "" for an ordinary value or a deletion
	replaced tiers.Zxid // the zxid of the next version, or 0 for the current one
}

// pathChunks is a snapshot of the chunks of one path, and of the references to them.
type pathChunks struct {
	stores map[string]*content  // by path
	lists  map[string]chunkList // the chunk lists of all stores, by path
	live   map[string]bool      // the paths of the lists of the current and the staged values
	old    []version            // the previous versions within Index.PathLimit, newest first
}

// storesByPath groups the chunk stores by the path whose values they hold. A path gets a new store
// whenever its znode is recreated, changes its ACL, or holds a small value between two large ones.
func (c *Index) storesByPath() (map[string][]string, error) {
	stores, err := c.read(tiers.PiecesPath, tiers.WantChildren)
	if err != nil {
		return nil, steps.IgnoreMissing(err)
	}
	byPath := make(map[string][]string)
	for _, name := range stores.Children {
		store := tiers.PiecesPath + "/" + name
		if v, err := c.read(store, tiers.WantData); err == nil {
			byPath[string(v.Data)] = append(byPath[string(v.Data)], store)
		} else if steps.IgnoreMissing(err) != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(c.versions, func(path string, _ map[versionID]string) bool {
		return byPath[path] == nil
	})
	return byPath, nil
}

// readPath reads the given chunk stores of path, and then the references to them.
func (c *Index) readPath(path string, stores []string) (*pathChunks, error) {
	p := &pathChunks{
		stores: make(map[string]*content), lists: make(map[string]chunkList),
		live: make(map[string]bool),
	}
	for _, store := range stores {
		x, err := c.readStore(store)
		if err != nil {
			return nil, err
		} else if x == nil {
			continue
		}
		p.stores[store] = x
		for name, l := range x.lists {
			p.lists[store+"/"+name] = l
		}
	}

	// Read the staged values first. A promotion moves a reference from there to the znode, so the
	// opposite order could miss it in both places.
	staged, err := c.staged(path)
	if err != nil {
		return nil, err
	}
	for _, list := range staged {
		p.live[list] = true
	}
	versions, err := c.references(path)
	if err != nil {
		return nil, err
	}

	counted, size := make(map[manifest.ID]bool), 0
	for _, v := range versions {
		for _, chunk := range p.lists[v.list].chunks {
			if !counted[chunk.Name] {
				counted[chunk.Name] = true
				size += chunk.Size
			}
		}
		if v.replaced == 0 {
			p.live[v.list] = true
		} else if size <= c.PathLimit {
			p.old = append(p.old, v)
		}
	}
	return p, nil
}

var super = []tiers.Identity{{Scheme: "super"}}

func (c *Index) read(path string, want tiers.Want) (tiers.View, error) {
	return c.tree.ReadLocal(tiers.Query{Path: path, Want: want, Caller: super})
}

func (c *Index) do(ctx context.Context, ops []tiers.Op) error {
	_, err := c.tree.Submit(ctx, tiers.Txn{Caller: super, Ops: ops}).Wait(ctx)
	return err
}

// chunkList is the decoded list of one value's chunks.
type chunkList struct {
	store   string
	chunks  []manifest.Piece
	created tiers.Zxid
}

// content is a snapshot of a chunk store, the znode subtree that holds the chunks of one path.
type content struct {
	turn  int32                // version of the store's turn znode
	known map[string]bool      // names of all children
	lists map[string]chunkList // chunk lists, by znode name
	later bool                 // a chunk list uses a newer release's format
}

// readStore lists the chunks and chunk lists below a znode, or returns nil if the znode is not a
// chunk store. It first reads the version of the store's "turn" znode, which writers increment, so
// that deletions based on an outdated listing fail.
func (c *Index) readStore(store string) (*content, error) {
	turn, err := c.read(store+"/"+manifest.TurnName, tiers.WantStat)
	if err != nil {
		return nil, steps.IgnoreMissing(err) // without a turn znode, this is not a store
	}
	children, err := c.read(store, tiers.WantChildren)
	if err != nil {
		return nil, steps.IgnoreMissing(err)
	}
	x := &content{
		turn: turn.Stat.Version, known: make(map[string]bool, len(children.Children)),
		lists: make(map[string]chunkList),
	}
	for _, name := range children.Children {
		x.known[name] = true
		if !strings.HasPrefix(name, manifest.ListPrefix) {
			continue
		}
		v, err := c.read(store+"/"+name, tiers.WantData)
		if err != nil {
			return nil, steps.IgnoreMissing(err)
		}
		x.later = x.later || manifest.LaterList(v.Data)
		chunks, _ := manifest.ReadList(v.Data) // an invalid list protects no chunks
		x.lists[name] = chunkList{store: store, chunks: chunks, created: v.Stat.Czxid}
	}
	return x, nil
}

// staged returns the paths of the chunk lists that belong to new values of path that are still
// being rolled out to canaries.
func (c *Index) staged(path string) (lists []string, err error) {
	releases, err := c.read(stage.ValuesPath, tiers.WantChildren)
	if err != nil {
		return nil, steps.IgnoreMissing(err)
	}
	for _, name := range releases.Children {
		v, err := c.read(stage.ValuePath(name, path), tiers.WantData)
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return nil, err
		}
		lists = append(lists, listOf(path, v.Data))
	}
	return lists, nil
}

// references returns the current value of path, followed by its version history, newest first.
func (c *Index) references(path string) (versions []version, err error) {
	v, err := c.read(path, tiers.WantData)
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	versions = []version{{list: listOf(path, v.Data)}}
	h, err := c.read(path, tiers.WantHistory)
	if errors.Is(err, tiers.ErrNoHistory) || errors.Is(err, tiers.ErrContract) ||
		errors.Is(err, tiers.ErrNoNode) {
		delete(c.versions, path)
		return versions, nil
	} else if err != nil {
		return nil, err
	}
	was, is := c.versions[path], make(map[versionID]string, len(h.History))
	var replaced tiers.Zxid
	for i := range h.History {
		r := &h.History[i]
		id := versionID{r.Zxid, r.Number}
		list, known := was[id]
		if !known && !r.Deleted {
			v, err := c.tree.ReadLocal(tiers.Query{
				Path: path, Want: tiers.WantRevision, Revision: r.Number, Caller: super,
			})
			// A version that has just been evicted from the history refers to no list.
			if err != nil && !errors.Is(err, tiers.ErrNoRevision) {
				return nil, err
			}
			list = listOf(path, v.Data)
		}
		is[id], versions = list, append(versions, version{id, list, replaced})
		replaced = r.Zxid
	}
	c.versions[path] = is
	return versions, nil
}

// listOf returns the path of the znode that lists a large value's chunks, given the value's raw
// znode data. It returns "" for an ordinary value.
func listOf(path string, data []byte) string {
	m, ok := manifest.Read(path, data)
	if !ok {
		return ""
	}
	return m.ListPath()
}
