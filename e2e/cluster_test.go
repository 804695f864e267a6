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

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

func TestThreeMembersServeBasicWorkloads(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	t.Run("discovery", func(t *testing.T) { testDiscovery(t, c...) })
	t.Run("configuration", func(t *testing.T) { testConfiguration(t, c...) })
	t.Run("lock", func(t *testing.T) { testLockContention(t, 6, 3, func() {}, c...) })
}

func TestLockSurvivesLeaderCrash(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	leader := c.leader(t)
	testLockContention(t, 9, 10, func() { leader.signal(t, syscall.SIGKILL) }, c...)
	c.without(leader).leader(t)
}

func TestElectionKeepsConnectionsAndSessions(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	leader := c.leader(t)
	rest := c.without(leader)
	client := connect(t, 20*time.Second, rest[0])
	client.makePath(t, "/counter")
	_, stat, err := client.Get("/counter")
	if err != nil {
		t.Fatal(err)
	}
	leader.signal(t, syscall.SIGKILL)
	for range 20 {
		if stat, err = client.Set("/counter", nil, stat.Version); err != nil {
			t.Fatalf("conditional Set during an election: %v", err)
		}
	}
	if client.disconnects() != 0 || client.sessionsLost() != 0 {
		t.Errorf("client lost %d connections and %d sessions in the election, want 0 and 0",
			client.disconnects(), client.sessionsLost())
	}
	// The killed member restarts and catches up.
	leader.StartForTest(t)
	leader.waitReady(t)
	back := connect(t, 4*time.Second, leader)
	if _, got, err := back.Get("/counter"); err != nil || got.Version != stat.Version {
		t.Errorf("Get at the restarted member = %+v, %v; want version %d", got, err, stat.Version)
	}
}

func TestMinorityServesReadonlyAndEventualRoutes(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	client := connect(t, 20*time.Second, c[0])
	client.makePath(t, "/configs/features")
	client.makePath(t, "/services/api")
	until(t, "the member has the configuration znode", client.checkExists("/configs/features", true))
	c[1].signal(t, syscall.SIGKILL)
	c[2].signal(t, syscall.SIGKILL)
	if _, err := client.Create("/services/api/alone:1", nil, 1, openACL); err != nil {
		t.Errorf("Create on an eventual route without quorum = %v, want success", err)
	}
	if err := client.checkExists("/services/api/alone:1", true)(); err != nil {
		t.Error(err)
	}
	if err := client.checkExists("/configs/features", true)(); err != nil {
		t.Errorf("read on a readonly route without quorum: %v", err)
	}
	if _, err := client.Create("/locks", nil, 0, openACL); err == nil {
		t.Error("Create on a strong route without quorum succeeded, want an error")
	}
	until(t, "the client is disconnected and reconnects", func() error {
		if client.disconnects() == 0 {
			return errors.New("the client has not been disconnected")
		}
		return client.checkExists("/services/api/alone:1", true)()
	})
	if client.disconnects() != 1 || client.sessionsLost() != 0 {
		t.Errorf("client lost %d connections and %d sessions with the quorum, want 1 and 0",
			client.disconnects(), client.sessionsLost())
	}
	until(t, "strata status reports the lost quorum", func() error {
		text, err := exec.Command(binary, "status", "--admin", c[0].Admin).CombinedOutput()
		var ended *exec.ExitError
		if !errors.As(err, &ended) || ended.ExitCode() != 3 ||
			!strings.Contains(string(text),
				"no majority: /, /locks unavailable; /config, /configs read-only; /services available") {
			return fmt.Errorf("%w: %s", err, text)
		}
		return nil
	})
}

// A write can depend on another client's completed write at another member, even on a readonly
// route.
func TestWritesObserveEarlierWritesAtOtherMembers(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t)
	var at []*client
	for _, m := range c {
		at = append(at, connect(t, 10*time.Second, m))
	}
	at[0].makePath(t, "/config")
	for i := range 200 {
		path, one, two := fmt.Sprint("/config/", i), at[i%3], at[(i+1)%3]
		if _, err := one.Create(path, nil, 0, openACL); err != nil {
			t.Fatal(err)
		}
		if _, err := two.Set(path, []byte("x"), -1); err != nil {
			t.Fatalf("Set after another client's Create: %v", err)
		}
		if err := one.Delete(path, 1); err != nil {
			t.Fatalf("Delete after another client's Set: %v", err)
		}
		if _, err := two.Create(path, nil, 0, openACL); err != nil {
			t.Fatalf("Create after another client's Delete: %v", err)
		}
	}
}
