// Package membernum fits member numbers, which grow without limit, into the two identifiers that
// have little room for them.
//
// A cluster never reuses a member number, and every voter that a fleet replaces takes a new one.
// The suffix of a sequential znode on an eventual route has room for 1,000 members, and a session
// ID for 32,767. Each therefore holds a remainder of the number: the [Slot] and the [Home]. Both
// equal the number while it is small.
//
// The leader skips a number that would [Conflict] with that of a member that has not been removed.
// For example, member 1 may still be running after 999 others have been replaced. The next member
// then gets the number 1,002, because 1,001 would share its slot.
package membernum

const (
	// Slots is the number of distinct results of Slot.
	Slots = 1000
	// Homes is the number of distinct results of Home.
	Homes = 1<<15 - 1
)

// Slot returns the last three digits of the suffixes that a member issues on eventual routes.
func Slot(number uint32) uint32 { return number % Slots }

// Home returns the value, from 1 to Homes, by which a session ID names the member that opened the
// session. It returns 0 for the number 0, which no member has.
func Home(number uint32) uint32 {
	if number == 0 {
		return 0
	}
	return (number-1)%Homes + 1
}

// Conflict reports whether two different members share a slot or a home.
func Conflict(a, b uint32) bool { return a != b && (Slot(a) == Slot(b) || Home(a) == Home(b)) }
