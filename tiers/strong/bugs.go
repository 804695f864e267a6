//go:build !long

package strong

// bugInjector does nothing, except in the long test campaigns (see bugs_long.go).
type bugInjector struct{}

// inject receives the Tier. Naming that type here would make it reachable from Config, and slow the
// build of every package that uses a Config.
func (bugInjector) inject(any) {}
