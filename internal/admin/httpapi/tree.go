package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

const (
	// shownBytes limits the preview of a znode's value, in bytes.
	shownBytes = 64 << 10
	// shownChildren limits the number of children in a response.
	shownChildren = 10_000
	// aclTimeout limits the wait for the ACL of a znode.
	aclTimeout = time.Second
	// clusterTimeout is how long a transaction, or the start of a watch, waits for the cluster.
	clusterTimeout = 5 * time.Second
)

// Tree serves /v1/tree. The zero value is ready to use, except for guarded transactions.
type Tree struct {
	Locks    *Holder         // verifies the handles that guard transactions
	Stopping <-chan struct{} // ends the watches when it is closed

	tree      atomic.Pointer[data.Tree] // nil before Start
	searching sync.Mutex                // held by a search
}

func (z *Tree) Start(t data.Tree) { z.tree.Store(&t) }

// shownZnode is the response of /v1/tree.
type shownZnode struct {
	Path    string         `json:"path"`
	ACL     []api.ACLEntry `json:"acl,omitempty"` // without password hashes
	Version int32          `json:"version"`
	Size    int32          `json:"size"`
	Changed time.Time      `json:"changed"`
	// ChangedZxid is the hexadecimal zxid of the last change to the data.
	ChangedZxid string `json:"changed_zxid"`
	Owner       string `json:"owner,omitempty"` // the session of an ephemeral znode
	// HasTTL marks a TTL znode. Like the ACL, it is omitted by an agent that reaches no member.
	HasTTL bool `json:"has_ttl,omitempty"`
	// Value is a preview of the znode's data, if that is text. Cut is set if the preview is
	// truncated; /v1/tree/value returns the complete data.
	Value  string `json:"value,omitempty"`
	Cut    bool   `json:"cut,omitempty"`
	Binary bool   `json:"binary,omitempty"` // the data is not UTF-8
	// Head is the beginning of the value in hexadecimal, if the request has head=true.
	Head string `json:"head,omitempty"`
	// Tier names the znode's tier. Conditional is set if that tier compares versions, which
	// PUT /v1/config/value requires. ChildTiers holds the listed children that have another tier.
	Tier        string            `json:"tier"`
	Conditional bool              `json:"conditional"`
	ChildTiers  map[string]string `json:"child_tiers,omitempty"`
	// Children holds one page of the sorted child names, and ChildCount is their total number.
	// ChildOffset is the number of names that precede the page.
	Children    []string `json:"children"`
	ChildCount  int      `json:"child_count"`
	ChildOffset int      `json:"child_offset,omitempty"`
	// Znodes has the children of the page with their values, if the request has values=true. Hidden
	// counts those that it omits, because the caller may not read them.
	Znodes []api.ZnodeAt `json:"znodes,omitzero"`
	Hidden int           `json:"hidden,omitempty"`
	// Next is the parameter after of the next page, or empty on the last one.
	Next string `json:"next,omitempty"`

	mzxid tiers.Zxid
}

// treeFor returns the tree with the ACL identities of the caller of r, unless that caller may not
// access the path that r names.
func (z *Tree) treeFor(r *http.Request) (data.Tree, error) {
	tree := z.tree.Load()
	if tree == nil {
		return nil, errNoCluster
	}
	if err := checkMetadataAccess(r); err != nil {
		return nil, err
	}
	return asCaller(r, *tree), nil
}

// serveJSON calls handle with the caller's tree, and sends its result.
func (z *Tree) serveJSON(
	w http.ResponseWriter, r *http.Request, handle func(*http.Request, data.Tree) (any, error),
) {
	var result any
	t, err := z.treeFor(r)
	if err == nil {
		result, err = handle(r, t)
	}
	httpjson.Respond(w, result, err)
}

// ServeZnode serves GET /v1/tree?path=PATH. like=TEXT lists only the children whose names contain
// TEXT; see listChildren and scanChildren for paging.
func (z *Tree) ServeZnode(w http.ResponseWriter, r *http.Request) {
	z.serveJSON(w, r, func(r *http.Request, t data.Tree) (any, error) {
		znode, err := showZnode(r, t)
		if err == nil {
			w.Header().Set("ETag", etag.Of(znode.mzxid))
		}
		return znode, err
	})
}

// invalidPath returns the error for a query parameter that is not a usable path.
func invalidPath(parameter, path, example string) error {
	return fmt.Errorf("%s=%q: %s: %w", parameter, path, pathcheck.Advice(path, example),
		tiers.ErrBadArguments)
}

