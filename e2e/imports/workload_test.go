//go:build foreign && linux

package imports

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	watchedPath = "/app/watched"
	quotaPath   = "/limited"
	quotaStats  = "/zookeeper/quota/limited/zookeeper_stats"

	aliceLogin  = "alice:pw1"
	aliceDigest = "alice:0H3LR71td7bmv+FwKgVasiS36rc="

	silentTimeout = 12 * time.Second
	// window is the number of rounds after which a round's znodes are deleted.
	window = 10
)

// workload writes every kind of znode, session and transaction to ZooKeeper.
type workload struct {
	scenario
	expected // only the sessions are set

	t       *testing.T
	servers []*server
	opened  int // the number of sessions so far
	round   int

	writer  *zktest.Client
	clients []*zktest.Client // of all live sessions
}

func newWorkload(t *testing.T, s scenario, servers []*server) *workload {
	w := &workload{scenario: s, t: t, servers: servers}
	w.writer = w.open(40 * time.Second).Super()
	return w
}

// open opens a session on the next server.
func (w *workload) open(timeout time.Duration) *zktest.Client {
	addr := w.servers[w.opened%len(w.servers)].addr
	c := zktest.Open(w.t, addr, zkclient.Session{Timeout: timeout})
	w.opened++
	w.clients = append(w.clients, c)
	return c
}

// openLive opens a session that is resumed after the import.
func (w *workload) openLive(timeout time.Duration) *zktest.Client {
	c := w.open(timeout)
	w.sessions = append(w.sessions, c.Session())
	return c
}

// openAndClose runs a session whose ephemeral znode is deleted with it.
func (w *workload) openAndClose(ephemeral jute.NodeOp) {
	c := w.open(40 * time.Second)
	c.Must(ephemeral)
	c.MustCall(jute.OpCloseSession, nil)
	w.clients = w.clients[:len(w.clients)-1]
	w.closed = append(w.closed, c.Session())
}

func persistent(path, data string, acl ...jute.ACL) jute.NodeOp {
	return zktest.Create(path, data, zktest.Persistent, acl...)
}

func ephemeral(path, data string) jute.NodeOp { return zktest.Create(path, data, zktest.Ephemeral) }

func lock() jute.NodeOp {
	return zktest.Create("/locks/lock-", "", zktest.Ephemeral|zktest.Sequential)
}

