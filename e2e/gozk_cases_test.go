package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// testLibraryLock has four contenders on two connections acquire the library's lock repeatedly.
func testLibraryLock(t *testing.T, p clientPair, duringContention func()) {
	var holders, grants atomic.Int32
	var wg sync.WaitGroup
	first := make(chan struct{})
	for i, c := range []*client{p.a, p.b, p.a, p.b} {
		wg.Go(func() {
			for range 15 {
				l := zk.NewLock(c.Conn, p.root+"/locks/one", openACL)
				if err := l.Lock(); err != nil {
					t.Errorf("contender %d: %v", i, err)
					return
				}
				if n := holders.Add(1); n != 1 {
					t.Errorf("lock has %d holders, want 1", n)
				}
				if grants.Add(1) == 1 {
					close(first)
				}
				holders.Add(-1)
				if err := l.Unlock(); err != nil {
					t.Errorf("contender %d: %v", i, err)
					return
				}
			}
		})
	}
	select {
	case <-first:
		duringContention()
	case <-time.After(waitTimeout):
		t.Error("no contender acquired the lock")
	}
	wg.Wait()
	if grants.Load() != 60 {
		t.Errorf("lock was acquired %d times, want 60", grants.Load())
	}
}

func testCreateModes(t *testing.T, p clientPair) {
	dir := p.root + "/modes"
	p.a.makePath(t, dir)
	for i, flags := range []int32{zk.FlagSequence, zk.FlagEphemeralSequential,
		zk.FlagPersistentSequentialWithTTL} {
		var path string
		var err error
		if flags == zk.FlagPersistentSequentialWithTTL {
			path, err = p.a.CreateTTL(dir+"/s-", nil, flags, openACL, time.Hour)
		} else {
			path, err = p.a.Create(dir+"/s-", nil, flags, openACL)
		}
		if want := fmt.Sprintf("%s/s-%010d", dir, i); err != nil || path != want {
			t.Errorf("Create with flags %d = %q, %v; want %q", flags, path, err, want)
		}
	}
	protected, err := p.a.CreateProtectedEphemeralSequential(dir+"/lock-", []byte("x"), openACL)
	if err != nil || !regexp.MustCompile(`^/gozk/modes/_c_[0-9a-f]{32}-lock-0000000003$`).MatchString(protected) {
		t.Fatalf("CreateProtectedEphemeralSequential() = %q, %v; want a protected name with sequence number 3",
			protected, err)
	}
	data, stat, err := p.b.Get(protected)
	if err != nil || string(data) != "x" || stat.EphemeralOwner != p.a.SessionID() ||
		stat.Czxid != stat.Mzxid || stat.DataLength != 1 {
		t.Errorf("Get from the other client = %q, %+v, %v; want an unmodified ephemeral with data x",
			data, stat, err)
	}
	if _, err := p.a.Create(protected+"/x", nil, 0, openACL); !errors.Is(err,
		zk.ErrNoChildrenForEphemerals) {
		t.Errorf("Create below an ephemeral = %v, want ErrNoChildrenForEphemerals", err)
	}
	if _, err := p.a.Create(dir, nil, 0, openACL); !errors.Is(err, zk.ErrNodeExists) {
		t.Errorf("second Create = %v, want ErrNodeExists", err)
	}
	if err := p.a.Delete(dir, -1); !errors.Is(err, zk.ErrNotEmpty) {
		t.Errorf("Delete of a parent = %v, want ErrNotEmpty", err)
	}
	big := bytes.Repeat([]byte("x"), 1_000_000)
	if _, err := p.a.Set(protected, big, 1); !errors.Is(err, zk.ErrBadVersion) {
		t.Errorf("Set with a wrong version = %v, want ErrBadVersion", err)
	}
	if _, err := p.a.Set(protected, big, 0); err != nil {
		t.Error(err)
	}
	if data, _, err := p.b.Get(protected); err != nil || !bytes.Equal(data, big) {
		t.Errorf("Get returned %d bytes, %v; want the %d bytes written", len(data), err, len(big))
	}
	if path, err := p.b.Sync(dir); err != nil || path != dir {
		t.Errorf("Sync() = %q, %v; want %q", path, err, dir)
	}
}

func testMulti(t *testing.T, p clientPair) {
	path := p.root + "/multi"
	got, err := p.a.Multi(
		&zk.CreateRequest{Path: path, Data: []byte("1"), Acl: openACL},
		&zk.CreateRequest{Path: path + "/s-", Acl: openACL, Flags: zk.FlagSequence},
		&zk.CheckVersionRequest{Path: path, Version: 0},
		&zk.SetDataRequest{Path: path, Data: []byte("2"), Version: 0},
		&zk.DeleteRequest{Path: path + "/s-0000000000", Version: 0})
	if err != nil || len(got) != 5 || got[0].String != path ||
		got[1].String != path+"/s-0000000000" || got[3].Stat.Version != 1 {
		t.Fatalf("Multi() = %+v, %v; want five successful results", got, err)
	}
	got, err = p.a.Multi(
		&zk.CreateRequest{Path: path + "/never", Acl: openACL},
		&zk.CheckVersionRequest{Path: path, Version: 7},
		&zk.DeleteRequest{Path: path, Version: -1})
	if !errors.Is(err, zk.ErrBadVersion) || len(got) != 3 || got[0].Error != nil ||
		!errors.Is(got[1].Error, zk.ErrBadVersion) ||
		got[2].Error == nil || !strings.HasSuffix(got[2].Error.Error(), "-2") {
		t.Errorf("failing Multi() = %+v, %v; want the results ok, ErrBadVersion and code -2", got, err)
	}
	if err := p.b.checkExists(path+"/never", false)(); err != nil {
		t.Error(err)
	}
}

