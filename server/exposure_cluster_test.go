package server

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// These paths have marked names. Only a super user may list their parents.
const (
	markedConfig  = "/config/team/mark-config"
	markedStaged  = "/config/team/mark-staged"
	markedRule    = "/config/team/mark-rule"
	markedLimit   = "/config/team/mark-limit"
	markedSource  = "/config/team/mark-source"
	markedLock    = "/locks/team/mark-lock"
	markedGroup   = "/locks/team/mark-group"
	markedService = "/services/mark-service"
	markedRefusal = "/services/mark-refusal"

	markedValue    = "mark-value"
	markedInstance = "mark-instance"

	// publicLock is world-readable, so its holder's session is public too.
	publicLock = "/locks/public"
)

// marks is what a marked cluster must not reveal.
type marks struct {
	names   []string // includes the spellings of session
	session tiers.SessionID
}

// markCluster fills the cluster of node with marked names and values, and protects them. The caller
// must call stop before it closes node.
func markCluster(t *testing.T, node *coord.Node) (m marks, stop func()) {
	t.Helper()
	ctx := t.Context()
	held, err := lock.New(node, publicLock).Acquire(ctx)
	mustDo(t, "acquire the public lock", err)
	owner, err := node.NewSession(ctx, 40*time.Second)
	mustDo(t, "open a session", err)
	create := func(path string, mode tiers.CreateMode, value string) {
		t.Helper()
		_, err := data.Put(ctx, node, tiers.ParentPath(path), nil)
		mustDo(t, "create the parent of "+path, err)
		_, err = tiers.Do(ctx, node.Tier(), tiers.Txn{Session: owner.ID(), Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: path, Mode: mode, Data: []byte(value), ACL: tiers.OpenACL},
		}})
		mustDo(t, "create "+path, err)
	}
	create(markedLock+"/x__lock__", tiers.EphemeralSequential, "")
	create(markedService+"/one", tiers.Ephemeral, `{"addr": "`+markedInstance+`:80"}`)
	group, err := shard.Join(ctx, node, markedGroup,
		shard.Config{Spec: shard.Spec{Shards: 1}, HandoverTimeout: 10 * time.Millisecond})
	mustDo(t, "join the shard group", err)
	polltest.UntilNoError(t, "the group has a coordinator", 20*time.Millisecond, time.Minute, func() error {
		names, err := data.Children(ctx, node, markedGroup+"/shard-coordinator")
		if err == nil && len(names) == 0 {
			err = errors.New("no instance campaigns")
		}
		return err
	})

	_, err = config.Put(ctx, node, markedConfig, []byte("old "+markedValue), "")
	mustDo(t, "write the value", err)
	markMetadata(t, node, owner.ID())
	_, err = tiers.Do(ctx, node.Tier(), tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: markedRefusal + "/x", ACL: tiers.OpenACL},
		{Kind: tiers.OpCreate, Path: markedRefusal + "/y", ACL: tiers.OpenACL},
	}})
	if !errors.Is(err, tiers.ErrContract) {
		t.Fatalf("multi on an eventual route = %v, want ErrContract", err)
	}

	for _, root := range []string{"/config/team", "/locks/team", "/services"} {
		protectSubtree(t, node, root)
	}
	_, err = rollout.Begin(ctx, superReader{node, tiers.As(node.Tier(), identity.Super())},
		release.Release{Name: "staged", Changes: []release.Change{
			{Path: markedStaged, Value: []byte(markedValue)},
		}}, rollout.How{Stages: []rollout.Stage{{Hosts: []string{"absent"}}}})
	mustDo(t, "begin a rollout", err)

	id := int64(owner.ID())
	m = marks{session: owner.ID(), names: []string{
		"mark-config", "mark-staged", "mark-rule", "mark-limit", "mark-source", "mark-lock",
		"mark-group", "mark-service", "mark-refusal", markedInstance,
		strconv.FormatInt(id, 16), strconv.FormatInt(id, 10),
	}}
	return m, func() {
		mustDo(t, "leave the shard group", group.Close())
		mustDo(t, "release the public lock", held.Release(ctx))
	}
}

// markMetadata makes Strata's own znodes name marked paths and the marked session.
func markMetadata(t *testing.T, node *coord.Node, session tiers.SessionID) {
	t.Helper()
	ctx := t.Context()
	plan, err := release.Prepare(ctx, node, release.Release{Name: "applied",
		Changes: []release.Change{{Path: markedConfig, Value: []byte(markedValue)}}})
	mustDo(t, "prepare a release", err)
	_, err = plan.Apply(ctx)
	mustDo(t, "apply the release", err)
	_, err = rules.Set(ctx, node, markedRule, rules.Rule{Schema: []byte(`{"type": "object"}`)})
	mustDo(t, "set a rule", err)
	for _, l := range []limits.Limit{
		{Path: markedLimit, Rate: 1e6}, {Path: markedLimit + "/2", Rate: 1e6},
		{Session: session.String(), Rate: 1e6},
	} {
		mustDo(t, "set a limit", limits.Set(ctx, node, l))
	}
	mustDo(t, "set the service's policy", discovery.SetFailClosed(ctx, node, markedService, true))
}

// protectSubtree restricts a subtree to an identity that no caller has. It omits markedGroup, whose
// instance must keep running, so only the ACL of its parent hides that name.
func protectSubtree(t *testing.T, node *coord.Node, path string) {
	t.Helper()
	if path == markedGroup {
		return
	}
	super := tiers.As(node.Tier(), identity.Super())
	_, err := tiers.Do(t.Context(), super, tiers.Txn{Ops: []tiers.Op{{
		Kind: tiers.OpSetACL, Path: path, Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "x509", ID: "CN=owner"}}},
	}}})
	mustDo(t, "set the ACL of "+path, err)
	v, err := super.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
	mustDo(t, "list "+path, err)
	for _, name := range v.Children {
		protectSubtree(t, node, path+"/"+name)
	}
}

// markedFiles is a FileSync whose file has a marked source and a problem.
type markedFiles struct{}

func (markedFiles) Start(discovery.Reader) {}
func (markedFiles) Stop()                  {}
func (markedFiles) Wait()                  {}

func (markedFiles) Status() []admin.File {
	return []admin.File{{
		File: "/etc/app.conf", From: markedSource, Since: new(time.Now()),
		Problem: "read " + markedSource + ": permission denied",
	}}
}
