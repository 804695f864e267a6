//go:build long

package strong

// bugInjector lets a test replace parts of a member with faulty ones. Production builds use the
// empty type in bugs.go instead.
type bugInjector struct{ plant func(*Tier) }

// inject is called after the member is assembled and before Raft starts.
func (b bugInjector) inject(t *Tier) {
	if b.plant != nil {
		b.plant(t)
	}
}
