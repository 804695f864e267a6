package control

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// request holds the state of one Authorize call. Its caches ensure that a transaction with many
// ops evaluates each stored record only once.
type request struct {
	state  State
	caller []tiers.Identity

	created map[string][]byte       // data of the znodes that the transaction creates
	written map[string]tiers.OpKind // last create, setData or delete of each path

	records map[string]*record   // by znode path; nil if missing or malformed
	cutoffs map[string]creation  // by parent path: age of the oldest child that may not be pruned
	plan    map[string]planEntry // the stored plan by release name; nil until needed
	checked map[check]bool
}

// check identifies a check that is evaluated at most once per request.
type check struct{ kind, subject string }

func newRequest(state State, txn *tiers.Txn) *request {
	r := &request{
		state: state, caller: txn.Caller,
		created: make(map[string][]byte), written: make(map[string]tiers.OpKind),
		records: make(map[string]*record), cutoffs: make(map[string]creation),
		checked: make(map[check]bool),
	}
	for i := range txn.Ops {
		switch op := &txn.Ops[i]; {
		case op.Kind == tiers.OpCreate && !op.Mode.IsSequential():
			r.created[op.Path], r.written[op.Path] = op.Data, op.Kind
		case op.Kind == tiers.OpSetData, op.Kind == tiers.OpDelete:
			r.written[op.Path] = op.Kind
		}
	}
	return r
}

// repeated reports whether this permission check has already run for the transaction, and records
// that it has now. The caller can skip a repeated check, because a failure would have ended the
// authorization.
func (r *request) repeated(kind, subject string) bool {
	c := check{kind, subject}
	seen := r.checked[c]
	r.checked[c] = true
	return seen
}

func (r *request) exists(path string) bool {
	_, ok := r.state.Lookup(path)
	return ok
}

// isNew reports whether path is missing and the transaction creates it.
func (r *request) isNew(path string) bool {
	_, created := r.created[path]
	return created && !r.exists(path)
}

// data returns the stored data of path or, if it is missing, the data that it is created with.
func (r *request) data(path string) []byte {
	if z, ok := r.state.Lookup(path); ok {
		return z.Data
	}
	return r.created[path]
}

// nearest returns the znode at path or its nearest existing ancestor. It descends from the root,
// so the number of lookups is bounded by the depth of the tree rather than by the input.
func (r *request) nearest(path string) (string, Znode) {
	if z, ok := r.state.Lookup(path); ok {
		return path, z
	}
	found := "/"
	z, _ := r.state.Lookup(found)
	for i := 1; i < len(path); i++ {
		if path[i] != '/' {
			continue
		}
		next, ok := r.state.Lookup(path[:i])
		if !ok {
			break
		}
		found, z = path[:i], next
	}
	return found, z
}

// require checks a permission on path or, if it is missing, on its nearest existing ancestor.
func (r *request) require(perm tiers.Perm, permName, path string) error {
	if found, z := r.nearest(path); !z.ACL.Allows(perm, r.caller) {
		return fmt.Errorf("%s permission on %s is required", permName, found)
	}
	return nil
}

// requireChanges checks that the ACLs of the changed paths would allow the caller to make these
// changes with ordinary writes.
func (r *request) requireChanges(changes ...change) error {
	for _, c := range changes {
		var err error
		switch {
		case !tiers.ValidPath(c.Path) || tiers.AtOrBelow(c.Path, systemPath):
			err = fmt.Errorf("%.100q is not a valid path outside %s", c.Path, systemPath)
		case r.exists(c.Path):
			err = r.require(tiers.PermWrite, "write", c.Path)
		default:
			err = r.require(tiers.PermCreate, "create", c.Path)
		}
		if err == nil && c.Deleted {
			err = r.require(tiers.PermDelete, "delete", tiers.ParentPath(c.Path))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
