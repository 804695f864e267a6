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
)

// Tree serves /v1/tree. The zero value is ready to use.
type Tree struct {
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
// TEXT; see childPage for paging.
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
	names, err := data.Children(r.Context(), t, path)
	if err != nil {
		return nil, err
	}
	if like := strings.ToLower(r.URL.Query().Get("like")); like != "" {
		names = slices.DeleteFunc(names,
			func(name string) bool { return !strings.Contains(strings.ToLower(name), like) })
	}
	first, end, err := childPage(r.URL.Query(), names)
	if err != nil {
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

	z := &shownZnode{
		Path: path, Version: v.Stat.Version, Size: stat.DataLength,
		Changed: time.UnixMilli(v.Stat.Mtime).UTC(), ChangedZxid: v.Stat.Mzxid.String(),
		Children:   append([]string{}, names[first:end]...),
		ChildCount: len(names), ChildOffset: first, mzxid: v.Stat.Mzxid,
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

// childPage returns the bounds of the page that a request selects from the sorted names: at most
// limit=N names, starting after=NAME. A name, unlike an offset, stays valid while children change.
func childPage(query url.Values, names []string) (first, end int, err error) {
	limit := shownChildren
	if text := query.Get("limit"); text != "" {
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > shownChildren {
			return 0, 0, fmt.Errorf("limit=%q: want 1 to %d: %w", text, shownChildren,
				tiers.ErrBadArguments)
		}
	}
	first, found := slices.BinarySearch(names, query.Get("after"))
	if found {
		first++
	}
	return first, min(len(names), first+limit), nil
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
