package control

import "github.com/strata-coord/strata/tiers"

// turnName is the child of a chunk store whose version fences the garbage collector.
const turnName = "turn"

// authorizeChunk authorizes changes to a chunk store, pieces/STORE, and its children. A store's
// data is the path of the large value that it belongs to. Chunks are immutable, and only the
// garbage collector deletes them.
func (r *request) authorizeChunk(op *tiers.Op, name, child string) error {
	store := tiers.PiecesPath + "/" + name
	switch {
	case op.Kind == tiers.OpCreate && child == "" && r.isNew(store+"/"+turnName):
		// Require the fence znode, because the garbage collector never removes a store without one.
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
