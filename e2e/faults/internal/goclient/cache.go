package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/config"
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

// loadBound returns the value of a config.Bind that is created on first use and then kept.
func (d *driver) loadBound(ctx context.Context, path string) ([]string, error) {
	entry, ok := d.bound.Load(path)
	if !ok {
		value, err := config.Bind[int](ctx, d.node, path, config.JSON)
		if err != nil {
			return nil, err
		}
		if entry, ok = d.bound.LoadOrStore(path, value); ok {
			value.Close()
		}
	}
	return []string{fmt.Sprint(entry.(*config.Value[int]).Load())}, nil
}
