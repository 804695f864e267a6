//go:build integration || long

package e2e

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// A member that already has its own cluster is restarted with --join for another. It must report
// the refusal, and both clusters must keep their data and membership. Package coord tests many more
// schedules of this case.
func TestMemberRefusesToJoinAnotherCluster(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for round := range 2 {
		first := startOne(t)
		second := newMember(t, "two", "--bind", freePort(t))
		second.start(t)
		second.waitReady(t)
		for _, m := range []*member{first, second} {
			c := connect(t, 4*time.Second, m)
			c.makePath(t, "/of-"+m.name)
			c.kill()
		}
		sig := syscall.SIGTERM
		if round%2 == 0 {
			sig = syscall.SIGKILL
		}
		second.signal(t, sig)
		second.args = append(second.args, "--join", " , "+first.bind+" ")
		second.start(t)
		second.waitReady(t)
		until(t, "the join is refused", func() error {
			s, err := second.status()
			if err == nil && !strings.Contains(second.proc.Log(), "another cluster") {
				err = errors.New("the log does not mention another cluster")
			}
			if err == nil && !strings.Contains(strings.Join(s.Notices, ""), first.bind) {
				err = fmt.Errorf("status = %+v, want a notice about the other cluster", s)
			}
			return err
		})
		for _, m := range []*member{first, second} {
			if err := connect(t, 4*time.Second, m).checkExists("/of-"+m.name, true)(); err != nil {
				t.Errorf("at %s: %v", m.name, err)
			}
			if s, err := m.status(); err != nil || len(s.Members) != 1 {
				t.Errorf("members of %s = %+v, %v; want only itself", m.name, s.Members, err)
			}
			m.signal(t, syscall.SIGKILL)
		}
	}
}
