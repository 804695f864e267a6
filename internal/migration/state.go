// Package migration defines the state and the types that a member shares with the tools that
// migrate from ZooKeeper. Those tools are in packages zkdata and cutover, which only the strata
// command links. See docs/migration.md.
package migration

import (
	"context"
	"encoding/binary"

	"github.com/strata-coord/strata/tiers"
)

// Phase is the progress of a migration. It is stored in the cluster's settings.
type Phase string

const (
	// None means that the cluster was never imported, or that its migration is finalized.
	None Phase = ""
	// Reversible means that the cluster can still be rolled back to ZooKeeper, because it holds
	// only state that ZooKeeper can represent. Sessions of ZooKeeper clients have the passwords
	// that ZooKeeper would issue, and are all listed in the replicated tree.
	Reversible Phase = "reversible"
	// Finalizing means that ZooKeeper clients are reconnecting to replace their session passwords,
	// which a client presents to resume its session. They receive secret passwords from Strata. The
	// guessable ones that ZooKeeper derives from session IDs (see Password) are still accepted, but
	// no longer issued.
	Finalizing Phase = "finalizing"
)

// State is the replicated state of a migration.
type State struct {
	Phase Phase `json:"phase,omitempty"`
	// NoContainers and NoTTLs are set if the original ensemble lacks these kinds of znodes.
	NoContainers bool `json:"no_containers,omitempty"`
	NoTTLs       bool `json:"no_ttls,omitempty"`
}

// Password returns the password that ZooKeeper gives a session: the first 16 bytes of a
// java.util.Random that is seeded with the ID and a public constant.
func Password(id tiers.SessionID) (p [16]byte) {
	const multiplier, increment, mask = 0x5DEECE66D, 0xB, 1<<48 - 1
	seed := (uint64(id) ^ 0xB3415C00 ^ multiplier) & mask
	for i := 0; i < len(p); i += 4 {
		seed = (seed*multiplier + increment) & mask
		binary.LittleEndian.PutUint32(p[i:], uint32(seed>>16))
	}
	return p
}

type clientKey struct{}

// WithZooKeeperClient marks a request to open or resume a session as coming from a client of the
// ZooKeeper protocol. Only those clients can take their sessions back to ZooKeeper.
func WithZooKeeperClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, clientKey{}, true)
}

// IsZooKeeperClient reports whether ctx was derived from WithZooKeeperClient.
func IsZooKeeperClient(ctx context.Context) bool { return ctx.Value(clientKey{}) != nil }
