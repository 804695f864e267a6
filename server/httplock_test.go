package server

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

const (
	jobLock  = "/locks/job"
	jobQuery = "path=" + jobLock
)

// lockCall is a local request to /v1/locks/holder, or to target if that is set.
type lockCall struct{ method, target, query, handle, body, user string }

// lockReply is the response to a lockCall.
type lockReply struct {
	call   lockCall
	status int
	header http.Header
	text   string
	until  time.Time // the end of the client's lease, if the status is 200

	Handle, Value, Session string
	ValueBase64            []byte `json:"value_base64"`
	Token                  int64
	ValidMS                int64 `json:"valid_ms"`
}

func (c lockCall) send(ctx context.Context, srv *Server) lockReply {
	if c.target == "" {
		c.target = "/v1/locks/holder"
	}
	ctx = context.WithValue(ctx, http.LocalAddrContextKey, new(net.UnixAddr))
	r := httptest.NewRequestWithContext(ctx, c.method, "http://localhost"+c.target+"?"+c.query,
		strings.NewReader(c.body))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl -d sends it
	r.Header.Set("Strata-Handle", c.handle)
	r.Header.Set("Strata-Confirm", "delete")
	if c.user != "" {
		r.Header.Set("Authorization", "Bearer "+tokenPrefix+c.user)
	}

	sent, w := time.Now(), httptest.NewRecorder()
	srv.AdminHandler().ServeHTTP(w, r)
	reply := lockReply{call: c, status: w.Code, header: w.Header(), text: w.Body.String()}
	_ = json.Unmarshal(w.Body.Bytes(), &reply) // errors are plain text
	reply.until = sent.Add(time.Duration(reply.ValidMS) * time.Millisecond)
	return reply
}

func (c lockCall) expect(t *testing.T, srv *Server, status int) lockReply {
	t.Helper()
	return c.send(t.Context(), srv).expect(t, status)
}

func (r lockReply) expect(t *testing.T, status int) lockReply {
	t.Helper()
	if r.status != status {
		t.Fatalf("%s %s?%s as %q = %d %s, want %d", r.call.method, r.call.target, r.call.query,
			r.call.user, r.status, r.text, status)
	}
	return r
}

// then returns the request that renews or releases a grant.
func (r lockReply) then(method string) lockCall {
	path, _, _ := strings.Cut(r.call.query, "&")
	return lockCall{method: method, query: path, handle: r.Handle, user: r.call.user}
}

func postJob(parameters string) lockCall {
	return lockCall{method: "POST", query: jobQuery + parameters}
}

var getJob = lockCall{method: "GET", query: jobQuery}

func (c *endingCluster) server(node int) (srv *Server) {
	polltest.Until(c.t, "the server has started", 10*time.Millisecond, time.Minute, func() bool {
		stored, ok := c.servers.Load(node)
		srv, _ = stored.(*Server)
		return ok
	})
	return srv
}

// contenders returns the length of the queue of jobLock.
func contenders(t *testing.T, node data.Tree) int {
	t.Helper()
	names, err := data.Children(t.Context(), node, jobLock)
	if !errors.Is(err, tiers.ErrNoNode) {
		mustDo(t, "list the contenders", err)
	}
	return len(names)
}

// startWaiter sends a POST, and returns once that is second in the queue of jobLock.
func startWaiter(
	ctx context.Context, t *testing.T, call lockCall, srv *Server, node data.Tree,
) <-chan lockReply {
	t.Helper()
	reply := make(chan lockReply, 1)
	go func() { reply <- call.send(ctx, srv) }()
	polltest.Until(t, "the request is queued", 10*time.Millisecond, 20*time.Second,
		func() bool { return contenders(t, node) == 2 })
	return reply
}

// atEachServerKind runs f with the index of a member, and of an agent behind a relay.
func atEachServerKind(t *testing.T, f func(t *testing.T, c *endingCluster, node int)) {
	t.Parallel()
	withEndingCluster(t, "member", func(t *testing.T, c *endingCluster) { f(t, c, c.follower) })
	withEndingCluster(t, "agent", func(t *testing.T, c *endingCluster) { f(t, c, endingRelayedAgent) })
}

