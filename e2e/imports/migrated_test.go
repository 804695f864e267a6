//go:build foreign && linux

package imports

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// expected is the state in ZooKeeper's files.
type expected struct {
	sessions []zkclient.Session // their clients reconnect
	silent   zkclient.Session   // its client never reconnects
	closed   []zkclient.Session

	lastZxid    int64 // the largest that a client may have seen
	znodes      map[string]znode
	reads       map[string]jute.Code // see tryReads
	nextNumbers map[string]string    // see takeNextNumbers
}

type znode struct {
	Data []byte // nil for null data
	ACL  []jute.ACL
	Stat jute.Stat
}

func (z znode) String() string {
	return fmt.Sprintf("data %.40q (null: %t), ACL %v, Stat %+v", z.Data, z.Data == nil, z.ACL, z.Stat)
}

// readTree returns all znodes, without the details that differ between ZooKeeper's own versions.
func readTree(c *zktest.Client) map[string]znode {
	znodes, paths := map[string]znode{}, c.Walk("/")
	values, acls := c.Read(jute.OpGetData, paths...), c.Read(jute.OpGetACL, paths...)
	for i, p := range paths {
		z := znode{Data: values[i].Buffer(), ACL: acls[i].ACLs()}
		z.Stat = c.Stat(values[i])
		switch p {
		case "/zookeeper": // Some of its children describe the server.
			z.Stat.NumChildren, z.Stat.Cversion, z.Stat.Pzxid = 0, 0, 0
		case quotaStats:
			count, size := parseUsage(z.Data)
			z.Data, z.Stat.DataLength = fmt.Appendf(nil, "count=%d,bytes=%d", count, size), 0
		}
		znodes[p] = z
	}
	return znodes
}

// parseUsage parses the data of a quota's stats znode. It returns -1 for a missing number.
func parseUsage(data []byte) (count, size int) {
	number := func(name string) int {
		match := regexp.MustCompile(`\b` + name + `=(\d+)`).FindSubmatch(data)
		if match == nil {
			return -1
		}
		n, _ := strconv.Atoi(string(match[1]))
		return n
	}
	return number("count"), number("bytes")
}

// tryReads returns the results of reading protected znodes as different users.
func tryReads(t *testing.T, addr string) map[string]jute.Code {
	results := map[string]jute.Code{}
	for _, login := range []string{aliceLogin, "eve:x"} {
		c := zktest.Connect(t, addr).Auth("digest", login)
		for _, p := range []string{"/acl/digest", "/acl/ip", "/acl/sasl", "/services/private"} {
			results[p+" as "+login] = c.Try(zktest.Get(p))
		}
	}
	return results
}

// takeNextNumbers creates a sequential child of each ordinary znode, and maps parents to children.
func takeNextNumbers(c *zktest.Client, znodes map[string]znode) map[string]string {
	var creates []jute.NodeOp
	for p, z := range znodes {
		if z.Stat.EphemeralOwner == 0 && !strings.HasPrefix(p, "/zookeeper") && !strings.HasPrefix(p, "/kinds/") {
			creates = append(creates, zktest.Create(path.Join(p, "next-"), "", zktest.Sequential))
		}
	}
	created := map[string]string{}
	for i, response := range c.Must(creates...) {
		created[path.Dir(creates[i].Path)] = response.String()
	}
	return created
}

// checkEqual reports the first differences between two maps.
func checkEqual[V any](t *testing.T, what string, got, want map[string]V) {
	t.Helper()
	var differences []string
	for key, wanted := range want {
		if value, ok := got[key]; !ok {
			differences = append(differences, key+" is missing")
		} else if !reflect.DeepEqual(value, wanted) {
			differences = append(differences, fmt.Sprintf("%s:\n got %v\nwant %v", key, value, wanted))
		}
	}
	for key := range got {
		if _, ok := want[key]; !ok {
			differences = append(differences, key+" is unexpected")
		}
	}
	if slices.Sort(differences); len(differences) > 0 {
		t.Fatalf("%d %s differ from ZooKeeper's:\n%s", len(differences), what,
			strings.Join(differences[:min(len(differences), 10)], "\n"))
	}
}

// migrated checks one run of a member on the imported directory.
type migrated struct {
	t       *testing.T
	addr    string
	want    *expected
	started time.Time // when the member was started

	super   *zktest.Client
	clients []*zktest.Client // of want.sessions
}

// until waits for a condition, and keeps the resumed sessions alive.
func (m *migrated) until(description string, timeout time.Duration, condition func() bool) {
	m.t.Helper()
	polltest.Until(m.t, description, 50*time.Millisecond, timeout, func() bool {
		for _, c := range m.clients {
			c.Exists("/")
		}
		return condition()
	})
}

func (m *migrated) checkRefused(kind string, session zkclient.Session) {
	m.t.Helper()
	session.Seen = 0
	// Like ZooKeeper, a server may close the connection instead of sending its refusal.
	_, err := zktest.Dial(m.t, m.addr, session)
	if !errors.Is(err, zkclient.ErrExpired) && !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		m.t.Errorf("resume %s (%#x) = %v, want a refusal", kind, session.ID, err)
	}
}

