package manifest

import (
	"encoding/hex"

	"github.com/strata-coord/strata/tiers"
)

// TurnName is the name of a chunk store's guard znode, whose version increases with each
// transaction that adds a reference to its chunks.
const TurnName = "turn"

// StorePath returns the path of the znode below which the value's chunks are stored.
func (m *Manifest) StorePath() string { return tiers.PiecesPath + "/" + hex.EncodeToString(m.Store[:]) }

// TurnPath returns the path of the store's guard znode.
func (m *Manifest) TurnPath() string { return m.StorePath() + "/" + TurnName }

// ListPath returns the path of the znode that lists the value's chunks.
func (m *Manifest) ListPath() string {
	return m.StorePath() + "/" + ListPrefix + hex.EncodeToString(m.List[:])
}

// ChunkPath returns the path of the chunk with the given name.
func (m *Manifest) ChunkPath(name ID) string {
	return m.StorePath() + "/" + hex.EncodeToString(name[:])
}