// populate writes the znodes and sessions that all later snapshots contain.
func (w *workload) populate() {
	c, alice, readOnly := w.writer, zktest.ACL(31, "digest", aliceDigest), zktest.ACL(1, "world", "anyone")
	for path := range strings.FieldsSeq(`/a /m /z /acl /acl/changed /acl/changed/child /app /app/empty
		/bulk /config /config/topics /config/topics/orders /drained /kinds /kinds/plain /kinds/plain/c
		/limited /locks /queue /services /services/api /visits /m/again /m/again/c`) {
		c.Must(persistent(path, ""))
	}
	for depth := range 7 {
		c.Must(persistent("/app"+strings.Repeat("/d", depth+1), ""))
	}
	random := rand.New(rand.NewPCG(1, 2))
	randomData := func(size int) string {
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(random.Uint32())
		}
		return string(data)
	}
	limits, loopback := "count=100,bytes=-1", "127.0.0.0/8"
	if strings.HasPrefix(w.version, "3.4.") {
		loopback = "127.0.0.1" // It rejects a network in an ACL.
	}
	if strings.HasPrefix(w.version, "3.9.") {
		limits += "=;byteHardLimit=90000;countHardLimit=-1"
	}
	c.Must(
		zktest.Set("/", "root"),
		persistent("/app/.a b%2F..", ""), persistent("/app/größe 日本語", "naïve ☃"),
		persistent("/app/binary", randomData(256)), persistent("/app/long", strings.Repeat(randomData(20), 800)),
		zktest.WithNullData(persistent("/app/null", "")),
		persistent("/app/nulled", "x"), zktest.WithNullData(zktest.Set("/app/nulled", "")),
		persistent(watchedPath, "1"), zktest.Set(watchedPath, "2"),

		zktest.SetACL("/acl/changed", readOnly),
		persistent("/acl/digest", "s", alice), persistent("/acl/digest/open", ""),
		persistent("/acl/ip", "", zktest.ACL(1, "ip", loopback), zktest.ACL(31, "ip", "192.0.2.7")),
		persistent("/acl/sasl", "", zktest.ACL(31, "sasl", "hbase/host1@EXAMPLE.COM"), zktest.ACL(3, "sasl", "kafka")),
		persistent("/services/private", "", alice),
		persistent("/services/api/static", "host0:80"), zktest.Set("/services/api/static", "host0:81"),

		persistent("/limited/one", "abc"), persistent("/limited/two", ""),
		zktest.WithNullData(persistent("/zookeeper/quota/limited", "")),
		persistent("/zookeeper/quota/limited/zookeeper_limits", limits),
		persistent(quotaStats, "count=0,bytes=0"),
	)
	for i := range 4 {
		c.Must(zktest.Create("/drained/n-", "", zktest.Sequential), zktest.Delete(fmt.Sprintf("/drained/n-%010d", i)))
	}
	// A larger tree takes longer to serialize, which makes fuzzy snapshots more likely.
	var bulk []jute.NodeOp
	for i := range 500 {
		path := fmt.Sprint("/bulk/", i)
		bulk = append(bulk, persistent(path, randomData(random.IntN(12))))
		if i%4 == 0 {
			bulk = append(bulk, zktest.SetACL(path, readOnly))
		}
	}
	c.Must(bulk...)
	if w.extendedTypes() {
		c.Must(zktest.CreateContainer("/kinds/unused-container"))
		c.MustCall(jute.OpMulti, jute.AppendMulti(nil, createKinds("")))
	}

	for i, timeout := range []time.Duration{40 * time.Second, 30 * time.Second, 36 * time.Second} {
		w.openLive(timeout).Must(lock(), ephemeral(fmt.Sprintf("/services/api/host%d:9090", i+1), "up"))
	}
	w.clients[1].Must(ephemeral("/config/owner", ""))
	w.clients[2].Must(zktest.Create("/services/api/member-", "", zktest.Ephemeral|zktest.Sequential))
	// This session owns no znode. If it is a local session, the create makes it a global one.
	w.openLive(40*time.Second).Must(ephemeral("/visits/once", ""), zktest.Delete("/visits/once"))
	w.openAndClose(lock())

	silent := w.open(silentTimeout)
	silent.Must(lock(), ephemeral("/services/api/silent", ""))
	w.silent = silent.Session()
}

// createKinds creates a container and two TTL znodes. As part of a multi, it leaves none of them
// eligible for deletion.
func createKinds(suffix string) []jute.NodeOp {
	return []jute.NodeOp{
		zktest.CreateContainer("/kinds/container" + suffix), persistent("/kinds/container"+suffix+"/c", ""),
		zktest.CreateTTL("/kinds/ttl-short"+suffix, time.Second), persistent("/kinds/ttl-short"+suffix+"/c", ""),
		zktest.CreateTTL("/kinds/ttl-long"+suffix, 30*365*24*time.Hour),
	}
}

// request is a request of a round, with its expected result.
type request struct {
	op     jute.Opcode
	record []byte
	fails  bool
}

func single(op jute.NodeOp) request { return request{op: op.Op, record: op.Append(nil)} }

func multi(ops ...jute.NodeOp) request {
	return request{op: jute.OpMulti, record: jute.AppendMulti(nil, ops)}
}