// checkState resumes the sessions and compares the tree. The sessions come first, because a new
// session would raise the zxid.
func (m *migrated) checkState() {
	for i, session := range m.want.sessions {
		impostor := session
		impostor.Password = bytes.Repeat([]byte{0x55}, jute.PasswordLen)
		m.checkRefused("a session with a wrong password", impostor)

		session.Seen = m.want.lastZxid
		c := zktest.Open(m.t, m.addr, session)
		got := c.Session()
		if got.ID != session.ID || got.Timeout != session.Timeout {
			m.t.Fatalf("resumed session = %#x with timeout %v, want %#x with %v", got.ID, got.Timeout, session.ID, session.Timeout)
		}
		m.want.sessions[i].Password = got.Password // Clients keep the latest password.
		m.clients = append(m.clients, c)
	}
	for _, session := range m.want.closed {
		m.checkRefused("a closed session", session)
	}
	m.super = zktest.Connect(m.t, m.addr).Super()
	got := readTree(m.super)
	if elapsed := time.Since(m.started); elapsed > silentTimeout {
		m.t.Logf("the tree was read %v after the start, so the silent session may have expired", elapsed)
	}
	checkEqual(m.t, "znodes", got, m.want.znodes)
}

// restoreWatch sets a data watch as a reconnecting client does. The result reports the events that
// the client has received.
func restoreWatch(c *zktest.Client, since int64) (received func() []jute.WatcherEvent) {
	var (
		mu     sync.Mutex
		events []jute.WatcherEvent
	)
	c.OnEvent(func(event jute.WatcherEvent) {
		mu.Lock()
		defer mu.Unlock()
		events = append(events, jute.WatcherEvent{Type: event.Type, Path: event.Path})
	})
	request := jute.SetWatches{Since: since, Data: []string{watchedPath}, Exist: []string{}, Children: []string{}}
	c.MustCall(jute.OpSetWatches, request.Append(nil, false))
	return func() []jute.WatcherEvent {
		c.Exists(watchedPath) // Pending events precede the reply.
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(events)
	}
}

func (m *migrated) checkWatches() {
	const dataChanged = 3
	changed := []jute.WatcherEvent{{Type: dataChanged, Path: watchedPath}}
	current := restoreWatch(m.clients[0], m.want.lastZxid)
	behind := restoreWatch(m.clients[1], m.want.znodes[watchedPath].Stat.Mzxid-1)
	m.until("a change before the import is reported", eventTimeout,
		func() bool { return slices.Equal(behind(), changed) })
	if events := current(); len(events) > 0 {
		m.t.Errorf("events without a change = %v, want none", events)
	}
	if zxid := m.super.Stat(m.super.Must(zktest.Set(watchedPath, "3"))[0]).Mzxid; zxid <= m.want.lastZxid {
		m.t.Errorf("zxid of a new write = %#x, want more than %#x", zxid, m.want.lastZxid)
	}
	m.until("a change after the import is reported", eventTimeout,
		func() bool { return slices.Equal(current(), changed) })
}

// eventTimeout is shorter than the timeouts of the resumed sessions.
const eventTimeout = 15 * time.Second

func (m *migrated) checkACLs() {
	checkEqual(m.t, "results of reads", tryReads(m.t, m.addr), m.want.reads)
}

func (m *migrated) checkCounters() {
	checkEqual(m.t, "sequence numbers", takeNextNumbers(m.super, m.want.znodes), m.want.nextNumbers)
}

func (m *migrated) checkQuota() {
	usage := func() (count, size int) { return parseUsage(m.super.Must(zktest.Get(quotaStats))[0].Buffer()) }
	count, size := usage()
	m.super.Must(persistent(quotaPath+"/more", "12345"))
	if gotCount, gotSize := usage(); gotCount != count+1 || gotSize != size+5 {
		m.t.Errorf("quota usage = %d znodes, %d bytes, want %d, %d", gotCount, gotSize, count+1, size+5)
	}
}

// checkContainersAndTTLs empties each znode below /kinds, and returns those that must remain. No
// Stat shows that a znode is a container or has a TTL; only its deletion does.
func (m *migrated) checkContainersAndTTLs() (lasting []string) {
	var expiring []string
	for _, p := range slices.Sorted(maps.Keys(m.want.znodes)) {
		if path.Dir(p) != "/kinds" {
			continue
		}
		if strings.HasPrefix(p, "/kinds/container") || strings.HasPrefix(p, "/kinds/ttl-short") {
			expiring = append(expiring, p)
		} else {
			lasting = append(lasting, p)
		}
	}
	for _, child := range m.super.Children(slices.Concat(expiring, lasting)...) {
		m.super.Must(zktest.Delete(child))
	}
	for _, p := range expiring { // TTL znodes stay for 30 s after a migration
		m.until(p+" is deleted without children", waitTimeout, func() bool { return !m.super.Exists(p) })
	}
	return lasting
}

func (m *migrated) checkSessionsEnd() {
	ephemeralsOf := func(session int64) (paths []string) {
		for p, z := range m.want.znodes {
			if z.Stat.EphemeralOwner == session {
				paths = append(paths, p)
			}
		}
		return paths
	}
	silent := ephemeralsOf(m.want.silent.ID)
	if len(silent) == 0 {
		m.t.Fatal("the silent session expired before ZooKeeper was killed")
	}
	m.until("the session without a client expires", silentTimeout+eventTimeout,
		func() bool { return !slices.ContainsFunc(silent, m.super.Exists) })
	if elapsed := time.Since(m.started); elapsed < silentTimeout/2 {
		m.t.Errorf("a session with timeout %v expired after %v", silentTimeout, elapsed)
	}
	m.checkRefused("an expired session", m.want.silent)

	for len(m.clients) > 0 {
		c := m.clients[0]
		m.clients = m.clients[1:]
		c.Must(ephemeral("/after-import", ""))
		paths := append(ephemeralsOf(c.Session().ID), "/after-import")
		m.super.Read(jute.OpExists, paths...)
		c.MustCall(jute.OpCloseSession, nil)
		m.until(fmt.Sprintf("%q are deleted with their session", paths), eventTimeout,
			func() bool { return !slices.ContainsFunc(paths, m.super.Exists) })
	}
}