func TestHTTPLockIsRenewedAndReleasedAtAnyServer(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		const value = "a=b&wait=1h+%zz"
		getJob.expect(t, c.server(node), 404)
		grant := lockCall{method: "POST", query: jobQuery + "&ttl=4s", body: value}.
			expect(t, c.server(node), 200)
		if grant.ValidMS != 3600 {
			t.Errorf("valid_ms = %d, want 3600", grant.ValidMS)
		}
		for i := range 10 {
			time.Sleep(time.Second)
			renewed := grant.then("PUT").expect(t, c.server(i/2), 200)
			if renewed.text != grant.text {
				t.Errorf("renewal = %s, want %s", renewed.text, grant.text)
			}
		}
		if got := getJob.expect(t, c.server(node), 200); got.Value != value || got.Token != grant.Token {
			t.Errorf("GET = %s, want the value %s and the token %d", got.text, value, grant.Token)
		}
		if _, err := lock.New(c.Node(0), jobLock).TryAcquire(t.Context()); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire = %v, want ErrHeld", err)
		}

		grant.then("DELETE").expect(t, c.server(node), 204)
		next := lockCall{method: "POST", query: jobQuery + "&wait=0s", body: "\xff"}.
			expect(t, c.server(c.other), 200)
		grant.then("PUT").expect(t, c.server(node), 410)
		grant.then("DELETE").expect(t, c.server(node), 204)
		got := getJob.expect(t, c.server(node), 200)
		if string(got.ValueBase64) != "\xff" || got.Token != next.Token || next.Token <= grant.Token {
			t.Errorf("GET = %s, want the Base64 value and the greater token of %s", got.text, next.text)
		}
	})
}

func TestHTTPLockOutlastsEveryConfirmedRenewal(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(c *endingCluster, node int, backup *bytes.Buffer){
		"partition": func(c *endingCluster, node int, _ *bytes.Buffer) { c.Isolate(node) },
		"sessions end": func(c *endingCluster, _ int, _ *bytes.Buffer) {
			id, _ := strconv.ParseUint(getJob.send(c.t.Context(), c.server(c.other)).Session, 0, 64)
			c.end(c.other, tiers.SessionID(id))
		},
		"restore": func(c *endingCluster, _ int, backup *bytes.Buffer) {
			_, err := c.Node(c.other).Restore(c.t.Context(), backup)
			mustDo(c.t, "restore", err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
				srv := c.server(node)
				grant := postJob("&ttl=4s").expect(t, srv, 200)
				var backup bytes.Buffer
				_, err := c.Node(c.other).Backup(t.Context(), &backup, false)
				mustDo(t, "take a backup", err)

				// The client never gives up, so any false confirmation moves its deadline.
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var client sync.WaitGroup
				until := grant.until
				client.Go(func() {
					for ctx.Err() == nil {
						if r := grant.then("PUT").send(ctx, srv); r.status == 200 {
							until = r.until
						}
						time.Sleep(100 * time.Millisecond)
					}
				})
				time.Sleep(time.Second)
				disturb(c, node, &backup)
				c.acquire(c.Node(c.other), jobLock)
				passed := time.Now()
				stop()
				client.Wait()
				if passed.Before(until) {
					t.Errorf("the lock passed on %v before the client's deadline", until.Sub(passed))
				}
				grant.then("PUT").expect(t, c.server(c.other), 410)
			})
		})
	}
}

func TestHTTPLockRequestsFailWithoutQuorum(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		grant := postJob("&ttl=40s").expect(t, c.server(node), 200)
		c.Isolate(node)
		for _, call := range []lockCall{
			grant.then("PUT"), grant.then("DELETE"), getJob, postJob("&wait=0s"), postJob("&wait=1s"),
		} {
			call.expect(t, c.server(node), 503)
		}
		grant.then("PUT").expect(t, c.server(c.other), 200)
	})
}

func TestHTTPLockIsRefusedImmediatelyAtStartingMember(t *testing.T) {
	t.Parallel()
	withEndingCluster(t, "restart without a quorum", func(t *testing.T, c *endingCluster) {
		for i := range 3 {
			c.Crash(i)
		}
		c.servers.Delete(0)
		c.Restart(0)
		srv, began := c.server(0), time.Now()
		postJob("&wait=90s").expect(t, srv, 503)
		if took := time.Since(began); took > time.Second {
			t.Errorf("POST took %v, want an immediate refusal", took)
		}
	})
}

