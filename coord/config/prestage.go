package config

// After a rollback, a canary must have the same value as the other hosts. Reading the znode again
// is not sufficient: if it is invalid or deleted, a Value keeps its last valid value, which on a
// canary is the staged one.
//
// A Value therefore saves its state before it first applies a staged value. When the stage ends
// without a promotion, it restores that state, and applies the znode's current state to it, as if
// the stage had never happened. A promotion discards the saved state, because the other hosts then
// receive the staged value too.

// preStage is the state of a Value before the staged value that is in use.
type preStage[T any] struct {
	content content
	good    *T
}

// trackStage saves, discards or restores the state from before a stage. It must precede the
// application of each successful read. After a restore, the caller must publish v.good. The caller
// must hold v.mu.
func (v *Value[T]) trackStage() (restored bool) {
	k, saved := &v.known, v.preStage
	switch staged := k.stage.value != nil; {
	case v.staging.promoted:
		v.preStage = nil
	case staged && saved == nil:
		v.preStage = &preStage[T]{k.content, v.good}
	case !staged && saved != nil:
		k.content, v.good, v.preStage = saved.content, saved.good, nil
		return true
	}
	return false
}
