package control

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// The tests in this package describe the policy on a fake State. Those in package tree check how
// the state machine enforces it.

type (
	ops = []tiers.Op
	ids = []tiers.Identity
)

var (
	alice = tiers.Identity{Scheme: "digest", ID: "alice:hash"}

	private  = []tiers.ACL{{Perms: tiers.PermAll, Who: alice}}
	readOnly = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}

	errDenied = tiers.ErrNoAuth
)

// fakeState is a State at a feature level.
type fakeState struct {
	znodes   map[string]Znode
	children map[string][]string
	level    int
}

// newState returns a tree in which anyone may change /open, only alice may access /team, and no
// caller may change /locked or the root. The rollouts "mine" and "theirs" are in progress.
func newState() *fakeState {
	s := &fakeState{
		znodes:   map[string]Znode{"/": {ACL: access.New(readOnly)}},
		children: make(map[string][]string), level: 5,
	}
	s.add(create("/open/a", ""), create("/open/b", ""), withACL(create("/team", ""), private),
		withACL(create("/locked", ""), readOnly), create(QuotaRoot, ""),
		create(planPath, plan(theirs, mine)),
		create(rolloutsPath+"/mine", mine), create(rolloutsPath+"/theirs", theirs),
		create(stagedPath+"/mine/%2Fopen%2Fa", ""), create(stagedPath+"/theirs/%2Fteam", ""),
		create(reportsPath+"/mine", ""), create(reportsPath+"/theirs", ""),
		create(releasesPath, ""), create(servicesPath, ""), create(rulepath.Root, ""),
		create(tiers.PiecesPath, ""))
	return s
}

// add stores the znodes that the ops describe, and their missing ancestors with the open ACL.
func (s *fakeState) add(list ...tiers.Op) {
	for _, op := range list {
		z, exists := s.znodes[op.Path]
		if parent, name := tiers.SplitPath(op.Path); !exists {
			if _, ok := s.znodes[parent]; !ok {
				s.add(create(parent, ""))
			}
			s.children[parent] = append(s.children[parent], name)
			z.Stat.Czxid = tiers.Zxid(len(s.znodes))
		}
		z.Data, z.ACL = op.Data, access.New(op.ACL)
		s.znodes[op.Path] = z
	}
}

func (s *fakeState) setCtime(path string, ctime int64) {
	z := s.znodes[path]
	z.Stat.Ctime = ctime
	s.znodes[path] = z
}

func (s *fakeState) Lookup(path string) (Znode, bool) {
	z, ok := s.znodes[path]
	z.Stat.NumChildren = int32(len(s.children[path]))
	return z, ok
}

func (s *fakeState) Children(path string) iter.Seq[string] { return slices.Values(s.children[path]) }
func (s *fakeState) GuardsCreations() bool                 { return s.level >= 5 }

func create(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
}

func set(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion}
}

func remove(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func withACL(op tiers.Op, acl []tiers.ACL) tiers.Op {
	op.ACL = acl
	return op
}

func withMode(op tiers.Op, mode tiers.CreateMode) tiers.Op {
	op.Mode = mode
	return op
}

func withVersion(op tiers.Op, version int32) tiers.Op {
	op.Version = version
	return op
}

var mine, theirs = recordOf("mine", "/open/a"), recordOf("theirs", "/team")

// recordOf returns the description of a release or rollout. The prefix "-" marks a deletion.
func recordOf(name string, paths ...string) string {
	var changes []string
	for _, path := range paths {
		path, deleted := strings.CutPrefix(path, "-")
		changes = append(changes, fmt.Sprintf(`{"path":%q,"deleted":%t}`, path, deleted))
	}
	return fmt.Sprintf(`{"name":%q,"changes":[%s]}`, name, strings.Join(changes, ","))
}

func plan(records ...string) string { return `{"releases":[` + strings.Join(records, ",") + `]}` }

// decision is a transaction and its expected result. The caller is anonymous by default.
type decision struct {
	given  ops // added to the state first
	level  int // the feature level, if it is not the newest
	caller ids
	ops    ops
	want   error
	at     int // the index of the op that fails
}

func checkDecisions(t *testing.T, decisions map[string]decision) {
	t.Helper()
	for name, d := range decisions {
		s := newState()
		s.add(d.given...)
		if d.level != 0 {
			s.level = d.level
		}
		d.check(t, name, s)
	}
}

func (d decision) check(t *testing.T, name string, s State) {
	t.Helper()
	txn := &tiers.Txn{Caller: d.caller, Ops: d.ops}
	txn.Ops = RecordSender(txn)
	at, err := Authorize(s, txn)
	if err == nil {
		at, err = AuthorizeQuotas(s, txn)
	}
	if !errors.Is(err, d.want) || errors.Is(err, errDenied) != (d.want == errDenied) || at != d.at {
		t.Errorf("%s: result = %v at op %d, want %v at op %d", name, err, at, d.want, d.at)
	}
}
