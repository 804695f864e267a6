package revert

// Lineage determines which releases are currently rolled back. The zero value is ready to use.
//
// A rollback is itself a release, and can be rolled back. A release, its rollbacks and theirs form
// a family, in which each member writes one of two states: the values from before the first
// release, or those after it. The newest member decides which state is in effect, and the members
// that wrote the other one are rolled back. For example:
//
//	Newest member         Rolled back
//	sale-undone           sale
//	sale-undone-undone    sale-undone
//	sale-undone-2         sale, sale-undone-undone
type Lineage struct{ members map[string]member }

// member is a release in a family.
type member struct {
	family  *family
	reverts bool // whether it restores the values from before the family's first release
}

type family struct{ newest string }

// Add records a release, which must be newer than those added before. undid is the name of the
// release that it rolled back, or "". That release's record may no longer be retained.
func (l *Lineage) Add(name, undid string) {
	if l.members == nil {
		l.members = make(map[string]member)
	}
	m := member{family: new(family)}
	if target, known := l.members[undid]; known {
		m = member{family: target.family, reverts: !target.reverts}
	}
	m.family.newest = name
	l.members[name] = m
}

// UndoneBy returns the rollback that last reverted the values of the named release. It returns ""
// if there is none, or if a later rollback has restored them.
func (l *Lineage) UndoneBy(name string) string {
	m, known := l.members[name]
	if !known || l.members[m.family.newest].reverts == m.reverts {
		return ""
	}
	return m.family.newest
}
