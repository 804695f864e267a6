package routing

import "cmp"

// An operator chooses an even number of voters so that every write reaches two regions. No leader
// may then suspend a voter, not even one that replaced its disk and started without
// BootstrapExpect. Settings.EvenVoters therefore stores that choice:
//
//   - The founding leader commits it, and so does each leader whose BootstrapExpect is above 1.
//   - An odd BootstrapExpect replaces an even value only while the number of voters is odd, because
//     the flag is often left over from a smaller cluster.
//   - The log entries that a leader of release 0.11.0 has stored lack it. A member therefore keeps
//     the last value that it has seen, and any other leader commits that again.
//   - A cluster that such a release has created has no value until a leader commits one. Meanwhile,
//     members learn of an even BootstrapExpect from each other's offers.

// ownEvenVoters returns the Settings.EvenVoters that this member's configuration implies, or nil.
func (a *Agreement) ownEvenVoters() *bool {
	if a.expect <= 1 {
		return nil
	}
	return new(a.expect%2 == 0)
}

// EvenVoters reports whether the cluster's or this member's BootstrapExpect is even.
func (a *Agreement) EvenVoters() bool {
	return isTrue(a.Current().EvenVoters) || isTrue(a.ownEvenVoters())
}

// learnEvenVoters adopts a peer's even number of voters, unless this member has a value.
func (a *Agreement) learnEvenVoters(x *offer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x.EvenVoters && a.current.EvenVoters == nil {
		a.current.EvenVoters = new(true)
		a.changed.Set()
	}
}

// evenVoters returns the Settings.EvenVoters that this member commits with the given revision.
func (r *Rerouter) evenVoters(revision uint64) *bool {
	stored := r.agreement.Current().EvenVoters
	even := cmp.Or(r.agreement.ownEvenVoters(), stored)
	if isTrue(stored) && !isTrue(even) && !r.hasOddVoters() {
		return stored
	}
	if even == nil && revision == 1 {
		return new(false)
	}
	return even
}

func isTrue(b *bool) bool { return b != nil && *b }
