//go:build integration || long

package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/internal/launch"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// rawConn is a ZooKeeper connection without flow control: the test decides when to read.
type rawConn struct {
	t  *testing.T
	nc net.Conn
	r  *bufio.Reader
}

// dialRaw opens a session at m.
func dialRaw(t *testing.T, m *member) *rawConn {
	t.Helper()
	nc, err := net.Dial("tcp", m.ZK)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	nc.SetReadDeadline(time.Now().Add(waitTimeout))
	q := jute.ConnectRequest{Timeout: 20000, Password: make([]byte, 16)}
	if _, err := zkclient.Handshake(nc, q); err != nil {
		t.Fatal(err)
	}
	return &rawConn{t: t, nc: nc, r: bufio.NewReaderSize(nc, 1<<20)}
}

// appendRequest appends a framed request to b.
func appendRequest(b []byte, xid int32, op jute.Opcode, record []byte) []byte {
	return append(b, zkclient.Frames(zkclient.Request(xid, op, record))...)
}

// next returns the next response or watch event. It skips connection state events, because a member
// on a busy machine may be briefly read-only.
func (c *rawConn) next() (jute.ReplyHeader, []byte) {
	c.t.Helper()
	for {
		if err := c.nc.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
			c.t.Fatal(err)
		}
		h, record, err := zkclient.ReadMessage(c.r)
		if err != nil {
			c.t.Fatalf("read message: %v", err)
		}
		if h.Xid == jute.XidPing { // a keepalive during a slow request
			continue
		}
		var e jute.WatcherEvent
		if h.Xid != jute.XidEvent || e.Decode(jute.NewDecoder(record)) != nil || e.Type != -1 {
			return h, record
		}
	}
}

// resident returns the resident memory of the process in bytes.
func (m *member) resident(t *testing.T) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), "VmRSS:")
	n, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n << 10
}

// A client sends a million requests without reading. The member's memory must stay bounded, other
// clients must be served, and all responses must then arrive in order.
func TestPipelinedRequestsUseBoundedMemory(t *testing.T) {
	longtest.Require(t)
	const requests = 1_000_000
	m := newMember(t, "one", "--bind", "127.0.0.1:0")
	// With the default setting, the member may retain up to 96 MiB of garbage.
	m.Command = launch.Under("env", "GOGC=100")
	m.StartForTest(t)
	m.waitReady(t)
	pipelined, other := dialRaw(t, m), connect(t, 10*time.Second, m)
	before := m.resident(t)
	q := jute.NodeOp{Op: jute.OpGetData, Path: "/zookeeper/quota"}
	record := q.Append(nil)
	var written atomic.Int64
	failed := make(chan error, 1)
	go func() {
		var b []byte
		for xid := int32(1); xid <= requests; xid++ {
			if b = appendRequest(b, xid, q.Op, record); len(b) > 256<<10 || xid == requests {
				if _, err := pipelined.nc.Write(b); err != nil {
					failed <- err
					return
				}
				written.Add(int64(len(b)))
				b = b[:0]
			}
		}
		failed <- nil
	}()
	// Assume that the member has stopped reading once 200 requests of the other client complete
	// without progress on the pipelined connection.
	for last, stalled := int64(-1), 0; stalled < 200; stalled++ {
		if _, _, err := other.Exists("/"); err != nil {
			t.Fatalf("Exists from another client: %v", err)
		}
		if n := written.Load(); n != last {
			last, stalled = n, 0
		}
	}
	accepted := written.Load()
	if grown := m.resident(t) - before; grown > 32<<20 {
		t.Errorf("member grew by %d MiB for a client that does not read, want at most 32 MiB",
			grown>>20)
	}
	begin := time.Now()
	for xid := int32(1); xid <= requests; xid++ {
		if h, _ := pipelined.next(); h.Xid != xid || h.Code != 0 {
			t.Fatalf("response has xid %d and code %d, want xid %d and code 0", h.Xid, h.Code, xid)
		}
	}
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	t.Logf("member accepted %d bytes before the client read; then %d responses in %v; resident %d MiB, initially %d MiB",
		accepted, requests, time.Since(begin).Round(time.Millisecond), m.resident(t)>>20, before>>20)
}

