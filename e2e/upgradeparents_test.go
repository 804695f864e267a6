//go:build foreign

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// largeParents are znodes with large data, a large ACL or both. Releases may store them differently
// in memory, but must compute the same stats, snapshots and checksums when their children change.
type largeParents struct {
	znodes []zk.CreateRequest
	round  int
}

func newLargeParents(t *testing.T, m *member) *largeParents {
	t.Helper()
	data := bytes.Repeat([]byte("large"), 20_000)
	acl := slices.Clone(openACL)
	for i := range 500 {
		acl = append(acl, zk.DigestACL(zk.PermRead, fmt.Sprint("user-", i), "secret")...)
	}
	p := &largeParents{znodes: []zk.CreateRequest{
		{Path: "/large-data", Data: data, Acl: openACL},
		{Path: "/large-acl", Acl: acl},
		{Path: "/large-both", Data: data, Acl: acl},
		{Path: "/large-changing", Acl: openACL},
	}}

	c := connect(t, 10*time.Second, m)
	defer c.Close()
	for _, z := range p.znodes {
		if _, err := c.Create(z.Path, z.Data, 0, z.Acl); err != nil {
			t.Fatalf("create %s: %v", z.Path, err)
		}
	}
	return p
}

// change changes the children of each parent with a multi, with a multi that is rolled back, and by
// closing a session. The last parent also takes the initial data and ACL of each parent in turn.
func (p *largeParents) change(t *testing.T, m *member) {
	t.Helper()
	c := connect(t, 10*time.Second, m)
	defer c.Close()
	for _, z := range p.znodes {
		create := func(name string, flags int32) any {
			return &zk.CreateRequest{Path: z.Path + name, Acl: openACL, Flags: flags}
		}
		remove := &zk.DeleteRequest{Path: z.Path + "/temporary", Version: -1}
		until(t, "the children of "+z.Path+" change", func() error {
			_, err := c.Multi(create("/temporary", 0), create("/kept-", zk.FlagSequence), remove,
				create("/owned-", zk.FlagSequence|zk.FlagEphemeral))
			return err
		})
		until(t, "a multi below "+z.Path+" is rolled back", func() error {
			if _, err := c.Multi(create("/temporary", 0), remove, remove); !errors.Is(err, zk.ErrNoNode) {
				return fmt.Errorf("Multi() = %v, want ErrNoNode", err)
			}
			return nil
		})
	}

	path := p.znodes[len(p.znodes)-1].Path
	model := p.znodes[p.round%len(p.znodes)]
	p.round++
	until(t, "the data and ACL of "+path+" change", func() error {
		_, dataErr := c.Set(path, model.Data, -1)
		_, aclErr := c.SetACL(path, model.Acl, -1)
		return errors.Join(dataErr, aclErr)
	})
}

// expectVerified checks that "strata verify" finds all replicas identical. It retries only while a
// member cannot be compared, as after its restart.
func expectVerified(t *testing.T, step string, m *member) {
	t.Helper()
	const exitDifferent = 3
	until(t, step+": strata verify compares all members", func() error {
		out, err := run(binary, "verify", "--admin", m.Admin)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitDifferent {
			t.Fatalf("%s: strata verify = %s, want identical members", step, out)
		}
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}
