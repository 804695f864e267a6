package history

import (
	"errors"
	"testing"
)

func TestLockViolationsAreDetected(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		run  func(r *Recorder)
		want string // name of the violated check, or empty
	}{
		"consecutive holders": {func(r *Recorder) {
			r.Grant("l", "a", 1)()
			r.Grant("l", "b", 2)()
			r.Grant("other", "b", 1)
		}, ""},
		"two holders": {func(r *Recorder) {
			r.Grant("l", "a", 1)
			r.Grant("l", "b", 2)
		}, "mutual exclusion"},
		"reused token": {func(r *Recorder) {
			r.Grant("l", "a", 1)()
			r.Grant("l", "b", 1)()
		}, "token reuse"},
		"a smaller token": {func(r *Recorder) {
			r.Grant("l", "a", 2)()
			r.Grant("l", "b", 1)()
		}, "token order"},
		"readers in any order": {func(r *Recorder) {
			r.GrantShared("l", "a", 2)
			r.GrantShared("l", "b", 1)
		}, ""},
		"reader with a lower token than the previous writer": {func(r *Recorder) {
			r.Grant("l", "a", 2)()
			r.GrantShared("l", "b", 1)
		}, "token order"},
		"writer with a lower token than the previous reader": {func(r *Recorder) {
			r.GrantShared("l", "a", 2)()
			r.Grant("l", "b", 1)
		}, "token order"},
		"reused semaphore token": {func(r *Recorder) {
			r.GrantPart("l", "a", 1, 1, 3)()
			r.GrantPart("l", "b", 1, 1, 3)
		}, "token reuse"},
		"concurrent readers": {func(r *Recorder) {
			r.GrantShared("l", "a", 1)
			r.GrantShared("l", "b", 2)
		}, ""},
		"a reader and a writer": {func(r *Recorder) {
			r.GrantShared("l", "a", 1)
			r.Grant("l", "b", 2)
		}, "mutual exclusion"},
		"three of three permits": {func(r *Recorder) {
			r.GrantPart("l", "a", 1, 1, 3)
			r.GrantPart("l", "b", 2, 2, 3)
		}, ""},
		"four of three permits": {func(r *Recorder) {
			r.GrantPart("l", "a", 1, 2, 3)
			r.GrantPart("l", "b", 2, 2, 3)
		}, "mutual exclusion"},
	} {
		rec := New()
		test.run(rec)
		var v *Violation
		switch err := rec.Check(Options{}); {
		case test.want == "" && err != nil:
			t.Errorf("%s: Check() = %v, want nil", name, err)
		case test.want != "" && (!errors.As(err, &v) || v.Check != test.want):
			t.Errorf("%s: Check() = %v, want violation %q", name, err, test.want)
		}
	}
}