// A client restores 100,000 watches with one request, and each fires exactly once.
func TestLargeSetWatchesLosesNoEvent(t *testing.T) {
	longtest.Require(t)
	const watches, batch = 100_000, 1000
	m := newMember(t, "one", "--bind", "127.0.0.1:0")
	m.StartForTest(t)
	m.waitReady(t)
	before := m.resident(t)
	watcher, writer := dialRaw(t, m), dialRaw(t, m)
	q := jute.SetWatches{Since: 1 << 40, Data: []string{}, Exist: make([]string, watches),
		Children: []string{}}
	for i := range q.Exist {
		q.Exist[i] = fmt.Sprintf("/watched-%06d", i)
	}
	begin := time.Now()
	if _, err := watcher.nc.Write(appendRequest(nil, -8, jute.OpSetWatches,
		q.Append(nil, false))); err != nil {
		t.Fatal(err)
	}
	if h, _ := watcher.next(); h.Xid != -8 || h.Code != 0 {
		t.Fatalf("setWatches response = %+v, want xid -8 and code 0", h)
	}
	armed := time.Since(begin)
	grown := m.resident(t) - before
	begin = time.Now()
	go func() {
		open := []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}
		for i := 0; i < watches; i += batch {
			var record []byte
			for _, path := range q.Exist[i : i+batch] {
				part, c := jute.MultiHeader{Op: jute.OpCreate,
					Code: -1}, jute.NodeOp{Op: jute.OpCreate, Path: path, ACL: open}
				record = append(part.Append(record), c.Append(nil)...)
			}
			if _, err := writer.nc.Write(appendRequest(nil, int32(i+1), jute.OpMulti,
				jute.MultiEnd.Append(record))); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	seen := make(map[string]bool, watches)
	for len(seen) < watches {
		h, record := watcher.next()
		var e jute.WatcherEvent
		if e.Decode(jute.NewDecoder(record)) != nil || h.Xid != jute.XidEvent || e.Type != 1 ||
			seen[e.Path] {
			t.Fatalf("received %+v %+v after %d events, want a creation event for a new path", h, e,
				len(seen))
		}
		seen[e.Path] = true
	}
	fireTime := time.Since(begin)
	for i := 0; i < watches; i += batch {
		if h, _ := writer.next(); h.Xid != int32(i+1) || h.Code != 0 {
			t.Fatalf("response to multi %d = %+v, want success", i, h)
		}
	}
	t.Logf("set %d watches in %v using %d MiB; all fired in %v after %d creates", watches,
		armed.Round(time.Millisecond), grown>>20, fireTime.Round(time.Millisecond), watches)
}

// More clients connect than the member has file descriptors. It must reject the excess, keep
// serving the existing clients, and still be able to create log segments.
func TestConnectionLimitReservesFileDescriptors(t *testing.T) {
	const files, connections, writes = 400, 500, 60
	m := newMember(t, "one", "--bind", "127.0.0.1:0")
	m.Command = launch.Under("sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, files))
	m.StartForTest(t)
	m.waitReady(t)
	client := connect(t, 10*time.Second, m)
	if _, err := client.Create("/value", nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	for range connections {
		nc, err := net.Dial("tcp", m.ZK)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
	}
	for range writes { // enough for several log segments
		if _, err := client.Set("/value", make([]byte, 900_000), -1); err != nil {
			t.Fatal(err)
		}
	}
	until(t, "refused connections are counted", func() error {
		text, err := m.Get("/metrics")
		if err == nil && !regexp.MustCompile(`(?m)^strata_connections_refused_total [1-9]`).MatchString(text) {
			err = errors.New("strata_connections_refused_total is 0 or missing")
		}
		return err
	})
	if n := strings.Count(m.Log(), "connection limit reached"); n != 1 {
		t.Errorf("the limit was logged %d times, want 1", n)
	}
}
