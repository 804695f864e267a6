package cluster

import (
	"os"
	"testing"
	"time"
)

func TestParseStatSumsCPUTime(t *testing.T) {
	// The name contains spaces and parentheses. utime is 1234 and stime is 66.
	const stat = "4711 (a) b (c)) S 1 4711 4711 0 -1 4194560 100 0 0 0 1234 66 0 0 20 0 9 0 100 1000000 250 18446744073709551615 1 1 0 0 0 0 0"
	got, err := parseStat(stat)
	if err != nil || got != 13*time.Second {
		t.Errorf("parseStat = %v, %v; want 13s", got, err)
	}
	for _, bad := range []string{"", "1 (x) S 1 2", "1 (x) S 1 2 3 4 5 6 7 8 9 10 many 3 4"} {
		if got, err := parseStat(bad); err == nil {
			t.Errorf("parseStat(%q) = %v, want an error", bad, got)
		}
	}
}

func TestParseStatusReturnsResidentBytes(t *testing.T) {
	for text, want := range map[string]int64{
		"Name:\tx\nVmPeak:\t  900 kB\nVmRSS:\t  2048 kB\nThreads:\t3\n": 2 << 20,
		"Name:\tzombie\nState:\tZ\n":                                    0,
		"VmRSS:\t many kB\n":                                            0,
		"VmRSS:\t 2 MB\n":                                               0,
	} {
		if got := parseStatus(text); got != want {
			t.Errorf("parseStatus(%q) = %d, want %d", text, got, want)
		}
	}
}

func TestUsageOfIgnoresMissingProcesses(t *testing.T) {
	one := UsageOf([]int{os.Getpid()})
	if one.RSS <= 0 {
		t.Errorf("RSS of this process = %d, want a positive value", one.RSS)
	}
	// Linux process IDs are at most 2^22.
	if missing := UsageOf([]int{1 << 23}); missing != (Usage{}) {
		t.Errorf("usage of a missing process = %v, want zero", missing)
	}
}

func TestParseSrvrDetectsServingAndLeader(t *testing.T) {
	for text, want := range map[string][2]bool{
		"Zookeeper version: 3.8.0\nZxid: 0x1\nMode: leader\nNode count: 5\n": {true, true},
		"Mode: follower\n":   {true, false},
		"Mode: observer\n":   {true, false},
		"Mode: standalone\n": {true, true},
		"Mode: read-only\n":  {false, false},
		"This ZooKeeper instance is not currently serving requests\n": {false, false},
		"": {false, false},
	} {
		if serves, leads := parseSrvr(text); serves != want[0] || leads != want[1] {
			t.Errorf("%q: serves, leads = %v, %v; want %v", text, serves, leads, want)
		}
	}
}

func TestParseStatusReplyDetectsServingAndLeader(t *testing.T) {
	for text, want := range map[string][2]bool{
		`{"header":{"member_id":"77","raft_term":"2"},"leader":"77"}`: {true, true},
		`{"header":{"member_id":"77"},"leader":"78"}`:                 {true, false},
		`{"header":{"member_id":"77"}}`:                               {false, false},
		`{"header":{"member_id":"0"},"leader":"0"}`:                   {false, false},
		`404 page not found`:                                          {false, false},
	} {
		if serves, leads := parseStatusReply([]byte(text)); serves != want[0] || leads != want[1] {
			t.Errorf("%q: serves, leads = %v, %v; want %v", text, serves, leads, want)
		}
	}
}

func FuzzParseStat(f *testing.F) {
	f.Add("1 (x) S 1 2 3 4 5 6 7 8 9 10 11 12 13")
	f.Add(")")
	f.Fuzz(func(t *testing.T, s string) {
		if d, err := parseStat(s); err == nil && d%tick != 0 {
			t.Errorf("parseStat(%q) = %v, want a multiple of %v", s, d, tick)
		}
	})
}

func TestCompilerTimeExcludesOtherThreads(t *testing.T) {
	for name, want := range map[string]time.Duration{
		"C1 CompilerThre": 3 * time.Second, "C2 CompilerThre": 3 * time.Second, "SyncThread:1": 0,
	} {
		if got := parseCompilerStat("7 (" + name + ") S 1 1 1 0 -1 0 0 0 0 0 200 100 0 0"); got != want {
			t.Errorf("compiler time of thread %q = %v, want %v", name, got, want)
		}
	}
}
