//go:build integration || long

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// When a client's member dies, its watches on every tier must fire, even for changes made while it
// reconnects.
func TestWatchesSurviveClientFailover(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for _, victimRole := range []string{"the leader", "a follower"} {
		c := startCluster(t)
		victim := c.leader(t)
		if victimRole == "a follower" {
			victim = c.without(victim)[0]
		}
		rest := c.without(victim)
		writer := connect(t, 20*time.Second, rest...)
		client := connect(t, 20*time.Second, append([]*member{victim}, rest...)...)
		watched := make(map[string]<-chan zk.Event)
		for _, dir := range []string{"/strong", "/config/readonly", "/services/eventual"} {
			writer.makePath(t, dir)
			writer.makePath(t, dir+"/data")
			writer.makePath(t, dir+"/gone")
			writer.makePath(t, dir+"/kids")
			for _, name := range []string{"data", "gone", "kids"} {
				until(t, "the client's member has "+dir+"/"+name,
					client.checkExists(dir+"/"+name, true))
			}
			arm := func(path string, events <-chan zk.Event, err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("watch %s: %v", path, err)
				}
				watched[path] = events
			}
			_, _, events, err := client.GetW(dir + "/data")
			arm(dir+"/data", events, err)
			_, _, events, err = client.ExistsW(dir + "/gone")
			arm(dir+"/gone", events, err)
			_, _, events, err = client.ChildrenW(dir + "/kids")
			arm(dir+"/kids", events, err)
			_, _, events, err = client.ExistsW(dir + "/new")
			arm(dir+"/new", events, err)
		}
		session := client.SessionID()
		victim.signal(t, syscall.SIGKILL)
		for _, dir := range []string{"/services/eventual", "/strong", "/config/readonly"} {
			if _, err := writer.Set(dir+"/data", []byte("new"), -1); err != nil {
				t.Fatal(err)
			}
			if err := writer.Delete(dir+"/gone", -1); err != nil {
				t.Fatal(err)
			}
			writer.makePath(t, dir+"/kids/one")
			writer.makePath(t, dir+"/new")
		}
		deadline := time.After(waitTimeout)
		for path, events := range watched {
			select {
			case e := <-events:
				if e.Path != path || e.Err != nil || e.Type == zk.EventNotWatching {
					t.Errorf("watch on %s after killing %s: event = %+v, want a change of that path",
						path, victimRole, e)
				}
			case <-deadline:
				t.Fatalf("watch on %s did not fire after killing %s", path, victimRole)
			}
		}
		// reported separately from the events
		until(t, "the client has lost one connection", func() error {
			if n := client.disconnects(); n != 1 {
				return fmt.Errorf("client lost %d connections, want 1", n)
			}
			return nil
		})
		if client.SessionID() != session || client.sessionsLost() != 0 {
			t.Errorf("after killing %s: session = %#x, want %#x without an expiry", victimRole,
				client.SessionID(), session)
		}
	}
}

// On an eventual route, each member assigns its own sequence numbers. They must be unique across
// members and increase at each member.
func TestEventualSequentialNamesAreUnique(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	seen := make(map[string]string)
	clients := make([]*client, len(c))
	for i, m := range c {
		clients[i] = connect(t, 10*time.Second, m)
	}
	clients[0].makePath(t, "/services/queue")
	for i, x := range clients {
		until(t, "the members have the parent", x.checkExists("/services/queue", true))
		var last string
		for range 50 {
			name, err := x.Create("/services/queue/n-", nil, zk.FlagSequence, openACL)
			if err != nil {
				t.Fatal(err)
			}
			number := strings.TrimPrefix(name, "/services/queue/n-")
			if len(number) != 10 || number <= last || seen[name] != "" {
				t.Fatalf("member %s created %s after %s (earlier creator: %q), want a unique, increasing 10-digit number",
					c[i].Name, name, last, seen[name])
			}
			last, seen[name] = number, c[i].Name
		}
	}
	for i, x := range clients {
		until(t, "the members agree", func() error {
			names, _, err := x.Children("/services/queue")
			if err == nil && (len(names) != len(seen) ||
				slices.ContainsFunc(names,
					func(n string) bool { return seen["/services/queue/"+n] == "" })) {
				err = fmt.Errorf("member %s has %d children, want the %d created", c[i].Name,
					len(names), len(seen))
			}
			return err
		})
	}
}
