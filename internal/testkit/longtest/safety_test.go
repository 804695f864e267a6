package longtest

import "testing"

// fakeTest records whether a search fails or is skipped.
type fakeTest struct {
	testing.TB
	failed, skipped bool
	cleanup         func()
}

func (f *fakeTest) Errorf(string, ...any)  { f.failed = true }
func (f *fakeTest) Skip(...any)            { f.skipped = true }
func (f *fakeTest) Cleanup(cleanup func()) { f.cleanup = cleanup }

func setSafetyOnly(t *testing.T, value bool) {
	previous := *safetyOnly
	t.Cleanup(func() { *safetyOnly = previous })
	*safetyOnly = value
}

func TestLivenessFailsOnlyOutsideTheGate(t *testing.T) {
	for _, gate := range []bool{false, true} {
		setSafetyOnly(t, gate)
		search := &fakeTest{TB: t}
		Livenessf(search, "no leader after a minute")
		if search.failed == gate {
			t.Errorf("-search.safety=%t: failed = %t, want %t", gate, search.failed, !gate)
		}
	}
}

func TestReplayedSeedNeedNotCheckEverySubject(t *testing.T) {
	setSafetyOnly(t, true)
	*replaying = true
	t.Cleanup(func() { *replaying = false })
	search := &fakeTest{TB: t}
	SafetySearch(search, "grants")
	search.cleanup()
	if search.failed {
		t.Error("the seed failed, want .ci/replay to judge the sum of all seeds")
	}
}

func TestSafetySearchMustCheckEverySubject(t *testing.T) {
	setSafetyOnly(t, true)
	for _, losses := range []int{0, 1} {
		search := &fakeTest{TB: t}
		checked := SafetySearch(search, "grants", "losses")
		checked.Add("grants", 5)
		checked.Add("losses", losses)
		search.cleanup()
		if search.skipped {
			t.Error("the search was skipped, want it to run")
		}
		if want := losses == 0; search.failed != want {
			t.Errorf("with %d losses, failed = %t, want %t", losses, search.failed, want)
		}
	}
}
