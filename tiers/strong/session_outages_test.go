package strong

import (
	"testing"
	"time"
)

func TestOutagesPostponeSessionTimeout(t *testing.T) {
	// Each history has one character per second after the session's last heartbeat: a confirmation
	// by a quorum (.), none (_), or one that follows a false suspicion (s), a handover (h) or an
	// election (e).
	for history, want := range map[string]time.Duration{
		"......":       0,
		"..s...":       0,
		"..h...":       0,
		".s.h..":       0,
		"..e...":       3 * time.Second,
		"..eeeeeeee":   3 * time.Second,
		"..____..":     7 * time.Second,
		"..____..___.": 10 * time.Second,
	} {
		var o outages
		seen, term := time.Unix(1e9, 0), uint64(1)
		o.confirm(term, seen, time.Second)
		for i, event := range history {
			if event == 's' || event == 'e' {
				o.suspect(term)
			}
			if event == 'h' || event == 'e' {
				term++
			}
			if event != '_' {
				o.confirm(term, seen.Add(time.Duration(i+1)*time.Second), time.Second)
			}
		}
		if got := o.timeoutStart(seen).Sub(seen); got != want {
			t.Errorf("history %q: timeout starts after %v, want %v", history, got, want)
		}
	}
}
