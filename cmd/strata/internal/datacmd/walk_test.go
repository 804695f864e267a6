package datacmd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// countingTier counts requests, and calls beforeWrite, if set, before the next write.
type countingTier struct {
	*memtier.Tier

	requests    atomic.Int64
	beforeWrite func()
}

func (c *countingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c.requests.Add(1)
	return c.Tier.Read(ctx, q)
}

func (c *countingTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	c.requests.Add(1)
	if f := c.beforeWrite; f != nil {
		c.beforeWrite = nil
		f()
	}
	return c.Tier.Submit(ctx, txn)
}

type fixedTree struct{ tier tiers.Tier }

func (f fixedTree) Tier() tiers.Tier { return f.tier }

func newCountingTier(t *testing.T, paths ...string) *countingTier {
	t.Helper()
	tier := &countingTier{Tier: memtier.New(memtier.Options{})}
	t.Cleanup(tier.Close)
	for _, path := range paths {
		if _, err := data.Put(t.Context(), fixedTree{tier.Tier}, path, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	return tier
}

func TestRecursiveCommandsSendFewRequests(t *testing.T) {
	const leaves, maxRequests = 600, 60
	var paths []string
	for i := range leaves {
		paths = append(paths, fmt.Sprintf("/t/%d/leaf", i))
	}
	tier := newCountingTier(t, paths...)
	text := cli.ZnodeCommand{Output: "text"}
	acl := &aclCommand{ZnodeCommand: text, recursive: true}
	for _, c := range []struct {
		name  string
		run   func(context.Context, data.Tree, *cobra.Command, []string) error
		args  []string
		want  string
		count int // of want in the output
	}{
		{"ls", (&listCommand{recursive: true}).list, []string{"/t"}, "/leaf\n", leaves},
		{"rm --dry-run", (&removeCommand{ZnodeCommand: text, recursive: true, dryRun: true}).remove,
			[]string{"/t"}, "/leaf\n", leaves},
		{"acl set", acl.replaceACLs, []string{"/t", "world:anyone:ra"}, "skipped", 0},
		{"acl grant", acl.grant, []string{"sasl:web:rw", "/t"}, "skipped", 0},
		{"acl revoke", acl.revoke, []string{"sasl:web:w", "/t"}, fmt.Sprint(2*leaves+1, " changed"), 1},
		{"acl get", acl.printACLs, []string{"/t"}, "/leaf world:anyone:ra sasl:web:r\n", leaves},
	} {
		var out strings.Builder
		cmd := new(cobra.Command)
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		tier.requests.Store(0)
		if err := c.run(t.Context(), fixedTree{tier}, cmd, c.args); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if got := strings.Count(out.String(), c.want); got != c.count {
			t.Errorf("%s printed %q %d times, want %d", c.name, c.want, got, c.count)
		}
		if got := tier.requests.Load(); got > maxRequests {
			t.Errorf("%s sent %d requests, want at most %d", c.name, got, maxRequests)
		}
	}
}

// scanless hides the scans of a tier.
type scanless struct{ tiers.Tier }

func TestRecursiveReadsAreTheSameWithAndWithoutScans(t *testing.T) {
	const znodes = 80
	rng := rand.New(rand.NewPCG(1, 2))
	tier, paths := newCountingTier(t, "/t"), []string{"/t"}
	for i := range znodes {
		path := fmt.Sprint(paths[rng.IntN(len(paths))], "/", []string{"a", "a-", "b"}[rng.IntN(3)], i)
		perms := tiers.PermAll
		if rng.IntN(4) == 0 {
			perms = []tiers.Perm{0, tiers.PermAdmin, tiers.PermRead}[rng.IntN(3)] | tiers.PermCreate
		}
		op := tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: []tiers.ACL{{Perms: perms, Who: tiers.Anyone}}}
		if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}

	run := func(tier tiers.Tier, root string) string {
		var out strings.Builder
		cmd, json := new(cobra.Command), cli.ZnodeCommand{Output: "json"}
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		listErr := (&listCommand{ZnodeCommand: json, recursive: true}).list(
			t.Context(), fixedTree{tier}, cmd, []string{root})
		aclErr := (&aclCommand{ZnodeCommand: json, recursive: true}).printACLs(
			t.Context(), fixedTree{tier}, cmd, []string{root})
		return fmt.Sprintln(out.String(), listErr, aclErr)
	}
	for _, root := range append(paths, "/", "/none", "/t/") {
		if got, want := run(tier, root), run(scanless{tier}, root); got != want {
			t.Errorf("output for %s = %s, but without scans %s", root, got, want)
		}
	}

	tier.requests.Store(0)
	run(tier, "/t")
	if got, want := tier.requests.Load(), int64(3); got != want {
		t.Errorf("the commands sent %d requests, want %d: two scans, and a read of the root's ACL", got, want)
	}
}

func TestEditACLsKeepsConcurrentChange(t *testing.T) {
	tier := newCountingTier(t, "/a", "/b")
	add := func(user string) func([]tiers.ACL) []tiers.ACL {
		entry := tiers.ACL{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: "sasl", ID: user}}
		return func(acl []tiers.ACL) []tiers.ACL { return mergeACL(acl, []tiers.ACL{entry}) }
	}
	tier.beforeWrite = func() { editACLs(t.Context(), tier.Tier, []string{"/b"}, add("other")) }

	changed, errs := editACLs(t.Context(), tier, []string{"/a", "/b"}, add("web"))
	if changed != 2 || !slices.Equal(errs, []error{nil, nil}) {
		t.Errorf("editACLs = %d, %v, want 2 changes and no error", changed, errs)
	}
	v, err := tier.Read(t.Context(), tiers.Query{Path: "/b", Want: tiers.WantACL})
	if want := add("web")(add("other")(tiers.OpenACL)); !slices.Equal(v.ACL, want) {
		t.Errorf("ACL of /b = %v, %v, want %v", v.ACL, err, want)
	}
}

func TestRecursiveACLChangeContinuesAfterDenials(t *testing.T) {
	tier := newCountingTier(t, "/t/hidden", "/t/open/leaf", "/t/readonly")
	tree, cmd := fixedTree{tier}, new(cobra.Command)
	cmd.SetErr(t.Output())
	for path, entry := range map[string]string{"/t/hidden": "sasl:other:a", "/t/readonly": "world:anyone:r"} {
		if err := new(aclCommand).replaceACLs(t.Context(), tree, cmd, []string{path, entry}); err != nil {
			t.Fatal(err)
		}
	}

	text := cli.ZnodeCommand{Output: "text"}
	acl := &aclCommand{ZnodeCommand: text, recursive: true}
	grantErr := acl.grant(t.Context(), tree, cmd, []string{"sasl:web:r", "/t"})
	// This ACL removes the permission to list, so only the earlier listings reach the leaf.
	setErr := acl.replaceACLs(t.Context(), tree, cmd, []string{"/t", "world:anyone:a"})
	for command, err := range map[string]error{"grant": grantErr, "set": setErr} {
		if !errors.Is(err, tiers.ErrNoAuth) || !strings.HasPrefix(err.Error(), "3 changed, 2 denied") {
			t.Errorf("acl %s = %v, want 3 changed and 2 denied", command, err)
		}
	}
}
