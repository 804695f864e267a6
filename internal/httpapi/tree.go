package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/tiers"
)

const (
	// shownBytes is how much of a value is shown.
	shownBytes = 64 << 10
	// shownChildren is how many names of children are.
	shownChildren = 10_000
	// aclTimeout limits the wait for the ACL of a znode.
	aclTimeout = time.Second
)

// Tree shows znodes over HTTP, at the admin listener. That is there before the cluster is.
type Tree struct {
	tree      atomic.Pointer[data.Tree] // nil until begin, then constant
	searching sync.Mutex                // held by a search
}

func (z *Tree) Start(t data.Tree) { z.tree.Store(&t) }

// shownZnode is a znode as /v1/tree tells it.
type shownZnode struct {
	Path    string     `json:"path"`
	ACL     []AclEntry `json:"acl,omitempty"` // without password hashes
	Version int32      `json:"version"`
	Size    int32      `json:"size"`
	Changed time.Time  `json:"changed"`
	Owner   string     `json:"owner,omitempty"` // of an ephemeral: its session
	// Value is the beginning of the data, if that is text. Cut: there is more of it, which
	// /v1/tree/value has.
	Value  string `json:"value,omitempty"`
	Cut    bool   `json:"cut,omitempty"`
	Binary bool   `json:"binary,omitempty"` // the data is no text
	// Children are sorted, and at most 10,000 of ChildCount.
	Children   []string `json:"children"`
	ChildCount int      `json:"child_count"`
}

// ServeHTTP answers /v1/tree?path=PATH with what everybody may read of the znode. With like=TEXT,
// it tells of those children alone whose names have the text. See find and remove for the rest.
func (z *Tree) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	t := z.tree.Load()
	if t == nil {
		httpjson.Error(w, errNoCluster)
		return
	}
	if r.URL.Path == "/v1/tree/value" {
		if err := sendValue(w, r, *t); err != nil {
			httpjson.Error(w, err)
		}
		return
	}
	answer := showZnode
	switch {
	case r.Method == http.MethodDelete:
		answer = z.remove
	case r.URL.Path == "/v1/tree/find":
		answer = z.find
	}
	found, err := answer(r, *t)
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	httpjson.Write(w, found)
}

func showZnode(r *http.Request, t data.Tree) (any, error) {
	path := r.URL.Query().Get("path")
	if !tiers.ValidPath(path) {
		return nil, fmt.Errorf("path=%q: want a path like /config: %w", path, tiers.ErrBadArguments)
	}
	names, err := data.Children(r.Context(), t, path)
	if err != nil {
		return nil, err
	}
	if like := strings.ToLower(r.URL.Query().Get("like")); like != "" {
		names = slices.DeleteFunc(names,
			func(name string) bool { return !strings.Contains(strings.ToLower(name), like) })
	}
	v, err := t.Tier().Read(r.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return nil, err
	}
	stat, err := data.Stat(r.Context(), t, path) // which knows the size of large values
	if err != nil {
		return nil, err
	}
	z := &shownZnode{
		Path: path, Version: v.Stat.Version, Size: stat.DataLength,
		Changed:    time.UnixMilli(v.Stat.Mtime).UTC(),
		Children:   append([]string{}, names[:min(len(names), shownChildren)]...),
		ChildCount: len(names),
	}
	z.ACL = readShownACL(r.Context(), t, path)
	if v.Stat.EphemeralOwner != 0 {
		z.Owner = v.Stat.EphemeralOwner.String()
	}
	if _, is := large.Size(path, v.Data); is { // its pieces are elsewhere
		z.Cut = true
		return z, nil
	}
	begin := v.Data[:min(len(v.Data), shownBytes)]
	z.Cut = len(begin) < len(v.Data)
	for n := 0; z.Cut && n < utf8.UTFMax && !utf8.Valid(begin); n++ { // in the middle of a letter
		begin = begin[:len(begin)-1]
	}
	if z.Binary = !utf8.Valid(begin); !z.Binary {
		z.Value = string(begin)
	}
	return z, nil
}

// readShownACL returns the redacted ACL of a znode, or nil if it is unavailable. A partitioned
// agent can still show cached values, but needs a member for ACLs.
func readShownACL(ctx context.Context, t data.Tree, path string) []AclEntry {
	ctx, cancel := context.WithTimeout(ctx, aclTimeout)
	defer cancel()
	v, err := t.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
	if err != nil {
		return nil
	}
	return redactDigests(FormatACL(v.ACL))
}
