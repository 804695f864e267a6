package zk

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// parentCount is the number of parent znodes that share the keys, which keeps child lists short.
const parentCount = 256

var openACL = []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}

// key returns the path of key i below root.
func key(root string, i int) string {
	return root + "/keys/" + strconv.Itoa(i%parentCount) + "/" + strconv.Itoa(i)
}

func keys(root string, n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = key(root, i)
	}
	return all
}

// mkdir creates path and its missing ancestors.
func mkdir(c *Conn, path string) error {
	for end := 1; end <= len(path); end++ {
		if end < len(path) && path[end] != '/' {
			continue
		}
		r, err := c.Do(&jute.NodeOp{Op: jute.OpCreate, Path: path[:end], ACL: openACL}, nil)
		if err != nil {
			return fmt.Errorf("create %s: %w", path[:end], err)
		}
		if r.Code != jute.CodeOK && r.Code != jute.CodeNodeExists {
			return fmt.Errorf("create %s: code %d", path[:end], r.Code)
		}
	}
	return nil
}

// createParents creates the first n parents of the keys. It pipelines the requests, because other
// sessions wait for it without sending pings.
func createParents(c *Conn, root string, n int) error {
	if err := mkdir(c, root+"/keys"); err != nil {
		return err
	}
	for i := range n {
		c.Queue(&jute.NodeOp{Op: jute.OpCreate, Path: root + "/keys/" + strconv.Itoa(i), ACL: openACL})
	}
	if err := c.Flush(); err != nil {
		return err
	}
	for i := range n {
		r, err := c.Receive()
		if err != nil {
			return fmt.Errorf("create %s/keys/%d: %w", root, i, err)
		}
		if r.Code != jute.CodeOK && r.Code != jute.CodeNodeExists {
			return fmt.Errorf("create %s/keys/%d: code %d", root, i, r.Code)
		}
	}
	return nil
}

// sourceOf returns the local address for connection i to a loopback server. A single address has
// too few ports for the largest workloads.
func sourceOf(server string, i int) net.IP {
	if !strings.HasPrefix(server, "127.") {
		return nil
	}
	return net.IPv4(127, 0, 0, byte(2+i%64))
}

// open opens n sessions concurrently, and assigns them to the servers round-robin.
func open(ctx context.Context, spec load.Spec, n, buffer int) ([]*Conn, error) {
	secure, err := ClientTLS(spec.CA)
	if err != nil {
		return nil, err
	}
	conns, errs := make([]*Conn, n), make([]error, n)
	var wg sync.WaitGroup
	const concurrency = 64
	for w := range min(concurrency, n) {
		wg.Go(func() {
			for i := w; i < n; i += concurrency {
				addr := spec.Servers[i%len(spec.Servers)]
				conns[i], errs[i] = Dial(ctx, addr,
					DialOptions{Source: sourceOf(addr, i), Buffer: buffer, TLS: secure})
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		disconnectAll(conns)
		return nil, fmt.Errorf("open %d sessions: %w", n, firstError(errs))
	}
	return conns, nil
}

func firstError(errs []error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func disconnectAll(conns []*Conn) {
	for _, c := range conns {
		if c != nil {
			c.Disconnect()
		}
	}
}

// closeAll closes the sessions concurrently. A session that cannot be closed expires later.
func closeAll(conns []*Conn) {
	var wg sync.WaitGroup
	const concurrency = 64
	for w := range min(concurrency, len(conns)) {
		wg.Go(func() {
			for i := w; i < len(conns); i += concurrency {
				conns[i].SetTimeout(sessionTimeout)
				_ = conns[i].Close() // errors after the measurement do not matter
			}
		})
	}
	wg.Wait()
}
