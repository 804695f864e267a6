package sharding

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Table is the routing table: the parsed subtree at [TablePath]. It shows which instances actually
// serve each shard, as opposed to their assignments.
type Table struct {
	// Exists reports whether the subtree's root exists, and SpecData is its data.
	Exists   bool
	SpecData []byte

	root   string
	dirs   map[int]bool
	served map[int]Served
	shards map[int][]claim // sorted by zxid
}

// The prefixes of the markers by which an instance announces its copy of a shard.
const (
	loadingPrefix = "loading-"
	loadedPrefix  = "secondary-"
)

// claim is a child znode of a shard's lock: either a contender for the lock, or a marker.
type claim struct {
	Endpoint
	znode           string
	zxid            tiers.Zxid
	marker, loading bool
}

// NewTable returns an empty table for the group at path.
func NewTable(path string) *Table {
	return &Table{root: TablePath(path), dirs: make(map[int]bool), served: make(map[int]Served),
		shards: make(map[int][]claim)}
}

// Apply updates the routing table with a znode change, and returns the shard whose primary or
// secondaries may have changed.
func (t *Table) Apply(c *tiers.Change) (shard int, affected bool) {
	if c.Path == t.root {
		t.Exists, t.SpecData = !c.Deleted, c.Data
		return 0, false
	}
	number, name, _ := strings.Cut(strings.TrimPrefix(c.Path, t.root+"/"), "/")
	shard, ok := parseShard(number)
	if !ok {
		return 0, false
	}
	if name == "" {
		t.dirs[shard], t.served[shard] = !c.Deleted, decodeServed(c.Data)
		return shard, true
	}
	claims := slices.DeleteFunc(t.shards[shard], func(x claim) bool { return x.znode == name })
	x := claim{znode: name, zxid: c.Stat.Czxid, loading: strings.HasPrefix(name, loadingPrefix)}
	x.marker = x.loading || strings.HasPrefix(name, loadedPrefix)
	if !c.Deleted && (x.marker || strings.Contains(name, "__lock__")) {
		// A lock znode that another client created may not contain a valid Endpoint. Keep it
		// anyway, because that client can still hold the shard's lock.
		if json.Unmarshal(c.Data, &x.Endpoint) != nil {
			x.Endpoint = Endpoint{}
		}
		claims = append(claims, x)
		slices.SortFunc(claims, func(a, b claim) int { return cmp.Compare(a.zxid, b.zxid) })
	}
	t.shards[shard] = claims
	return shard, true
}

// Primary returns the holder of a shard's lock and its fencing token, which is 0 if no instance
// holds it.
func (t *Table) Primary(shard int) (holder Endpoint, token int64) {
	claims := t.shards[shard]
	i := slices.IndexFunc(claims, func(x claim) bool { return !x.marker })
	if i < 0 || claims[i].ID == "" {
		return Endpoint{}, 0
	}
	return claims[i].Endpoint, int64(claims[i].zxid)
}

// Secondaries returns the secondaries that have loaded a shard.
func (t *Table) Secondaries(shard int) []Endpoint {
	var all []Endpoint
	primary := t.holder(shard)
	for _, x := range t.shards[shard] {
		if x.marker && !x.loading && x.ID != "" && x.ID != primary { // a primary has a marker too
			all = append(all, x.Endpoint)
		}
	}
	return all
}

func (t *Table) holder(shard int) string {
	holder, _ := t.Primary(shard)
	return holder.ID
}

// Serving reports whether the holder of a shard's lock has called ready.
func (t *Table) Serving(shard int) bool {
	_, token := t.Primary(shard)
	return token != 0 && t.served[shard].Token == token
}

func (t *Table) everServed(shard int) bool { return t.served[shard].Token != 0 }

// Loaded reports whether an instance has loaded a shard.
func (t *Table) Loaded(shard int, id string) bool {
	return slices.ContainsFunc(t.shards[shard], func(x claim) bool { return x.ID == id && !x.loading })
}

func (t *Table) loadedBy(shard int) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, x := range t.shards[shard] {
			if !x.loading && !yield(x.ID) {
				return
			}
		}
	}
}