func TestConcurrentRequestsForOneHTTPLockSucceed(t *testing.T) {
	t.Parallel()
	withEndingCluster(t, "all servers", func(t *testing.T, c *endingCluster) {
		c.SetLatency(time.Millisecond, 5*time.Millisecond)
		grant := postJob("&ttl=40s").expect(t, c.server(0), 200)
		sendEverywhere := func(call lockCall, status int) {
			var requests sync.WaitGroup
			for i := range 10 {
				requests.Go(func() {
					if r := call.send(t.Context(), c.server(i/2)); r.status != status {
						t.Errorf("%s at node %d = %d %s, want %d", call.method, i/2, r.status, r.text, status)
					}
				})
			}
			requests.Wait()
		}
		for range 5 {
			sendEverywhere(grant.then("PUT"), 200)
		}
		sendEverywhere(grant.then("DELETE"), 204)
		getJob.expect(t, c.server(0), 404)
	})
}

func TestHTTPWaiterLeavesNoContender(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv, member := c.server(node), c.Node(c.other)
		c.SetLatency(time.Millisecond, 2*time.Millisecond)
		postJob("&wait=1ms").expect(t, srv, 200).then("DELETE").expect(t, srv, 204)
		c.acquire(member, jobLock)
		expectOnlyHolder := func(after string) {
			t.Helper()
			if n := contenders(t, member); n != 1 {
				t.Fatalf("contenders after %s = %d, want 1", after, n)
			}
		}
		for _, wait := range []time.Duration{0, time.Second, time.Minute} {
			began := time.Now()
			postJob("&wait="+wait.String()).expect(t, srv, 409)
			if took := time.Since(began); took < wait || took > wait+time.Second {
				t.Errorf("POST with wait=%v took %v", wait, took)
			}
			expectOnlyHolder("a wait of " + wait.String())
		}

		ctx, disconnect := context.WithCancel(t.Context())
		reply := startWaiter(ctx, t, postJob(""), srv, member)
		disconnect()
		<-reply
		expectOnlyHolder("a disconnect")
	})
}

func TestHTTPWaiterCanRenewAfterWaitLongerThanTTL(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		held := c.acquire(c.Node(c.other), jobLock)
		reply := startWaiter(t.Context(), t, postJob("&ttl=4s"), c.server(node), c.Node(c.other))
		_, err := data.Put(t.Context(), c.Node(c.other), jobLock+"/note", nil)
		mustDo(t, "create a child that is not a contender", err)
		if got := getJob.expect(t, c.server(node), 200); got.Token != held.Token() {
			t.Errorf("GET = %s, want the holder's token, %d", got.text, held.Token())
		}
		time.Sleep(20 * time.Second)
		mustDo(t, "release the lock", held.Release(t.Context()))
		grant := (<-reply).expect(t, 200)
		time.Sleep(3 * time.Second)
		renewed := grant.then("PUT").expect(t, c.server(c.leader), 200)

		postJob("").expect(t, c.server(node), 200)
		if late := time.Since(renewed.until); late < 0 || late > 3*time.Second {
			t.Errorf("a silent holder's lock passed on %v after its deadline, want 0 to 3s", late)
		}
	})
}

func TestRateLimitsSpareRenewalsAndReleases(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv := c.server(node)
		grant := postJob("").expect(t, srv, 200)
		mustDo(t, "set a limit", limits.Set(t.Context(), c.Node(0), limits.Limit{Path: "/locks", Rate: 0.01}))
		polltest.Until(t, "the limit applies", 100*time.Millisecond, time.Minute, func() bool {
			grant.then("PUT").expect(t, srv, 200)
			return getJob.send(t.Context(), srv).status == 429
		})
		for range 20 {
			grant.then("PUT").expect(t, srv, 200)
		}
		postJob("").expect(t, srv, 429)
		grant.then("DELETE").expect(t, srv, 204)
	})
}

// editHandle changes the bytes of a handle that follow its checksum, and corrects the checksum.
func editHandle(t *testing.T, handle string, edit func([]byte) []byte) string {
	b, err := base64.RawURLEncoding.DecodeString(handle)
	mustDo(t, "decode the handle", err)
	b = edit(b[4:])
	return base64.RawURLEncoding.EncodeToString(
		append(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(b)), b...))
}

