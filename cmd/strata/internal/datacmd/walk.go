package datacmd

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"sync"

	"github.com/strata-coord/strata/internal/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// walkBatchSize is the number of znodes that a recursive command visits concurrently.
const walkBatchSize = 64

// visitResult is the result of visiting one znode and of listing its children.
type visitResult struct {
	children          []string
	visitErr, listErr error
}

// walkTree calls visit concurrently for root and for all children that visit returns. It returns
// the paths that were visited successfully, and those that denied the visit or the listing.
// Descendants that are deleted meanwhile are ignored.
func walkTree(
	root string, visit func(path string) visitResult,
) (visited, denied []string, err error) {
	if !tiers.ValidPath(root) {
		return nil, nil, fmt.Errorf("invalid path %q: %s", root, pathcheck.Advice(root, "/config"))
	}
	for queue := []string{root}; len(queue) > 0 && err == nil; {
		batch := queue[:min(len(queue), walkBatchSize)]
		queue = queue[len(batch):]
		results := make([]visitResult, len(batch))
		var work sync.WaitGroup
		for i, p := range batch {
			work.Go(func() { results[i] = visit(p) })
		}
		work.Wait()
		for i, r := range results {
			if r.visitErr == nil {
				visited = append(visited, batch[i])
			}
			if errors.Is(r.visitErr, tiers.ErrNoAuth) || errors.Is(r.listErr, tiers.ErrNoAuth) {
				denied = append(denied, batch[i])
			}
			for _, e := range []error{r.visitErr, r.listErr} {
				deleted := errors.Is(e, tiers.ErrNoNode) && batch[i] != root
				if !deleted && !errors.Is(e, tiers.ErrNoAuth) {
					err = cmp.Or(err, e)
				}
			}
			for _, name := range r.children {
				queue = append(queue, path.Join(batch[i], name))
			}
		}
	}
	return visited, denied, err
}