// nextRound returns writes that are spread over the tree, so that a concurrent snapshot has only
// some of them. The server may stop after any request.
func (w *workload) nextRound() (requests []request) {
	n := w.round
	w.round++
	for _, parent := range []string{"/a", "/m", "/z"} {
		// Each znode has a new ACL.
		acl := zktest.ACL(31, "digest", fmt.Sprintf("u%d%s:tjXtmSWhUMzc4nU34/Pm2jgD65s=", n, parent[1:]))
		create := persistent(fmt.Sprint(parent, "/n", n), "x", acl)
		if w.extendedTypes() && n%2 == 0 {
			create.Op = jute.OpCreate2
		}
		requests = append(requests, single(create), single(zktest.Set(parent, fmt.Sprint(n))))
		if n >= window {
			requests = append(requests, single(zktest.Delete(fmt.Sprint(parent, "/n", n-window))))
		}
	}
	failedCreate := single(persistent("/app", ""))
	failedCreate.fails = true
	checkVersion := func(version int32) jute.NodeOp {
		return jute.NodeOp{Op: jute.OpCheck, Path: watchedPath, Version: version}
	}
	requests = append(requests, failedCreate,
		single(zktest.Delete("/m/again/c")), single(zktest.Delete("/m/again")),
		single(zktest.WithNullData(persistent("/m/again", ""))), single(persistent("/m/again/c", "")),
		single(zktest.SetACL(fmt.Sprint("/bulk/", n%500), zktest.ACL(int32(1+n%31), "world", "anyone"))),
		single(zktest.Set("/limited/two", strings.Repeat("q", n%20))),
		single(zktest.Create("/queue/n-", "", zktest.Sequential)),
		multi(checkVersion(1), persistent(fmt.Sprint("/z/multi", n), ""),
			zktest.Set("/config/topics/orders", fmt.Sprintf(`{"n":%d}`, n))),
		// The check fails, so nothing applies. The reply's header still reports success.
		multi(persistent("/z/never", ""), checkVersion(7), zktest.Set("/z", "never")),
	)
	if n >= window {
		requests = append(requests, multi(zktest.Delete(fmt.Sprint("/z/multi", n-window)),
			zktest.Delete(fmt.Sprintf("/queue/n-%010d", n-window))))
	}
	if !w.extendedTypes() {
		return requests
	}
	requests = append(requests, multi(createKinds(fmt.Sprint(n))...))
	if n >= window {
		var deletes []jute.NodeOp
		for _, op := range slices.Backward(createKinds(fmt.Sprint(n - window))) {
			deletes = append(deletes, zktest.Delete(op.Path))
		}
		requests = append(requests, multi(deletes...))
	}
	return requests
}

// writeRound writes one round, and keeps all sessions alive.
func (w *workload) writeRound() {
	for _, r := range w.nextRound() {
		if reply := w.writer.Call(r.op, r.record); reply.OK() == r.fails {
			w.t.Fatalf("round %d: %v %q = %v, want failure: %t", w.round, r.op, r.record, reply.Code, r.fails)
		}
	}
	for _, c := range w.clients {
		c.Exists("/")
	}
}

// startWrites sends several rounds, and returns when the first write has completed.
func (w *workload) startWrites() {
	first := make(chan struct{}, 1)
	for range 5 {
		for _, r := range w.nextRound() {
			w.writer.Send(r.op, r.record, func(zkclient.Reply) {
				select {
				case first <- struct{}{}:
				default:
				}
			})
		}
	}
	select {
	case <-first:
	case <-time.After(waitTimeout):
		w.t.Fatalf("no write completed within %v", waitTimeout)
	}
}

// writeUntilFuzzySnapshot returns the name of a snapshot that suits the scenario.
func (w *workload) writeUntilFuzzySnapshot(files directory) string {
	var inspected file
	for start := time.Now(); time.Since(start) < waitTimeout; {
		w.writeRound()
		// The last snapshot may be incomplete. The first ones are skipped, so that a purge removes
		// the first log.
		snapshots := files.snapshots(w.t)
		if len(snapshots) < 6 || snapshots[len(snapshots)-2] == inspected {
			continue
		}
		inspected = snapshots[len(snapshots)-2]
		// A busy server can name a snapshot after a zxid that is far behind its log.
		logs := files.list(w.t, files.logs, "log")
		if len(logs) < 2 || logs[1].zxid > snapshots[len(snapshots)-3].zxid {
			continue
		}
		if fuzzy, missingACLs := files.inspect(w.t, inspected); fuzzy && (missingACLs || !w.missingACLs) {
			w.t.Logf("%s is fuzzy, after %d rounds", inspected.name, w.round)
			return inspected.name
		}
	}
	w.t.Fatalf("ZooKeeper wrote no suitable fuzzy snapshot in %d rounds", w.round)
	return ""
}

// finish writes the changes that only the log has.
func (w *workload) finish() {
	w.writer.Must(ephemeral("/locks/writer", ""))
	w.sessions = append(w.sessions, w.writer.Session())
	w.openLive(40 * time.Second).Must(ephemeral("/services/api/late", ""))
	w.openAndClose(ephemeral("/services/api/closed", ""))
	if w.extendedTypes() {
		w.writer.Must(zktest.CreateContainer("/emptied"), persistent("/emptied/c", ""), zktest.Delete("/emptied/c"))
		until(w.t, "ZooKeeper deletes an empty container", func() bool { return !w.writer.Exists("/emptied") })
	}
}
