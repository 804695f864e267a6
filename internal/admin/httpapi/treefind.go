package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
)

const (
	// foundZnodes limits the results of a search.
	foundZnodes = 100
	// searchTime is the timeout of a search. A member scans about a million znodes in this time.
	searchTime = 2 * time.Second
)

// foundZnode is one search result.
type foundZnode struct {
	Path     string    `json:"path"`
	Changed  time.Time `json:"changed"`
	Children int32     `json:"children"`
	Size     int32     `json:"size"`
	Tier     string    `json:"tier"`
}

// findings is the response of /v1/tree/find.
type findings struct {
	Znodes []foundZnode `json:"znodes"`
	Count  int          `json:"count"` // matches, including those not listed
	// Whole is false if the search timed out.
	Whole bool `json:"whole"`
	// Hidden is the number of unreadable znodes, whose subtrees were not searched.
	Hidden int `json:"hidden,omitempty"`
}

// ServeFind serves GET /v1/tree/find?below=/config&like=TEXT: the znodes whose path contains TEXT,
// most recently changed first. values=true omits directories. Strata's internal znodes are skipped.
func (z *Tree) ServeFind(w http.ResponseWriter, r *http.Request) { z.serveJSON(w, r, z.find) }

func (z *Tree) find(r *http.Request, t data.Tree) (any, error) {
	q := r.URL.Query()
	below := cmp.Or(q.Get("below"), "/")
	if !tiers.ValidPath(below) {
		return nil, invalidPath("below", below, "/config")
	}
	z.searching.Lock() // a search occupies a CPU core
	defer z.searching.Unlock()
	ctx, cancel := context.WithTimeout(r.Context(), searchTime)
	defer cancel()
	s := search{tier: tally.Below(t.Tier()), root: below, like: strings.ToLower(q.Get("like")),
		values: httpinput.Bool(r, "values")}
	err := s.walk(ctx, below)
	switch {
	case r.Context().Err() != nil:
		return nil, r.Context().Err()
	case ctx.Err() != nil:
		err = nil
	case err == nil:
		s.Whole = true
	}
	s.rank()
	s.Znodes = append([]foundZnode{}, s.Znodes...)
	for i := range s.Znodes {
		s.Znodes[i].Tier = s.tier.Contract(s.Znodes[i].Path).Tier
	}
	return &s.findings, err
}

// search holds the state of one call of find.
type search struct {
	findings
	tier   tiers.Tier
	root   string
	like   string // in lower case
	values bool
}

// walk searches the subtree at path, depth first.
func (s *search) walk(ctx context.Context, path string) error {
	if ctx.Err() != nil {
		return ctxerr.Of(ctx)
	}
	// A local read suffices, and avoids a round trip to the leader.
	v, err := s.tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantChildren, Prefix: true})
	switch {
	case errors.Is(err, tiers.ErrNoAuth):
		s.Hidden++
		return nil
	case errors.Is(err, tiers.ErrNoNode):
		return nil
	case err != nil:
		return err
	}
	if strings.Contains(strings.ToLower(path), s.like) && (!s.values || s.isValue(path, &v.Stat)) {
		s.Count++
		s.Znodes = append(s.Znodes, foundZnode{Path: path, Children: v.Stat.NumChildren,
			Size: v.Stat.DataLength, Changed: time.UnixMilli(v.Stat.Mtime).UTC()})
		if len(s.Znodes) >= 10*foundZnodes {
			s.rank()
		}
	}
	top := strings.TrimSuffix(path, "/")
	for _, name := range v.Children {
		if below := top + "/" + name; below != tiers.OwnPath {
			if err := s.walk(ctx, below); err != nil {
				return err
			}
		}
	}
	return nil
}

// isValue reports whether a znode is a value, as opposed to a directory. An empty znode is a value
// if it has been written, or if it is below the root and has never had children.
func (s *search) isValue(path string, stat *tiers.Stat) bool {
	return stat.DataLength > 0 || stat.Version != 0 ||
		path != s.root && stat.Cversion == 0 && stat.NumChildren == 0
}

// rank sorts the search results by modification, and discards all but the most recently changed.
func (s *search) rank() {
	slices.SortFunc(s.Znodes, func(a, b foundZnode) int {
		return cmp.Or(b.Changed.Compare(a.Changed), strings.Compare(a.Path, b.Path))
	})
	s.Znodes = s.Znodes[:min(len(s.Znodes), foundZnodes)]
}
