package control

import "github.com/strata-coord/strata/tiers"

// turnName names the fence znode among the chunks of a large value. Writing it changes its version,
// which makes concurrent chunk deletions by the garbage collector fail.
const turnName = "turn"

// authorizeChunk authorizes changes at and below pieces/STORE, the znode whose children are the
// chunks of one large value. The caller must be allowed to write that value, whose path is the data
// of pieces/STORE. Chunks are immutable, and only the garbage collector deletes them.
func (r *request) authorizeChunk(op *tiers.Op, name, child string) error {
	store := tiers.PiecesPath + "/" + name
	switch {
	case op.Kind == tiers.OpCreate && child == "" && r.isNew(store+"/"+turnName):
		// The parent znode of a large value's chunks must be created together with its guard child
		// (turnName). Without that child, the garbage collector could never remove it.
	case op.Kind == tiers.OpCreate && child != "":
	case op.Kind == tiers.OpSetData && child == turnName && len(op.Data) == 0:
	default:
		return errOperatorOnly
	}
	if r.repeated("store", name) {
		return nil
	}
	return r.requireChanges(change{Path: string(r.data(store))})
}
