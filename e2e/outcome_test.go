//go:build integration || long

package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// A write gets no response because its member dies without quorum. Any other member must report the
// write's outcome by session and xid.
func TestOutcomeReportsWriteAfterMemberCrash(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	victim := c.without(c.leader(t))[0]
	rest := c.without(victim)
	client := connect(t, 20*time.Second, victim)
	session := client.SessionID()
	// go-zookeeper numbers its requests from 1.
	if _, err := client.Create("/one", []byte("1"), 0, openACL); err != nil {
		t.Fatal(err)
	}
	// An op that fails after an earlier change is decided by the log, so its failure is recorded.
	if _, err := client.Multi(&zk.SetDataRequest{Path: "/one", Version: -1},
		&zk.CreateRequest{Path: "/none/two", Acl: openACL}); !errors.Is(err, zk.ErrNoNode) {
		t.Fatal(err)
	}
	for _, m := range rest {
		m.pause(t)
	}
	createErr := make(chan error, 1)
	go func() {
		_, err := client.Create("/three", nil, 0, openACL)
		createErr <- err
	}()
	until(t, "the write is in flight", func() error {
		if s, err := victim.Status(); err != nil || s.RaftState == "leader" {
			return fmt.Errorf("status = %v, %v; want a member that is not the leader", s, err)
		}
		return nil
	})
	victim.signal(t, syscall.SIGKILL)
	client.kill()
	for _, m := range rest {
		m.resume(t)
	}
	if err := <-createErr; err == nil {
		t.Error("Create without quorum succeeded, want an error")
	}
	outcome := func(args ...string) (string, int) {
		t.Helper()
		cmd := exec.Command(binary, append([]string{"outcome", "--admin", rest[0].Admin}, args...)...)
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			t.Fatal(err)
		}
		return string(out), cmd.ProcessState.ExitCode()
	}
	outcomeOf := func(xid int) (out string, code int) {
		t.Helper()
		until(t, "the outcome query reaches a quorum", func() error {
			if out, code = outcome("--session", fmt.Sprintf("0x%x", session), "--xid",
				fmt.Sprint(xid), "--within", "1h"); code == 1 {
				return errors.New(out)
			}
			return nil
		})
		return out, code
	}
	if out, code := outcomeOf(1); code != 0 || !strings.Contains(out, "applied as zxid") ||
		!strings.Contains(out, "created /one") {
		t.Errorf("outcome of xid 1 = exit code %d, %s; want 0 and the applied create", code, out)
	}
	if out, code := outcomeOf(2); code != 3 || !strings.Contains(out, "failed") ||
		!strings.Contains(out, "/none/two: znode does not exist") {
		t.Errorf("outcome of xid 2 = exit code %d, %s; want 3 and the failure", code, out)
	}
	out, code := outcomeOf(3)
	exists, _, err := connect(t, 20*time.Second, rest...).Exists("/three")
	if err != nil || !exists && code != 4 || exists && code != 0 {
		t.Errorf("outcome of xid 3 = exit code %d, %s; Exists() = %v, %v; want 0 if the znode exists, or else 4",
			code, out, exists, err)
	}
	victim.StartForTest(t)
	victim.waitReady(t)
	if again, codeAgain := outcomeOf(3); codeAgain != code {
		t.Errorf("outcome of xid 3 changed from %s to %s after the restart", out, again)
	}
	if out, code := outcome("1-4294967295-1"); code != 1 || !strings.Contains(out, "was never issued") {
		t.Errorf("outcome of an unissued ID = exit code %d, %s; want 1 and an explanation", code, out)
	}
	if out, code := outcome("nonsense"); code != 1 ||
		!strings.Contains(out, "MEMBER-INCARNATION-NUMBER") {
		t.Errorf("outcome of a malformed ID = exit code %d, %s; want 1 and the ID format", code, out)
	}
}
