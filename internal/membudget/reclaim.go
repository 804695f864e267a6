package membudget

import "github.com/strata-coord/strata/tiers"

// DropRequestPath is the znode in which a member asks the leader to drop old versions of large
// values. It makes room, so it may be written even if the budget is full.
const DropRequestPath = tiers.OwnPath + "/drop-history"

// Reclaimer frees the memory of old versions of large values. Its methods must not block.
type Reclaimer interface {
	// Written is called when this member has applied a large value that it received.
	Written(zxid tiers.Zxid)
	// Refused is called for each write that does not fit. It returns a clause for the error that
	// states whether and when room will be made, or "" if large values play no part.
	Refused(r Refusal) (outlook string)
}

// Refusal describes a write that does not fit in the budget. Sizes are in bytes.
type Refusal struct {
	Growth int64
	Free   int64       // negative if the data exceeds the budget
	Large  *LargeWrite // nil unless the write is an authorized step in writing a large value
}

// LargeWrite describes a step in writing a large value.
type LargeWrite struct {
	Zxid  tiers.Zxid // the state that refused it
	Store string     // the path of the chunk store if the step uploads a chunk, otherwise ""
}

// SetReclaimer sets the receiver of refusals and large writes.
func (b *Budget) SetReclaimer(r Reclaimer) { b.reclaimer.Store(&r) }

// WroteLarge notifies the Reclaimer, if any, that a large value was written at zxid.
func (b *Budget) WroteLarge(zxid tiers.Zxid) {
	if r := b.reclaimer.Load(); r != nil {
		(*r).Written(zxid)
	}
}