func TestHTTPLockRefusesBadInput(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv := c.server(node)
		grant := postJob("").expect(t, srv, 200)
		for _, query := range []string{
			"", "path=/", "path=job", "path=/services/job", "path=/services/job&wait=0s",
			"path=/a&ttl=1h", "path=/a&ttl=1s", "path=/a&ttl=0s", "path=/a&ttl=10", "path=/a&ttl=5.0001s",
			"path=/a&wait=-1s", "path=/a&wait=11m", "path=/a&wait=soon", "path=/a&index=1",
		} {
			lockCall{method: "POST", query: query}.expect(t, srv, 400)
		}
		for _, query := range []string{"path=/services/job", "path=job", "path=/"} {
			lockCall{method: "GET", query: query}.expect(t, srv, 400)
		}
		lockCall{method: "POST", query: "path=/a", body: strings.Repeat("x", 4097)}.expect(t, srv, 413)
		other := lockCall{method: "POST", query: "path=/a", body: strings.Repeat("x", 4096)}.
			expect(t, srv, 200)
		names, err := data.Children(t.Context(), c.Node(0), "/a")
		mustDo(t, "list /a", err)
		lockCall{method: "POST", query: "path=/a/" + names[0]}.expect(t, srv, 400)

		for name, handle := range map[string]string{
			"missing": "", "another path's": other.Handle, "truncated": grant.Handle[:len(grant.Handle)-4],
			"short":          editHandle(t, grant.Handle, func(b []byte) []byte { return b[:31] }),
			"wrong password": editHandle(t, grant.Handle, func(b []byte) []byte { b[0]++; return b }),
			"zero TTL":       editHandle(t, grant.Handle, func(b []byte) []byte { clear(b[24:32]); return b }),
		} {
			for _, method := range []string{"PUT", "DELETE"} {
				r := lockCall{method: method, query: jobQuery, handle: handle}.send(t.Context(), srv)
				if r.status != 400 || handle != "" && strings.Contains(r.text, handle) {
					t.Errorf("%s with a %s handle = %d %s, want 400 without it", method, name, r.status, r.text)
				}
			}
		}

		// The credentials of one grant, with the znode of another, affect neither.
		mixed := lockCall{method: "PUT", query: "path=/a", handle: editHandle(t, grant.Handle,
			func(b []byte) []byte { return append(b[:32], "/a/"+names[0]...) })}
		mixed.expect(t, srv, 410)
		mixed.method = "DELETE"
		mixed.expect(t, srv, 204)
		grant.then("PUT").expect(t, srv, 200)
		other.then("PUT").expect(t, srv, 200)
	})
}

func TestHTTPLockOnReadonlyRouteIsReadLinearizably(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		const query = "path=/config/job"
		c.SetLatency(time.Millisecond, 20*time.Millisecond)
		for range 10 {
			grant := lockCall{method: "POST", query: query}.expect(t, c.server(c.leader), 200)
			grant.then("PUT").expect(t, c.server(node), 200)
			lockCall{method: "GET", query: query}.expect(t, c.server(node), 200)
			grant.then("DELETE").expect(t, c.server(c.leader), 204)
			lockCall{method: "GET", query: query}.expect(t, c.server(node), 404)
		}
	})
}

func TestHTTPLockSurvivesRoleChangeInFleet(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		network := simnet.New(1)
		all, stop := startServedFleet(t, network)
		defer stop()
		call := postJob("&ttl=40s")
		call.user = "write"
		grant := call.expect(t, all[3].srv, 200)
		grant.then("PUT").expect(t, all[0].srv, 200)

		network.Down(all[0].host)
		polltest.Until(t, "the instance has a vote", time.Second, 30*time.Minute, func() bool {
			if r := grant.then("PUT").send(t.Context(), all[3].srv); r.status != 503 {
				r.expect(t, 200)
			}
			return all[3].Status().Role == coord.Voter
		})
		grant.then("PUT").expect(t, all[3].srv, 200)
		grant.then("DELETE").expect(t, all[3].srv, 204)
		call.expect(t, all[3].srv, 200)
	})
}

func TestStoppingServerWithdrawsHTTPWaiters(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		all, stop := startServedFleet(t, simnet.New(1))
		defer stop()
		call := postJob("")
		call.user = "write"
		grant := call.expect(t, all[3].srv, 200)
		reply := startWaiter(t.Context(), t, call, all[3].srv, all[0])

		mustDo(t, "close the server", all[3].srv.Close())
		all[3].Abort()
		if r := (<-reply).expect(t, 503); !strings.Contains(r.text, "stopping") {
			t.Errorf("response = %s, want it to report the stop", r.text)
		}
		if n := contenders(t, all[0]); n != 1 {
			t.Errorf("contenders = %d, want only the holder", n)
		}
		grant.then("PUT").expect(t, all[0].srv, 200)
	})
}

