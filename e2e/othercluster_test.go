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
		first := startOne(t, joinable)
		second := newMember(t, "two", "--bind", freePort(t))
		second.StartForTest(t)
		second.waitReady(t)
		for _, m := range []*member{first, second} {
			c := connect(t, 4*time.Second, m)
			c.makePath(t, "/of-"+m.Name)
			c.kill()
		}
		sig := syscall.SIGTERM
		if round%2 == 0 {
			sig = syscall.SIGKILL
		}
		second.signal(t, sig)
		second.Args = append(second.Args, "--join", " , "+first.Bind+" ")
		second.StartForTest(t)
		second.waitReady(t)
		until(t, "the join is refused", func() error {
			s, err := second.Status()
			if err == nil && !strings.Contains(second.Log(), "another cluster") {
				err = errors.New("the log does not mention another cluster")
			}
			if err == nil && !strings.Contains(strings.Join(s.Notices, ""), first.Bind) {
				err = fmt.Errorf("status = %+v, want a notice about the other cluster", s)
			}
			return err
		})
		for _, m := range []*member{first, second} {
			if err := connect(t, 4*time.Second, m).checkExists("/of-"+m.Name, true)(); err != nil {
				t.Errorf("at %s: %v", m.Name, err)
			}
			if s, err := m.Status(); err != nil || len(s.Members) != 1 {
				t.Errorf("members of %s = %+v, %v; want only itself", m.Name, s.Members, err)
			}
			m.signal(t, syscall.SIGKILL)
		}
	}
}
