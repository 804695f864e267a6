package procgroup

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestWatchdogKillsProcessGroupAtMostRecentDeadline(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer w.Close()
		killed := make(chan int, 2)
		go watch(r, func(group int) { killed <- group })
		start := time.Now()
		for range 5 {
			fmt.Fprintf(w, "42 %d\n", 3*time.Second)
			<-time.After(time.Second)
		}
		if group := <-killed; group != 42 || time.Since(start) != 7*time.Second {
			t.Errorf("killed group %d after %v, want 42 after 7s", group, time.Since(start))
		}
	})
}

func TestWatchdogRejectsInvalidProcessGroups(t *testing.T) {
	for _, line := range []string{"0 0", "1 0", "-1 0", "x", "42"} {
		if watch(strings.NewReader(line), func(int) { t.Errorf("%q: killed", line) }) == nil {
			t.Errorf("watch(%q) = nil, want an error", line)
		}
	}
}
