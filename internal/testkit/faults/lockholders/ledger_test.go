package lockholders

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/history"
)

func TestLedgerDetectsViolations(t *testing.T) {
	hold := func(l *Ledger, g Grant, active bool) *holding {
		h := &holding{Grant: g, active: func() bool { return active }}
		l.begin(h)
		return h
	}
	for name, test := range map[string]struct {
		run  func(l *Ledger)
		want string // the violated check, or empty
	}{
		"two active holders": {func(l *Ledger) {
			hold(l, Grant{Token: 1}, true)
			hold(l, Grant{Token: 2}, true)
		}, "mutual exclusion"},
		"successor of an inactive holder": {func(l *Ledger) {
			hold(l, Grant{Token: 1}, false)
			hold(l, Grant{Token: 2}, true)
		}, ""},
		"holder resumes after a grant of another lock": {func(l *Ledger) {
			h := hold(l, Grant{Token: 1}, false)
			hold(l, Grant{Lock: "other", Token: 2}, true)
			l.resume(h)
		}, ""},
		"holder resumes after its successor": {func(l *Ledger) {
			h := hold(l, Grant{Token: 1}, false)
			l.end(hold(l, Grant{Token: 2}, true))
			l.resume(h)
		}, "token reuse"},
		"too many permits": {func(l *Ledger) {
			hold(l, Grant{Token: 1, Weight: 2, Capacity: 3}, true)
			hold(l, Grant{Token: 2, Weight: 2, Capacity: 3}, true)
		}, "mutual exclusion"},
		"all permits with an old token": {func(l *Ledger) {
			l.end(hold(l, Grant{Token: 2, Weight: 1, Capacity: 3}, true))
			hold(l, Grant{Token: 1, Weight: 3, Capacity: 3}, true)
		}, "token order"},
	} {
		l := NewLedger()
		test.run(l)
		got := ""
		if v, ok := errors.AsType[*history.Violation](l.Check()); ok {
			got = v.Check
		}
		if got != test.want {
			t.Errorf("%s: violated check = %q, want %q", name, got, test.want)
		}
	}
}