func TestEndedHTTPLockIsLostImmediatelyAtEveryServer(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		grant := postJob("&ttl=40s").expect(t, c.server(node), 200)
		id, err := strconv.ParseUint(getJob.expect(t, c.server(node), 200).Session, 0, 64)
		mustDo(t, "parse the session ID", err)
		c.end(c.other, tiers.SessionID(id))
		for i := range 5 {
			grant.then("PUT").expect(t, c.server(i), 410)
			grant.then("DELETE").expect(t, c.server(i), 204)
		}
		postJob("&wait=0s").expect(t, c.server(node), 409) // the lease has not run out
	})
}

func TestEndedHTTPWaiterIsAdvisedToRepeatItsRequest(t *testing.T) {
	t.Parallel()
	withEndingCluster(t, "member", func(t *testing.T, c *endingCluster) {
		member := c.Node(c.follower)
		holder := c.open(c.follower)
		c.acquire(holder, jobLock)
		reply := startWaiter(t.Context(), t, postJob(""), c.server(c.follower), member)
		for _, s := range member.SessionList() {
			if s.ID != holder.ID() && len(s.Ephemerals) > 0 && tiers.AtOrBelow(s.Ephemerals[0], jobLock) {
				c.end(c.other, s.ID)
			}
		}
		if r := (<-reply).expect(t, 503); !strings.Contains(r.text, "repeat the request") {
			t.Errorf("response = %s, want the advice to repeat the request", r.text)
		}
	})
}

func TestLowerMaxSessionTimeoutShortensSessionsButNotHTTPLocks(t *testing.T) {
	withSimulatedNetwork(t, func(t *testing.T, network *simnet.Net) {
		cfg := coord.Config{
			Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:7400", Network: network.Host("127.0.0.1"),
		}
		open := func() (*Server, *coord.Node) {
			srv, err := Listen(Config{})
			mustDo(t, "create a server", err)
			node, err := srv.OpenNode(t.Context(), cfg)
			mustDo(t, "open a member", err)
			mustDo(t, "wait for the member", node.Ready(t.Context()))
			return srv, node
		}
		srv, node := open()
		grant := postJob("&ttl=40s").expect(t, srv, 200)
		other := lockCall{method: "POST", query: "path=/a&ttl=40s"}.expect(t, srv, 200)
		owner, err := node.Sessions().Open(t.Context(), 40*time.Second, func(error) {})
		mustDo(t, "open a session", err)
		_, err = node.Tier().Submit(t.Context(), tiers.Txn{Session: owner.ID, Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/e", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		}}).Wait(t.Context())
		mustDo(t, "create an ephemeral znode", err)
		mustDo(t, "close the server", srv.Close())

		cfg.MaxSessionTimeout = 10 * time.Second
		srv, node = open()
		defer srv.Close()
		polltest.Until(t, "the maximum applies", 100*time.Millisecond, 30*time.Second,
			func() bool { return node.Settings().MaxSessionTimeout == cfg.MaxSessionTimeout })
		resumed, err := node.Sessions().Attach(t.Context(), owner.ID, owner.Password[:], owner.Timeout,
			func(error) {})
		mustDo(t, "resume the session", err)
		if resumed.Timeout != cfg.MaxSessionTimeout {
			t.Errorf("timeout of the resumed session = %v, want %v", resumed.Timeout, cfg.MaxSessionTimeout)
		}
		other.then("DELETE").expect(t, srv, 204)

		// If the response to this renewal were lost, the client would rely on its previous lease.
		grant.then("PUT").expect(t, srv, 400)
		postJob("&wait=1m").expect(t, srv, 200)
		if early := time.Until(grant.until); early > 0 {
			t.Errorf("the lock passed on %v before the client's deadline", early)
		}
	})
}

func TestHTTPRenewalAboveMaxSessionTimeoutIsRefused(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		grant := postJob("").expect(t, c.server(node), 200)
		grant.Handle = editHandle(t, grant.Handle, func(b []byte) []byte {
			binary.BigEndian.PutUint64(b[24:], uint64(time.Hour))
			return b
		})
		grant.then("PUT").expect(t, c.server(node), 400)
		grant.then("DELETE").expect(t, c.server(node), 204)
	})
}
