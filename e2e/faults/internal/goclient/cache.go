package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/data"
)

// cache holds the children of a znode, and is updated only by data.Watch.
type cache struct{ values sync.Map }

// follow updates the cache until ctx is canceled. It reloads only if the watch returns an error.
func (c *cache) follow(ctx context.Context, tree data.Tree, root string) {
	for ctx.Err() == nil {
		c.values.Clear()
		for event, err := range data.Watch(ctx, tree, root, data.Recursive()) {
			if err != nil {
				slog.Warn("watch failed", "root", root, "error", err)
				break
			}
			switch name, isChild := strings.CutPrefix(event.Path, root+"/"); {
			case isChild && event.Kind == data.Present:
				c.values.Store(name, event.Value)
			case isChild && event.Kind == data.Deleted:
				c.values.Delete(name)
			}
		}
		time.Sleep(time.Second)
	}
}

func (c *cache) snapshot() []string {
	var entries []string
	for name, value := range c.values.Range {
		entries = append(entries, fmt.Sprintf("%s=%s", name, value))
	}
	return entries
}
