// Package control authorizes changes to the control plane: the znodes at and below
// [tiers.OwnPath], and those that store quotas.
//
// A control-plane znode acts on other paths, so the permission to change it derives from the
// current ACLs of those paths. Super users may make any change. For other callers, every change
// that this package does not explicitly allow is denied. The ACLs of the control-plane znodes
// themselves apply in addition.
//
// From feature level 2 on, [Authorize] is part of the replicated state machine. It must be
// deterministic, and changing any of its decisions requires a new feature level.
package control

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

const (
	planPath     = tiers.OwnPath + "/stages"
	releasesPath = tiers.OwnPath + "/releases"
	rolloutsPath = tiers.OwnPath + "/rollouts"
	stagedPath   = tiers.OwnPath + "/staged"
	reportsPath  = tiers.OwnPath + "/reports"
	servicesPath = tiers.OwnPath + "/services"

	// systemPath is the root of the system znodes. Validation rules, configuration rollouts and
	// large values never apply below it.
	systemPath = "/zookeeper"
)

// Znode is a read-only view of a znode.
type Znode struct {
	Data []byte
	ACL  *access.List
	Stat tiers.Stat
}

// State is a read-only view of the znodes as they are before the transaction that is being
// authorized. It must not change during [Authorize].
type State interface {
	// Lookup returns the znode at path. The root always exists.
	Lookup(path string) (Znode, bool)
	// Children yields the names of a znode's children in any order.
	Children(path string) iter.Seq[string]
	// GuardsCreations reports whether ACLs restrict the health reports on a rollout that creates a
	// znode. It is true from feature level 5.
	GuardsCreations() bool
}

// Applies reports whether txn must be checked with Authorize, because it changes Strata's own
// znodes and its caller is not a superuser. It does not allocate.
func Applies(txn *tiers.Txn) bool {
	for i := range txn.Ops {
		if changesControlPlane(&txn.Ops[i]) {
			return !tiers.IsSuper(txn.Caller)
		}
	}
	return false
}

func changesControlPlane(op *tiers.Op) bool {
	return tiers.AtOrBelow(op.Path, tiers.OwnPath) && !op.Kind.IsReadOnly()
}

// Authorize checks that the caller may make every change of txn to Strata's own znodes. If not, it
// returns the index of the failing op and an error that wraps tiers.ErrNoAuth.
//
// If txn would fail regardless of permissions, the error wraps ErrNoNode, ErrNodeExists or
// ErrBadVersion instead. A rollout health report from a host that has not registered yet fails with
// ErrUnavailable.
func Authorize(state State, txn *tiers.Txn) (failed int, err error) {
	if !Applies(txn) {
		return 0, nil
	}
	r := newRequest(state, txn)
	for i := range txn.Ops {
		op := &txn.Ops[i]
		if !changesControlPlane(op) {
			continue
		}
		if reason := r.authorize(op); reason != nil {
			if j, conflict := findConflict(state, txn.Ops[:i+1]); conflict != nil {
				return j, conflict
			}
			if errors.Is(reason, tiers.ErrUnavailable) {
				return i, reason
			}
			return i, fmt.Errorf("%w: %w", tiers.ErrNoAuth, reason)
		}
	}
	return 0, nil
}

var errOperatorOnly = errors.New("only an operator may make this change below " + tiers.OwnPath)

// authorize returns the reason for denying op, or nil.
func (r *request) authorize(op *tiers.Op) error {
	switch {
	case op.Kind != tiers.OpCreate && op.Kind != tiers.OpSetData && op.Kind != tiers.OpDelete,
		op.Kind == tiers.OpCreate && op.Mode != tiers.Persistent,
		!tiers.ValidPath(op.Path):
		return errOperatorOnly
	case createsDirectory(op):
		return nil
	case op.Path == planPath:
		return r.authorizePlan(op)
	}
	kind, rest, _ := strings.Cut(strings.TrimPrefix(op.Path, tiers.OwnPath+"/"), "/")
	name, child, _ := strings.Cut(rest, "/")
	if name == "" || strings.Contains(child, "/") {
		return errOperatorOnly
	}
	switch dir := tiers.OwnPath + "/" + kind; {
	case dir == rulepath.Root:
		return r.authorizeRule(op, name, child)
	case dir == tiers.PiecesPath:
		return r.authorizeChunk(op, name, child)
	case dir == releasesPath && child == "":
		return r.authorizeRelease(op, name)
	case dir == rolloutsPath && child == "":
		return r.authorizeRollout(op, name)
	case dir == stagedPath, dir == reportsPath && child == "":
		return r.authorizeStaged(op, name, child)
	case dir == reportsPath:
		return r.authorizeReport(op, name, child)
	case dir == servicesPath && child == "":
		return r.authorizeServiceSettings(op, name)
	}
	// all other control-plane znodes, including rate limits, require a superuser
	return errOperatorOnly
}

// createsDirectory reports whether op creates one of the control plane's fixed znodes, such as the
// parent of all rules, with no data and the standard ACL. Any client may do that, because the
// result is the same whoever is first.
func createsDirectory(op *tiers.Op) bool {
	if op.Kind != tiers.OpCreate || len(op.Data) > 0 {
		return false
	}
	switch op.Path {
	case tiers.OwnPath, rulepath.Root, planPath, releasesPath, rolloutsPath, stagedPath,
		reportsPath, servicesPath:
		return createsOpen(op)
	case tiers.PiecesPath:
		return slices.Equal(op.ACL, []tiers.ACL{{Perms: tiers.PermCreate, Who: tiers.Anyone}})
	}
	return false
}

// createsOpen reports whether op creates a znode with the open ACL. Any other ACL would let the
// creator hide a record or lock out other authorized callers.
func createsOpen(op *tiers.Op) bool {
	return op.Kind == tiers.OpCreate && slices.Equal(op.ACL, tiers.OpenACL)
}

// findConflict returns the first control-plane op that fails regardless of permissions. Clients
// rely on these errors to retry a lost compare-and-set and to recognize a repeated request.
func findConflict(state State, ops []tiers.Op) (int, error) {
	changed := make(map[string]bool)
	for i := range ops {
		op := &ops[i]
		if !tiers.AtOrBelow(op.Path, tiers.OwnPath) || changed[op.Path] || op.Kind.IsExtended() {
			continue
		}
		changed[op.Path] = op.Kind != tiers.OpCheck
		switch z, exists := state.Lookup(op.Path); {
		case op.Kind == tiers.OpCreate:
			if exists && !op.Mode.IsSequential() {
				return i, tiers.ErrNodeExists
			}
			parent := tiers.ParentPath(op.Path)
			if _, ok := state.Lookup(parent); !ok && !changed[parent] {
				return i, tiers.ErrNoNode
			}
		case !exists:
			return i, tiers.ErrNoNode
		case op.Kind != tiers.OpSetACL && !versionMatches(op, &z):
			return i, tiers.ErrBadVersion
		}
	}
	return 0, nil
}

func versionMatches(op *tiers.Op, z *Znode) bool {
	return op.Version == tiers.AnyVersion || op.Version == z.Stat.Version
}
