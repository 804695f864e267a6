package zk

import (
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/jute"
)

// Mkdir creates a znode and its parents, unless they exist.
func (c *Conn) Mkdir(path string) error { return mkdir(c, path) }

// Owners returns the session that owns each znode, or 0 if the znode is missing or persistent.
func (c *Conn) Owners(paths []string) ([]int64, error) {
	const pipelined = 500
	owners := make([]int64, 0, len(paths))
	for batch := range slices.Chunk(paths, pipelined) {
		for _, path := range batch {
			c.Queue(&jute.NodeOp{Op: jute.OpExists, Path: path})
		}
		if err := c.Flush(); err != nil {
			return nil, err
		}
		for _, path := range batch {
			var stat jute.Stat
			r, err := c.Receive()
			switch {
			case err != nil, r.Code == jute.CodeNoNode:
			case r.Code == jute.CodeOK:
				err = stat.Decode(jute.NewDecoder(r.Body))
			default:
				err = fmt.Errorf("code %d", r.Code)
			}
			if err != nil {
				return nil, fmt.Errorf("read the owner of %s: %w", path, err)
			}
			owners = append(owners, stat.EphemeralOwner)
		}
	}
	return owners, nil
}