func testWatches(t *testing.T, p clientPair) {
	path := p.root + "/watched"
	expectEvent := func(operation string, events <-chan zk.Event, typ zk.EventType, path string) {
		t.Helper()
		select {
		case e := <-events:
			if e.Type != typ || e.Path != path || e.Err != nil {
				t.Errorf("%s watch: event = %+v, want %v of %s", operation, e, typ, path)
			}
		case <-time.After(waitTimeout):
			t.Fatalf("%s watch did not fire", operation)
		}
	}
	_, _, created, err := p.b.ExistsW(path)
	if err != nil {
		t.Fatal(err)
	}
	p.a.makePath(t, path)
	expectEvent("exists", created, zk.EventNodeCreated, path)
	_, _, changed, err := p.b.GetW(path)
	if err != nil {
		t.Fatal(err)
	}
	_, _, children, err := p.b.ChildrenW(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.a.Set(path, []byte("1"), -1); err != nil {
		t.Fatal(err)
	}
	expectEvent("get", changed, zk.EventNodeDataChanged, path)
	if data, _, err := p.b.Get(path); err != nil || string(data) != "1" {
		t.Errorf("Get after the event = %q, %v; want 1", data, err)
	}
	p.a.makePath(t, path+"/kid")
	expectEvent("children", children, zk.EventNodeChildrenChanged, path)
	_, _, deleted, err := p.b.ExistsW(path + "/kid")
	if err != nil {
		t.Fatal(err)
	}
	if err := p.a.Delete(path+"/kid", 0); err != nil {
		t.Fatal(err)
	}
	expectEvent("exists (deletion)", deleted, zk.EventNodeDeleted, path+"/kid")
}

func testACLs(t *testing.T, p clientPair) {
	path := p.root + "/acl"
	owner := connect(t, 10*time.Second, &member{ZK: p.a.Server()})
	authenticate(t, owner, "bob:secret")
	if _, err := owner.Create(path, []byte("x"), 0, zk.AuthACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	_, _, getErr := p.b.Get(path)
	_, setErr := p.b.Set(path, nil, -1)
	_, aclErr := p.b.SetACL(path, openACL, -1)
	_, _, readErr := p.b.GetACL(path)
	for operation, err := range map[string]error{"get": getErr, "set": setErr, "setACL": aclErr,
		"getACL": readErr} {
		if !errors.Is(err, zk.ErrNoAuth) {
			t.Errorf("unauthenticated %s = %v, want ErrNoAuth", operation, err)
		}
	}
	list, stat, err := owner.GetACL(path)
	if want := zk.DigestACL(zk.PermAll, "bob", "secret"); err != nil || !slices.Equal(list, want) ||
		stat.Aversion != 0 {
		t.Errorf("GetACL() = %v, %+v, %v; want %v", list, stat, err, want)
	}
	if stat, err := owner.SetACL(path, zk.WorldACL(zk.PermRead), 0); err != nil || stat.Aversion != 1 {
		t.Errorf("SetACL() = %+v, %v; want ACL version 1", stat, err)
	}
	if data, _, err := p.b.Get(path); err != nil || string(data) != "x" {
		t.Errorf("Get of a world-readable znode = %q, %v; want x", data, err)
	}
	if _, err := owner.Set(path, nil, -1); !errors.Is(err, zk.ErrNoAuth) {
		t.Errorf("Set of a read-only znode = %v, want ErrNoAuth", err)
	}
	if _, err := p.a.Create(path+"s", nil, 0,
		[]zk.ACL{{Perms: zk.PermAll, Scheme: "nosuch", ID: "x"}}); !errors.Is(err, zk.ErrInvalidACL) {
		t.Errorf("Create with an unknown ACL scheme = %v, want ErrInvalidACL", err)
	}
}

// testPipelining keeps many requests in flight on one connection.
func testPipelining(t *testing.T, p clientPair) {
	path := p.root + "/pipeline"
	p.a.makePath(t, path)
	var versions sync.Map
	var wg sync.WaitGroup
	for range 100 {
		wg.Go(func() {
			for range 20 {
				stat, err := p.a.Set(path, []byte("x"), -1)
				if err != nil {
					t.Error(err)
					return
				}
				if _, twice := versions.LoadOrStore(stat.Version, true); twice {
					t.Errorf("two writes returned version %d", stat.Version)
				}
			}
		})
	}
	wg.Wait()
	if _, stat, err := p.b.Exists(path); err != nil || stat.Version != 2000 {
		t.Errorf("Exists() = %+v, %v; want version 2000", stat, err)
	}
}

// testReaping checks that empty containers and expired TTL znodes are deleted.
func testReaping(t *testing.T, p clientPair) {
	container, ttl := p.root+"/container", p.root+"/ttl"
	if path, err := p.a.CreateContainer(container, nil, zk.FlagContainer, openACL); err != nil ||
		path != container {
		t.Fatalf("CreateContainer() = %q, %v; want %q", path, err, container)
	}
	if path, err := p.a.CreateTTL(ttl, []byte("x"), zk.FlagTTL, openACL,
		50*time.Millisecond); err != nil || path != ttl {
		t.Fatalf("CreateTTL() = %q, %v; want %q", path, err, ttl)
	}
	p.a.makePath(t, container+"/kid")
	if err := p.b.Delete(container+"/kid", -1); err != nil {
		t.Fatal(err)
	}
	until(t, "the container is deleted", p.b.checkExists(container, false))
	until(t, "the TTL znode is deleted", p.b.checkExists(ttl, false))
}
