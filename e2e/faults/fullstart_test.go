//go:build foreign

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// fullDisks are the ways to fill a disk. Each creates files in dir, and is described by the status.
var fullDisks = map[string]struct {
	fill   func(dir string) error
	status string
}{
	"bytes":  {func(dir string) error { return (&ballast{dir: dir}).fill() }, "0 MiB free"},
	"inodes": {exhaustInodes, "no free inodes"},
}

func exhaustInodes(dir string) error {
	for i := 0; ; i++ {
		err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o600)
		if errors.Is(err, unix.ENOSPC) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// mountWithFewInodes returns the path of a data directory on a new file system, and an empty
// directory beside it.
func mountWithFewInodes(t *testing.T) (data, other string) {
	t.Helper()
	dir := mount(t, 256)
	data, other = filepath.Join(dir, "data"), filepath.Join(dir, "other")
	err := unix.Mount("", dir, "", unix.MS_REMOUNT, "nr_inodes=200")
	if err := errors.Join(err, os.Mkdir(other, 0o700)); err != nil {
		t.Fatal(err)
	}
	return data, other
}

func openEmbedded(t *testing.T, cfg coord.Config) *coord.Node {
	t.Helper()
	cfg.Name, cfg.Bind = "m", "127.0.0.1:0"
	n, err := coord.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Abort() })
	return n
}

// eventually retries f with a short timeout until it succeeds.
func eventually(t *testing.T, what string, f func(context.Context) error) {
	t.Helper()
	polltest.UntilNoError(t, what, 50*time.Millisecond, 30*time.Second, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		return f(ctx)
	})
}

func putOnBothTiers(t *testing.T, n *coord.Node, name string) {
	t.Helper()
	for _, path := range []string{"/" + name, "/services/" + name} {
		eventually(t, "write "+path, func(ctx context.Context) error {
			_, err := n.Put(ctx, path, []byte(name))
			return err
		})
	}
}

func getFromBothTiers(t *testing.T, n *coord.Node, name string) {
	t.Helper()
	for _, path := range []string{"/" + name, "/services/" + name} {
		eventually(t, "read "+path, func(ctx context.Context) error {
			_, _, err := n.Get(ctx, path)
			return err
		})
	}
}

func TestNodeRestartsOnFullDisk(t *testing.T) {
	for name, disk := range fullDisks {
		for _, role := range []coord.Role{coord.Voter, coord.Auto} {
			t.Run(fmt.Sprint(name, "/", role), func(t *testing.T) {
				data, other := mountWithFewInodes(t)
				cfg := coord.Config{Dir: data, Role: role, BootstrapExpect: 1}
				n := openEmbedded(t, cfg)
				putOnBothTiers(t, n, "before")
				for range 3 { // a start must not use up space that the next one needs
					if err := errors.Join(n.Close(), disk.fill(other)); err != nil {
						t.Fatal(err)
					}
					n = openEmbedded(t, cfg)
					getFromBothTiers(t, n, "before")
					if got := n.Status().Disk; !strings.Contains(got, disk.status) {
						t.Errorf("Status().Disk = %q, want %q", got, disk.status)
					}
				}
				if err := os.RemoveAll(other); err != nil {
					t.Fatal(err)
				}
				putOnBothTiers(t, n, "after")
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
				getFromBothTiers(t, openEmbedded(t, cfg), "after")
			})
		}
	}
}

func TestNewInstanceStartsOnFullDisk(t *testing.T) {
	for name, disk := range fullDisks {
		t.Run(name, func(t *testing.T) {
			first := openEmbedded(t, coord.Config{Dir: t.TempDir(), Role: coord.Auto, BootstrapExpect: 1})
			putOnBothTiers(t, first, "before")
			data, other := mountWithFewInodes(t)
			if err := disk.fill(other); err != nil {
				t.Fatal(err)
			}
			n := openEmbedded(t, coord.Config{
				Dir: data, Role: coord.Auto, Join: []string{first.Addr().String()},
			})
			getFromBothTiers(t, n, "before")
			if err := os.RemoveAll(other); err != nil {
				t.Fatal(err)
			}
			polltest.Until(t, "the instance saves its name", 50*time.Millisecond, 30*time.Second,
				func() bool { return coord.StoredName(data) == n.Name() })
		})
	}
}
