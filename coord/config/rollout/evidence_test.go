package rollout

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/stage"
)

func TestJudge(t *testing.T) {
	t.Parallel()
	has, silent := &Host{Name: "a", New: true}, &Host{Name: "b"}
	ill := func(n, of, others, ofOthers int) service {
		return service{path: "/s", new: of, ill: make([]string, n), illOthers: others,
			others: ofOthers}
	}
	for _, x := range []struct {
		name     string
		hosts    []*Host
		services []service
		age      time.Duration
		want     verdict
		why      string
	}{
		{"it is too early", []*Host{has}, nil, 9, wait, ""},
		{"all is well", []*Host{has, silent}, []service{ill(0, 3, 0, 97)}, 10, promote, ""},
		{"nobody has told", nil, nil, 10, wait, ""},
		{"nobody tells", nil, nil, 20, pauseStage, "0 of 0 hosts"},
		{"few tell", []*Host{has, silent, silent}, nil, 20, pauseStage, "1 of 3 hosts"},
		{"one can't read it", []*Host{has, {Name: "c", Wrong: "line 1"}}, nil, 1, rollBack,
			"c: line 1"},
		{"the only one is ill", []*Host{has}, []service{ill(1, 1, 0, 99)}, 1, rollBack,
			"1 of 1 canary instances of /s"},
		{"one of many is ill", []*Host{has}, []service{ill(1, 10, 1, 900)}, 1, rollBack,
			"1 of 900 other instances"},
		{"as many as elsewhere", []*Host{has}, []service{ill(2, 10, 20, 90)}, 10, promote, ""},
		{"many more than elsewhere", []*Host{has}, []service{ill(8, 10, 20, 90)}, 1, rollBack,
			"8 of 10"},
		{"all are ill, here and there", []*Host{has}, []service{ill(2, 2, 90, 90)}, 20, pauseStage,
			"2 of 2"},
		{"some go where there are no others", []*Host{has}, []service{ill(2, 100, 0, 0)}, 10, promote,
			""},
		{"too many go where there are no others", []*Host{has}, []service{ill(4, 100, 0, 0)}, 1,
			rollBack, "4 of 100"},
		{"no instance", []*Host{has}, []service{ill(0, 0, 0, 9)}, 20, pauseStage, "no instance of /s"},
		{"one has just become ill", []*Host{has}, []service{{path: "/s", new: 3, unsure: true}}, 10,
			wait, ""},
		{"a metric that most tell", []*Host{has,
			{Name: "c", New: true, metrics: []string{"errors"}}},
			nil, 10, promote, ""},
		{"a metric that nobody tells", []*Host{has}, nil, 20, pauseStage,
			"0 of 1 hosts with the release report errors"},
		{"not known", []*Host{has}, []service{{path: "/s", unknown: errors.New("cut")}}, 20, pauseStage,
			"cut"},
	} {
		e := evidence{hosts: x.hosts, services: x.services, interval: time.Second}
		if strings.Contains(x.name, "metric") {
			e.metrics = []stage.Condition{{Metric: "errors", Limit: 1}}
		}
		// An age of 10 is the bake time. One more step confirms it.
		b, got, why := bake{}, wait, ""
		for ; e.now <= x.age*3*time.Second+time.Second && got == wait; e.now += time.Second {
			e.canaries = nil
			for _, h := range x.hosts {
				if h.New {
					e.canaries = append(e.canaries, &reporter{host: h.Name, seen: e.now,
						Heartbeat: stage.Heartbeat{Healthy: true, Metrics: h.metrics}})
				}
			}
			got, why = b.judge(&e, 30*time.Second)
		}
		if got != x.want || !strings.Contains(why, x.why) {
			t.Errorf("%s: %d, %q", x.name, got, why)
		}
	}
}

// A share is of the hosts that there are, and at least one.
func TestShares(t *testing.T) {
	t.Parallel()
	points := func(n int, below float64) (all []float64) {
		for i := range n {
			all = append(all, below*(float64(i)+0.5)/float64(n))
		}
		return all
	}
	for _, x := range []struct {
		percent float64
		hosts   int     // that tell
		tells   float64 // their share
		want    int     // of those that tell
	}{
		{1, 3, 1, 1}, {1, 100, 1, 1}, {10, 20, 1, 2}, {50, 3, 1, 2}, {100, 3, 1, 3}, {10, 1, 1, 1},
		{99, 7, 1, 7}, {1, 200, 1. / 8, 16}, {50, 200, 1. / 8, 200},
	} {
		all := points(x.hosts, x.tells)
		a := (&Stage{Percent: x.percent}).audience(all, x.tells)
		got := 0
		for _, p := range all {
			if p < a.Below {
				got++
			}
		}
		if got != x.want {
			t.Errorf("%v%% of %d: %d hosts, want %d", x.percent, x.hosts, got, x.want)
		}
	}
	if a := (&Stage{Percent: 50}).audience(points(200, 1./8), 1./8); a.Below != 0.5 {
		t.Errorf("half of a large fleet is below %v", a.Below)
	}
}

func TestListed(t *testing.T) {
	t.Parallel()
	names := strings.Split("abcdefg", "")
	for want, got := range map[string]string{
		"a of 3 hosts":                                    formatHosts(names[:1], 0.4, 1, 3),
		"a, b, c, d, e and 2 others of 20 hosts":          formatHosts(names, 0.3, 1, 20),
		"a, b, c, d, e and 2 others of about 900 hosts":   formatHosts(names, 0.01, 0.1, 900),
		"a, b, c, d, e and 445 others of about 900 hosts": formatHosts(names, 0.5, 0.1, 900),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
