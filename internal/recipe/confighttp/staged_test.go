package confighttp_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// rolloutTree is a tree in which /config/open has the value "old".
type rolloutTree struct {
	node
	t *testing.T
}

func newRolloutTree(t *testing.T) rolloutTree {
	contract := memtier.Full
	contract.Tier, contract.Linearizable = "readonly", false
	tier := memtier.New(memtier.Options{Contract: contract, Histories: 10})
	t.Cleanup(func() { tier.Close() })
	if _, err := config.Put(t.Context(), node{tier}, "/config/open", []byte("old\n"), ""); err != nil {
		t.Fatal(err)
	}
	return rolloutTree{node{tier}, t}
}

func (x rolloutTree) begin(name string, changes []release.Change, as ...tiers.Identity) {
	x.t.Helper()
	_, err := rollout.Begin(x.t.Context(), x, release.Release{Name: name, Changes: changes, As: as},
		rollout.How{Stages: []rollout.Stage{{Hosts: []string{"web-1"}}}})
	if err != nil {
		x.t.Fatal(err)
	}
}

// expect sends a request below /v1/config/releases, and returns the body, which must contain want.
func (x rolloutTree) expect(method, path, want string, as ...tiers.Identity) string {
	x.t.Helper()
	w := httptest.NewRecorder()
	confighttp.New(confighttp.Config{Node: x, Caller: func(*http.Request) []tiers.Identity { return as }}).
		ServeHTTP(w, httptest.NewRequest(method, "/v1/config/releases"+path, nil))
	if !strings.Contains(w.Body.String(), want) {
		x.t.Errorf("%s %s as %v = %d %.500s, want %s", method, path, as, w.Code, w.Body, want)
	}
	return w.Body.String()
}

func TestRolloutEndpointsUseCallersIdentities(t *testing.T) {
	x := newRolloutTree(t)
	ann, joe := config.Digest("ann", "1"), config.Digest("joe", "2")
	_, err := tiers.Do(t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate,
		Path: "/config/key", Data: []byte("secret 1\n"), ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: ann}}}}})
	if err != nil {
		t.Fatal(err)
	}
	x.begin("keys", []release.Change{{Path: "/config/key", Value: []byte("secret 2\n")},
		{Path: "/config/open", Value: []byte("new\n")}}, ann)
	controller := rollout.NewSteerer(x)
	defer controller.Forget()
	if err := controller.Step(t.Context()); err != nil { // copies the ACL to the staged value
		t.Fatal(err)
	}

	x.expect("GET", "/keys/diff", `-secret 1\n+secret 2\n`, ann)
	x.expect("GET", "/keys/diff", `{"path":"/config/key","diff":"","denied":true}`, joe)
	x.expect("GET", "/keys/diff", `-old\n+new\n`, joe)
	x.expect("PUT", "/keys/pause", `"why":"paused by ann"`, ann)
	x.expect("PUT", "/keys/resume", `"why":"resumed by ann"`, ann)
}

func TestRolloutDiffDescribesEachKindOfChange(t *testing.T) {
	x := newRolloutTree(t)
	x.begin("kinds", []release.Change{
		{Path: "/config/open", Delete: true},
		{Path: "/config/empty", Value: []byte{}},
		{Path: "/config/chunked", Value: []byte(strings.Repeat(strings.Repeat("x", 999)+"\n", 1100))},
	})
	x.expect("GET", "/kinds/diff", `-old\n","deleted":true}`)
	x.expect("GET", "/kinds/diff", `{"path":"/config/empty","diff":"","created":true}`)
	x.expect("GET", "/kinds/diff", `xxx\n...\n","created":true}`)
}

func TestRolloutDiffCountsOmittedPaths(t *testing.T) {
	x := newRolloutTree(t)
	var changes []release.Change
	for i := range 101 {
		changes = append(changes, release.Change{Path: fmt.Sprint("/config/v", i), Value: []byte("v")})
	}
	x.begin("many", changes)
	if n := strings.Count(x.expect("GET", "/many/diff", `"count":101`), `"path"`); n != 100 {
		t.Errorf("the response has %d diffs, want 100", n)
	}
}

func TestListingIncludesEveryRollout(t *testing.T) {
	const rollouts = 52 // more than the default number of releases
	x := newRolloutTree(t)
	for i := range rollouts {
		name := fmt.Sprint("try-", i)
		x.begin(name, []release.Change{{Path: "/config/" + name, Value: []byte("v")}})
		if i > 0 {
			x.expect("PUT", "/"+name+"/rollback", "withdrawn")
		}
	}
	if n := strings.Count(x.expect("GET", "", `"name":"try-0"`), `"state"`); n != rollouts {
		t.Errorf("the listing has %d rollouts, want %d", n, rollouts)
	}
}

func TestReleaseIsMissingForCallerFromWhomACLsHideItsPath(t *testing.T) {
	x := newRolloutTree(t)
	ann, joe := config.Digest("ann", "1"), config.Digest("joe", "2")
	private := []tiers.ACL{{Perms: tiers.PermAll, Who: ann}}
	_, err := tiers.Do(t.Context(), x.tier, tiers.Txn{Caller: []tiers.Identity{ann}, Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: "/config/ann", ACL: private},
		{Kind: tiers.OpCreate, Path: "/config/ann/key", ACL: private},
		{Kind: tiers.OpCreate, Path: "/config/ann/shared", ACL: tiers.OpenACL},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for name, path := range map[string]string{
		"existing": "/config/ann/key", "created": "/config/ann/new/key",
		"readable": "/config/ann/shared", "listable": "/config/new/key",
	} {
		x.begin(name, []release.Change{{Path: path, Value: []byte("1")}}, ann)
	}

	list := x.expect("GET", "", `"name":"readable"`, joe)
	x.expect("GET", "", `"name":"listable"`, joe)
	for _, name := range []string{"existing", "created"} {
		if strings.Contains(list, name) {
			t.Errorf("joe's list = %s, want it without the release %s", list, name)
		}
		x.expect("GET", "/"+name+"/diff", "no such release", joe)
		x.expect("PUT", "/"+name+"/pause", "no such release", joe)
		x.expect("GET", "", `"name":"`+name, ann)
		x.expect("PUT", "/"+name+"/pause", "paused by ann", ann)
	}
}

// unavailableConfig is a tier on which reads below /config fail.
type unavailableConfig struct{ tiers.Tier }

func (u unavailableConfig) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if tiers.AtOrBelow(q.Path, "/config") {
		return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrUnavailable}
	}
	return u.Tier.Read(ctx, q)
}

func TestReleasesFailWithoutPathIfACLsCannotBeChecked(t *testing.T) {
	x := newRolloutTree(t)
	x.begin("keys", []release.Change{{Path: "/config/secret/key", Value: []byte("1")}})
	handler := confighttp.New(confighttp.Config{Node: node{unavailableConfig{x.tier}}})
	for _, target := range []string{"/v1/config/releases", "/v1/config/releases/keys/diff"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
		if w.Code != http.StatusServiceUnavailable || strings.Contains(w.Body.String(), "secret") {
			t.Errorf("GET %s = %d %s, want 503 without the path", target, w.Code, w.Body)
		}
	}
}
