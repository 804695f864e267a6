package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

// scanChildren fills in one page of the children with their values. Its cost does not depend on the
// size of the directory, so it cannot count the children that precede the page or match a filter.
func (z *shownZnode) scanChildren(r *http.Request, t data.Tree, query url.Values) error {
	if query.Get("like") != "" {
		return fmt.Errorf("like cannot be combined with values=true: use prefix: %w", tiers.ErrBadArguments)
	}
	if after := query.Get("after"); strings.Contains(after, "/") { // a path would restart the listing
		return fmt.Errorf("after=%.200q: want a name, such as the field next of the previous page: %w",
			after, tiers.ErrBadArguments)
	}
	limit, err := pageLimit(query)
	if err != nil {
		return err
	}
	opts := []data.Option{
		data.WithValues(), data.OmitLarge(), data.Prefix(query.Get("prefix")),
		data.Limit(limit + 1), // a further child shows that another page follows
	}
	if after := query.Get("after"); after != "" {
		opts = append(opts, data.From(after+"\x00"))
	}

	z.Znodes = []api.ZnodeAt{}
	size := 0
	for child, err := range data.List(r.Context(), t, z.Path, opts...) {
		if err != nil && (child.Path == "" || !errors.Is(err, tiers.ErrNoAuth)) {
			return err
		}
		size += len(child.Path) + len(child.Value)
		if n := len(z.Children); n == limit || n > 0 && size > tiers.MaxPageBytes {
			z.Next = z.Children[n-1]
			break
		}

		_, name := tiers.SplitPath(child.Path)
		z.Children = append(z.Children, name)
		if err != nil || checkPathAccess(r, child.Path, false) != nil {
			z.Hidden++
			continue
		}
		z.Znodes = append(z.Znodes,
			api.ZnodeAt{Path: child.Path, Znode: api.NewZnode(child.Value, &child.Stat)})
	}
	return nil
}
