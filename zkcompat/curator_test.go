package zkcompat_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestRefusalOfCuratorIsLoggedOncePerLockWithRemedy(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{Histories: 1}) // selects the newest feature level
	t.Cleanup(tier.Close)
	ts := newTestServerWithTier(t, tier, tier)
	conn, _ := ts.connectGoClient(net.DialTimeout)
	acl := zk.WorldACL(zk.PermAll)
	const contender = zk.FlagEphemeral | zk.FlagSequence
	const single, multi = "/single", "/multi\u2028 level=\"ERROR\""

	for _, lock := range []string{single, multi} {
		if _, err := conn.Create(lock, nil, 0, acl); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Create(lock+"/holder__lock__", nil, contender, acl); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		name := fmt.Sprintf("/_c_6ba7b810-9dad-41d1-80b4-%012d-lock-", i)
		if _, err := conn.Create(single+name, nil, contender, acl); !errors.Is(err, zk.ErrBadArguments) {
			t.Errorf("Create = %v, want BadArguments", err)
		}
		_, err := conn.Multi(&zk.CreateRequest{Path: multi + name, Acl: acl, Flags: contender})
		if !errors.Is(err, zk.ErrBadArguments) {
			t.Errorf("Multi = %v, want BadArguments", err)
		}
	}

	log := ts.log.String()
	for text, want := range map[string]int{
		"rejected a lock request of Curator": 2,
		"lock.CuratorNames":                  2,
		"path=" + single + " ":               1,
		fmt.Sprintf("path=%q", multi):        1,
	} {
		if got := strings.Count(log, text); got != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, want, log)
		}
	}
}
