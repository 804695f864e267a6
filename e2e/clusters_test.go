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

// A member with data of its own is told to join another cluster. It says that it does not, both go
// on with what they have, and neither counts the other. Package coord tries many schedules of this.
func TestMemberOfAnotherCluster(t *testing.T) {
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
		end := syscall.SIGTERM
		if round%2 == 0 {
			end = syscall.SIGKILL
		}
		second.signal(t, end)
		second.args = append(second.args, "--join", " , "+first.bind+" ")
		second.start(t)
		second.waitReady(t)
		until(t, "it is refused", func() error {
			s, err := second.status()
			if err == nil && !strings.Contains(second.stderr.String(), "another cluster") {
				err = errors.New("the log does not say so")
			}
			if err == nil && !strings.Contains(strings.Join(s.Notices, ""), first.bind) {
				err = fmt.Errorf("the status does not say so: %+v", s)
			}
			return err
		})
		for _, m := range []*member{first, second} {
			if err := connect(t, 4*time.Second, m).sees("/of-"+m.name, true)(); err != nil {
				t.Errorf("at %s: %v", m.name, err)
			}
			if s, err := m.status(); err != nil || len(s.Members) != 1 {
				t.Errorf("%s counts %+v, %v", m.name, s.Members, err)
			}
			m.signal(t, syscall.SIGKILL)
		}
	}
}
