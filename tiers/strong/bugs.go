//go:build !long

package strong

// bugInjector does nothing, except in the long test campaigns (see bugs_long.go).
type bugInjector struct{}

func (bugInjector) inject(*Tier) {}
