package lock

import (
	"regexp"
	"testing"

	"github.com/strata-coord/strata/internal/locknames"
)

func TestParseRecognizesExclusiveContenders(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]int64{
		"6ba7b8109dad41d180b400c04fd430c8__lock__0000000007":      7,
		"_c_6ba7b810-9dad-41d1-80b4-00c04fd430c8-lock-0000000123": 123,
		"_c_6ba7b8109dad41d180b400c04fd430c8-lock-2147483647":     2147483647, // go-zookeeper
		"lock-0000000000": 0,
		"_c_6ba7b810-9dad-41d1-80b4-00c04fd430c8-latch-0000000005": 5, // Curator's LeaderLatch
		// Readers are not exclusive contenders.
		"6ba7b8109dad41d180b400c04fd430c8__rlock__0000000007":        -1,
		"_c_6ba7b810-9dad-41d1-80b4-00c04fd430c8-__READ__0000000001": -1,
		"6ba7b8109dad41d180b400c04fd430c8__lock__":                   -1,
		"6ba7b8109dad41d180b400c04fd430c8__lock__000000007":          -1,
		"lock--000000007": -1,
		"0000000007":      -1,
		"6ba7b8109dad41d180b400c04fd430c8__WRIT__0000000007": -1,
		"notes": -1,
		"":      -1,
	} {
		k, n := locknames.Parse(name)
		if exclusive := k == locknames.Exclusive; exclusive != (want >= 0) || exclusive && n != want {
			t.Errorf("locknames.Parse(%q) = %v, %d, want %d", name, k, n, want)
		}
	}
}

func TestMutexPredecessorFollowsSequenceNumbers(t *testing.T) {
	t.Parallel()
	// A tier sorts children by name, which differs from the queue order.
	children := []string{
		"_c_1-lock-0000000009", "_c_2-lock-0000000002", "a__lock__0000000010",
		"b__lock__0000000004", "lock-0000000001", "note",
	}
	for name, want := range map[string]string{
		"lock-0000000001":      "",
		"_c_2-lock-0000000002": "lock-0000000001",
		"b__lock__0000000004":  "_c_2-lock-0000000002",
		"_c_1-lock-0000000009": "b__lock__0000000004",
		"a__lock__0000000010":  "_c_1-lock-0000000009",
	} {
		if got, found := nearestPredecessor(children, name, isAny); got != want || !found {
			t.Errorf("nearestPredecessor(%s) = %s, %v, want %s", name, got, found, want)
		}
	}
	if _, found := nearestPredecessor(children, "c__lock__0000000011", isAny); found {
		t.Error("nearestPredecessor found a contender that is not in the queue")
	}
	readers := []string{"note", "__lock__", "a__rlock__0000000003", "b__rlock__0000000004"}
	if got, _ := nearestPredecessor(readers, "b__rlock__0000000004", isWriter); got != "" {
		t.Errorf("a reader waits for %s, want no predecessor without a writer", got)
	}
}

func TestContenderNamesMatchKazooAndCurator(t *testing.T) {
	t.Parallel()
	// Other clients use these patterns to recognize contenders, including their own.
	for want, name := range map[string]string{
		`^[0-9a-f]{32}__lock__(-?\d{10})$`:                            new(options).mutexName(newID()) + "0000000001",
		`^_c_[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-lock-\d{10}$`:  (&options{curator: true}).mutexName(newID()) + "0000000001",
		`^_c_[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-latch-\d{10}$`: (&options{latch: true}).mutexName(newID()) + "0000000001",
	} {
		if !regexp.MustCompile(want).MatchString(name) {
			t.Errorf("%s does not match %s", name, want)
		}
	}
	if a, b := newID(), newID(); a == b {
		t.Error("newID returned the same ID twice")
	}
}

func TestReadersAndWritersFindTheirPredecessors(t *testing.T) {
	t.Parallel()
	children := []string{
		"a__lock__0000000003", "b__rlock__0000000004", "_c_1-__READ__0000000005",
		"_c_2-__WRIT__0000000006", "c__rlock__0000000007",
		"d__rlock__0000000001", "note0000000002", "e__lock__0000000008",
	}
	for name, want := range map[string]struct {
		k     locknames.Mode
		ahead string
	}{
		"d__rlock__0000000001":    {locknames.Reader, ""},
		"a__lock__0000000003":     {locknames.Exclusive, "d__rlock__0000000001"},
		"b__rlock__0000000004":    {locknames.Reader, "a__lock__0000000003"},
		"_c_1-__READ__0000000005": {locknames.Reader, "a__lock__0000000003"},
		"_c_2-__WRIT__0000000006": {locknames.Writer, "_c_1-__READ__0000000005"},
		"c__rlock__0000000007":    {locknames.Reader, "_c_2-__WRIT__0000000006"},
		"e__lock__0000000008":     {locknames.Exclusive, "c__rlock__0000000007"},
	} {
		k, _ := locknames.Parse(name)
		if k != want.k {
			t.Errorf("kind of %s = %v, want %v", name, k, want.k)
		}
		waitsFor := isAny
		if k == locknames.Reader {
			waitsFor = isWriter
		}
		if got, found := nearestPredecessor(children, name, waitsFor); got != want.ahead || !found {
			t.Errorf("%s waits for %q, %v, want %q", name, got, found, want.ahead)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, name := range []string{"a__lock__0000000003", "__rlock__9999999999", "lock-+000000001",
		"_c_-__WRIT__0000000000", "\xff0000000001", ""} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		k, n := locknames.Parse(name)
		if k == locknames.None && n != 0 || n < 0 || n > 9999999999 {
			t.Errorf("locknames.Parse(%q) = %v, %d, want a sequence number of up to ten digits, or 0 for a non-contender",
				name, k, n)
		}
		if ahead, _ := nearestPredecessor([]string{name},
			"x__lock__5000000000", isAny); (ahead != "") != (k != locknames.None && n < 5000000000) {
			t.Errorf("predecessor among [%q] = %q, want one only for a lower sequence number",
				name, ahead)
		}
	})
}