func showZnode(r *http.Request, t data.Tree) (*shownZnode, error) {
	path := r.URL.Query().Get("path")
	if !tiers.ValidPath(path) {
		return nil, invalidPath("path", path, "/config")
	}
	z := &shownZnode{Path: path, Children: []string{}}
	withValues := httpinput.Bool(r, "values")
	list := z.listChildren
	if withValues {
		list = z.scanChildren
	}
	if err := list(r, t, r.URL.Query()); err != nil {
		return nil, err
	}
	v, err := t.Tier().Read(r.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return nil, err
	}
	stat, err := data.Stat(r.Context(), t, path) // reports the full size of large values
	if err != nil {
		return nil, err
	}

	z.Version, z.Size, z.mzxid = v.Stat.Version, stat.DataLength, v.Stat.Mzxid
	z.Changed, z.ChangedZxid = time.UnixMilli(v.Stat.Mtime).UTC(), v.Stat.Mzxid.String()
	if withValues {
		z.ChildCount = int(stat.NumChildren)
	}
	z.setTiers(t.Tier())
	z.readACL(r.Context(), t)
	if v.Stat.EphemeralOwner != 0 {
		z.Owner = v.Stat.EphemeralOwner.String()
	}

	if httpinput.Bool(r, "head") {
		if z.Head, err = readHead(r.Context(), t.Tier(), path, v.Data); err != nil {
			return nil, err
		}
	}
	if _, is := large.Size(path, v.Data); is { // its chunks are in other znodes
		z.Cut = true
		return z, nil
	}
	begin := v.Data[:min(len(v.Data), shownBytes)]
	z.Cut = len(begin) < len(v.Data)
	for n := 0; z.Cut && n < utf8.UTFMax && !utf8.Valid(begin); n++ { // truncated mid-rune
		begin = begin[:len(begin)-1]
	}
	if z.Binary = !utf8.Valid(begin); !z.Binary {
		z.Value = string(begin)
	}
	return z, nil
}

// setTiers fills in the tiers of the znode and of its listed children.
func (z *shownZnode) setTiers(t tiers.Tier) {
	contract := t.Contract(z.Path)
	z.Tier, z.Conditional = contract.Tier, contract.Conditional
	z.ChildTiers = make(map[string]string)
	prefix := strings.TrimSuffix(z.Path, "/") + "/"
	for _, name := range z.Children {
		if tier := t.Contract(prefix + name).Tier; tier != z.Tier {
			z.ChildTiers[name] = tier
		}
	}
}

// listChildren fills in one page of the sorted names that the query selects: at most limit=N names,
// starting after=NAME. A name, unlike an offset, stays valid while children change.
func (z *shownZnode) listChildren(r *http.Request, t data.Tree, query url.Values) error {
	names, err := data.Children(r.Context(), t, z.Path)
	if err != nil {
		return err
	}
	limit, err := pageLimit(query)
	if err != nil {
		return err
	}
	like, prefix := strings.ToLower(query.Get("like")), query.Get("prefix")
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, prefix) || like != "" && !strings.Contains(strings.ToLower(name), like)
	})

	first, found := slices.BinarySearch(names, query.Get("after"))
	if found {
		first++
	}
	z.Children = append(z.Children, names[first:min(len(names), first+limit)]...)
	z.ChildCount, z.ChildOffset = len(names), first
	if first+limit < len(names) {
		z.Next = names[first+limit-1]
	}
	return nil
}

// pageLimit returns the maximum number of children in the response.
func pageLimit(query url.Values) (int, error) {
	text := query.Get("limit")
	if text == "" {
		return shownChildren, nil
	}
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > shownChildren {
		return 0, fmt.Errorf("limit=%q: want 1 to %d: %w", text, shownChildren, tiers.ErrBadArguments)
	}
	return limit, nil
}

// readACL fills in the redacted ACL and HasTTL, unless they are unavailable. A partitioned agent
// can still show cached values, but needs a member for these.
func (z *shownZnode) readACL(ctx context.Context, t data.Tree) {
	ctx, cancel := context.WithTimeout(ctx, aclTimeout)
	defer cancel()
	if v, err := t.Tier().Read(ctx, tiers.Query{Path: z.Path, Want: tiers.WantACL}); err == nil {
		z.ACL, z.HasTTL = redactDigests(api.FormatACL(v.ACL)), v.HasTTL
	}
}

// redactDigests replaces password hashes with "x", as ZooKeeper does.
func redactDigests(entries []api.ACLEntry) []api.ACLEntry {
	for i, e := range entries {
		if e.Scheme == "digest" {
			user, _, _ := strings.Cut(e.ID, ":")
			entries[i].ID = user + ":x"
		}
	}
	return entries
}
