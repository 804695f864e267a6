package servicedir

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// SettingsRoot is the parent of the znodes that hold the settings of services. The name of each is
// the escaped path of its service.
const SettingsRoot = tiers.OwnPath + "/services"

// DrainKey identifies an instance in the settings without disclosing its ID.
func DrainKey(id string) string {
	sum := sha256.Sum256([]byte(id))
	return "sha256:" + hex.EncodeToString(sum[:16])
}

// DrainKind determines how a drain ends, unless an operator undoes it.
//
// The settings store it as an offset from the drain's time, which has whole milliseconds. A drain
// without an offset was stored without force by a release up to 0.9.0. It never expires, but can be
// dropped to free space.
type DrainKind time.Duration

const (
	// Forced drains last until they are undone.
	Forced = DrainKind(time.Nanosecond)
	// Expiring drains are dropped by the [DrainCleaner], or to free space. The offset adds only one
	// digit to the stored time.
	Expiring = DrainKind(100 * time.Microsecond)
)

// KindOf returns the kind of the drain with the given stored time.
func KindOf(since time.Time) DrainKind {
	return DrainKind(since.Sub(since.Truncate(time.Millisecond)))
}

// Stamp returns the time to store for a drain of kind k that was made at the given time.
func (k DrainKind) Stamp(at time.Time) time.Time {
	return at.Truncate(time.Millisecond).Add(time.Duration(k))
}

// WithoutSettings is a node for discovery.Follow. The watcher then lists the instances that callers
// would use if the service had no policy and no drains.
type WithoutSettings struct{ Tree tiers.Tier }

// Tier implements discovery.Reader.
func (n WithoutSettings) Tier() tiers.Tier { return n.Tree }
