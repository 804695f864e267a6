package routing

import (
	"context"

	"github.com/strata-coord/strata/tiers"
)

// unavailableTier serves the paths that this member must not expose. It fails every request with
// one error.
type unavailableTier struct{ why error }

var _ tiers.Tier = (*unavailableTier)(nil)

func (r *unavailableTier) opError(op, path string) error {
	return &tiers.OpError{Op: op, Path: path, Err: r.why}
}

func (r *unavailableTier) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	return tiers.View{}, r.opError("read", q.Path)
}

func (r *unavailableTier) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	op, path := "txn", ""
	if len(txn.Ops) > 0 {
		op, path = txn.Ops[0].Kind.String(), txn.Ops[0].Path
	}
	err := r.opError(op, path)
	return tiers.Completed(tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, err)}, err)
}

func (r *unavailableTier) Follow(
	_ context.Context, q tiers.Query, _ *tiers.Pending,
) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, r.opError("read", q.Path))
}

func (r *unavailableTier) Touch(tiers.SessionID) {}

func (r *unavailableTier) AddWatch(path string, _ tiers.Scope, _ tiers.Watcher) error {
	return r.opError("watch", path)
}

func (r *unavailableTier) HasWatch(tiers.Watcher, string, tiers.Scope) bool { return false }

func (r *unavailableTier) Unwatch(tiers.Watcher, string, tiers.Scope) bool { return false }

// Contract claims every capability, so that callers send their requests and receive the cause.
func (r *unavailableTier) Contract(string) tiers.Contract {
	return tiers.Contract{
		Tier: TierStrong, Linearizable: true, Conditional: true, Multi: true, Sequential: true,
		Ephemeral: true, Expiring: true, ACLs: true,
		ReplicatedZxids: true, ExtendedOps: true,
	}
}
