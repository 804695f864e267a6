package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// Discovery, configuration and locking (see lock_test.go) are the three basic workloads. Each runs
// on any number of members.

// testDiscovery registers an instance at the first member. Every member must show it, and must
// report its deletion after its client crashes.
func testDiscovery(t *testing.T, members ...*member) {
	t.Helper()
	owner := connect(t, 4*time.Second, members[0])
	owner.makePath(t, "/services/api")
	const path = "/services/api/host1:9090"
	if _, err := owner.Create(path, []byte("http/json"), zk.FlagEphemeral, openACL); err != nil {
		t.Fatal(err)
	}
	readers := make([]*client, len(members))
	deletions := make([]<-chan zk.Event, len(members))
	for i, m := range members {
		readers[i] = connect(t, 4*time.Second, m)
		until(t, "the registration is visible at "+m.Name, readers[i].checkExists(path, true))
		data, stat, events, err := readers[i].GetW(path)
		if err != nil || string(data) != "http/json" || stat.EphemeralOwner != owner.SessionID() {
			t.Fatalf("Get at %s = %q, %+v, %v; want the owner's registration", m.Name, data, stat, err)
		}
		deletions[i] = events
	}
	owner.kill()
	for i, m := range members {
		select {
		case e := <-deletions[i]:
			if e.Type != zk.EventNodeDeleted || e.Path != path {
				t.Errorf("event at %s = %v of %s, want deletion of %s", m.Name, e.Type, e.Path, path)
			}
		case <-time.After(waitTimeout):
			t.Fatalf("%s did not delete the registration of the crashed client", m.Name)
		}
		if err := readers[i].checkExists(path, false)(); err != nil {
			t.Errorf("at %s, after the event: %v", m.Name, err)
		}
	}
}

// testConfiguration changes a znode through each member in turn. A watch at every member must fire
// for each change.
func testConfiguration(t *testing.T, members ...*member) {
	t.Helper()
	writer := connect(t, 4*time.Second, members[0])
	writer.makePath(t, "/configs/features")
	writer.makePath(t, "/configs/features/dark-mode")
	clients := make([]*client, len(members))
	for i, m := range members {
		clients[i] = connect(t, 4*time.Second, m)
		until(t, "the znode is visible at "+m.Name,
			clients[i].checkExists("/configs/features/dark-mode", true))
	}
	for i, writer := range clients {
		value := fmt.Sprintf("value %d", i)
		events := make([]<-chan zk.Event, len(clients))
		for j, c := range clients {
			_, _, ch, err := c.GetW("/configs/features/dark-mode")
			if err != nil {
				t.Fatal(err)
			}
			events[j] = ch
		}
		if _, err := writer.Set("/configs/features/dark-mode", []byte(value), -1); err != nil {
			t.Fatal(err)
		}
		for j, c := range clients {
			select {
			case e := <-events[j]:
				if e.Type != zk.EventNodeDataChanged {
					t.Errorf("event at %s = %+v, want a data change", members[j].Name, e)
				}
			case <-time.After(waitTimeout):
				t.Fatalf("the change at %s did not fire the watch at %s", members[i].Name,
					members[j].Name)
			}
			data, _, err := c.Get("/configs/features/dark-mode")
			if err != nil || string(data) != value {
				t.Fatalf("Get at %s after the event = %q, %v; want %q", members[j].Name, data, err,
					value)
			}
		}
	}
}
