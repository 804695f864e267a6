package server

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// describedCluster is a simulation of three members whose admin APIs and JSON logs a test can read.
type describedCluster struct {
	simulation
	t       testing.TB
	servers sync.Map // by node

	mu  sync.Mutex
	log bytes.Buffer
}

func newDescribedCluster(t testing.TB) *describedCluster {
	c := &describedCluster{t: t}
	c.Cluster = seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.Logger, cfg.Tag = slog.New(slog.NewJSONHandler(c, nil)), "embedded"
		cfg.MaxSessionTimeout = time.Hour
	}))
	for i := range 3 {
		c.serve(i, func() Node { return c.Node(i) })
	}
	<-time.After(2 * time.Second) // until the members have found each other
	return c
}

func (c *describedCluster) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(b)
}

func (c *describedCluster) serve(i int, node func() Node) {
	network, addr := c.Network(i), c.Host(i)+simulatedClientPort
	c.Go(i, func(ctx context.Context) {
		s, err := Listen(Config{Admin: AdminConfig{Loopback: "all"}})
		if err == nil {
			defer s.Close()
			s.zkListener, err = network.Listen(addr)
		}
		if err == nil {
			err = s.adopt(node())
		}
		if err != nil && ctx.Err() == nil {
			c.t.Errorf("serve node %d: %v", i, err)
		}
		c.servers.Store(i, s)
		<-ctx.Done()
	})
}

func (c *describedCluster) addAgent(configure func(*agent.Config)) int {
	i := c.AddAgent(configure)
	c.serve(i, func() Node { return c.Agent(i) })
	<-time.After(time.Second)
	return i
}

func (c *describedCluster) request(node int, method, target, body string) *httptest.ResponseRecorder {
	s, _ := c.servers.Load(node)
	local := context.WithValue(c.t.Context(), http.LocalAddrContextKey, new(net.UnixAddr))
	w := httptest.NewRecorder()
	s.(*Server).AdminHandler().ServeHTTP(w,
		httptest.NewRequestWithContext(local, method, "http://localhost"+target, strings.NewReader(body)))
	return w
}

func (c *describedCluster) get(node int, target string, into any) {
	c.t.Helper()
	w := c.request(node, "GET", target, "")
	if err := json.Unmarshal(w.Body.Bytes(), into); err != nil {
		c.t.Fatalf("GET %s = %d %s, want JSON", target, w.Code, w.Body)
	}
}

func (c *describedCluster) list(node int, query string) (list api.SessionList) {
	c.t.Helper()
	c.get(node, "/v1/sessions?"+query, &list)
	return list
}

// summarize formats the fields of a session that do not depend on timing or ports.
func summarize(s *api.Session) string {
	host := func(address string) string {
		ip, _, _ := net.SplitHostPort(address)
		return ip
	}
	watches := "?"
	if s.Watches != nil {
		watches = fmt.Sprint(*s.Watches)
	}
	return fmt.Sprintf("client=%s %v tag=%s %s agent=%s relay=%s watches=%s %v", host(s.Client),
		s.Identities(), s.Tag, s.Member, host(s.Agent), host(s.Relay), watches, s.Ephemerals)
}

// await waits until a query lists exactly one session, with the given summary.
func (c *describedCluster) await(node int, query, format string, args ...any) api.SessionList {
	c.t.Helper()
	var list api.SessionList
	want := fmt.Sprintf(format, args...)
	polltest.UntilNoError(c.t, query, 200*time.Millisecond, 5*time.Second, func() error {
		list = c.list(node, query)
		if list.Count != 1 {
			return fmt.Errorf("sessions = %+v, want one", list)
		}
		if got := summarize(&list.Sessions[0]); got != want {
			return fmt.Errorf("session = %s, want %s", got, want)
		}
		return nil
	})
	return list
}

// expired returns the sum of the members' expiry counters.
func (c *describedCluster) expired(members ...int) (sum int) {
	for _, i := range members {
		_, rest, found := strings.Cut(c.request(i, "GET", "/metrics", "").Body.String(),
			"\nstrata_sessions_expired_total ")
		n := 0
		if _, err := fmt.Sscan(rest, &n); !found || err != nil {
			c.t.Fatalf("member %d exports no strata_sessions_expired_total", i)
		}
		sum += n
	}
	return sum
}

// logged returns the log records that contain text.
func (c *describedCluster) logged(text string) (lines []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for line := range strings.Lines(c.log.String()) {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

func addAuth(t *testing.T, conn *zkclient.Conn, scheme, credential string) {
	t.Helper()
	record := jute.AppendBuffer(jute.AppendBuffer(make([]byte, 4), []byte(scheme)), []byte(credential))
	done := make(chan zkclient.Reply, 1)
	conn.Send(jute.OpAuth, record, func(r zkclient.Reply) { done <- r })
	if r := <-done; !r.OK() {
		t.Fatalf("addauth %s = %v, want success", scheme, &r)
	}
}

func idOf(conn *zkclient.Conn) string { return tiers.SessionID(conn.Session().ID).String() }

func TestSessionsDescribeZooKeeperClients(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		direct := c.addAgent(func(cfg *agent.Config) {
			cfg.Members = []string{c.Host(1) + simulatedPeerPort}
			cfg.Listen = c.Host(3) + simulatedPeerPort
		})
		relayed := c.addAgent(func(cfg *agent.Config) {
			cfg.Members = []string{c.Host(direct) + simulatedPeerPort}
		})
		for node, via := range map[int]string{
			1:       "agent= relay=",
			direct:  fmt.Sprintf("agent=%s relay=", c.Host(direct)),
			relayed: fmt.Sprintf("agent=%s relay=%s", c.Host(relayed), c.Host(direct)),
		} {
			conn, path := c.connect(t, node, zkclient.Session{}), fmt.Sprint("/held", node)
			c.await(0, "id="+idOf(conn), "client=%s [] tag= m1 %s watches=0 []", c.Host(node), via)
			wantCode(t, conn, createOp(path, true), jute.CodeOK)
			wantCode(t, conn, jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true}, jute.CodeOK)
			addAuth(t, conn, "digest", "ann:secret")
			addAuth(t, conn, "digest", "bob:secret")
			addAuth(t, conn, "tag", "shop")
			c.await(0, "path="+path, "client=%s [digest:ann digest:bob] tag=shop m1 %s watches=1 [%s]",
				c.Host(node), via, path)
		}
		for query, want := range map[string]int{
			"identity=bob": 3, "identity=secret": 0, "tag=shop&member=m1": 3, "tag=shop&member=m0": 0,
			"tag=shop&client=" + c.Host(relayed): 1, "tag=shop&client=10.0.0.0/8": 3,
			"tag=shop&agent=" + c.Host(direct): 2, "path=/held": 0, "path=/": 3,
		} {
			if list := c.list(2, query); list.Count != want || len(list.Sessions) != want {
				t.Errorf("%s matches %d and lists %d, want %d", query, list.Count, len(list.Sessions), want)
			}
		}
		if list := c.list(2, "tag=shop&limit=2"); list.Count != 3 || len(list.Sessions) != 2 {
			t.Errorf("limit=2 lists %d of %d sessions, want 2 of 3", len(list.Sessions), list.Count)
		}
		for _, query := range []string{"id=xyz", "limit=0", "limit=1001", "client=a", "path=a", "tags=a"} {
			if w := c.request(0, "GET", "/v1/sessions?"+query, ""); w.Code != http.StatusBadRequest {
				t.Errorf("%s = %d %s, want 400", query, w.Code, w.Body)
			}
		}
		if w := c.request(direct, "GET", "/v1/sessions", ""); !strings.Contains(w.Body.String(), "to a member") {
			t.Errorf("an agent responded %d %s, want a referral to a member", w.Code, w.Body)
		}
	})
}

func TestSessionsDescribeGoClients(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		a := c.addAgent(func(cfg *agent.Config) {
			cfg.Members, cfg.Tag = []string{c.Host(1) + simulatedPeerPort}, "billing"
		})
		member := c.Agent(a).Member()
		firstUser := traffic.WithTag(t.Context(), "one request")
		for path, node := range map[string]lock.Node{"/locks/m": c.Node(2), "/locks/a": c.Agent(a)} {
			if _, err := lock.New(node, path).Acquire(firstUser); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(time.Second)
		var locks api.LockList
		c.get(0, "/v1/locks", &locks)
		var got []string
		for _, l := range locks.Locks {
			h := l.Holders[0]
			got = append(got, summarize(&api.Session{Description: h.Description, Member: h.Member}))
		}
		want := []string{
			fmt.Sprintf("client=%s [] tag=billing %s agent=%[1]s relay= watches=? []", c.Host(a), member),
			fmt.Sprintf("client=%s [] tag=embedded m2 agent= relay= watches=? []", c.Host(2)),
		}
		if !slices.Equal(got, want) {
			t.Errorf("holders = %q, want %q", got, want)
		}
		if w := c.request(1, "PUT", "/v1/services/api/one", `{"address": "10.0.0.9:80"}`); w.Code >= 300 {
			t.Fatalf("register an instance: %d %s", w.Code, w.Body)
		}
		c.await(0, "path=/services",
			"client=%s [] tag=HTTP registrations m1 agent= relay= watches=? [/services/api/one]", c.Host(1))
	})
}

func TestDescriptionFollowsMovedSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		a := c.addAgent(func(*agent.Config) {})
		first := c.connect(t, 0, zkclient.Session{})
		wantCode(t, first, createOp("/held", true), jute.CodeOK)
		addAuth(t, first, "digest", "ann:secret")
		first.Close()
		second := c.connect(t, a, first.Session())
		addAuth(t, second, "digest", "bob:secret")
		const want = "client=%s [digest:bob] tag= %s agent=%[1]s relay= watches=0 [/held]"
		host := c.Agent(a).Member()
		c.await(0, "path=/held", want, c.Host(a), host)
		down := int(host[1] - '0')
		c.Crash(down)
		polltest.Until(t, "the agent fails over", 100*time.Millisecond, time.Minute, func() bool {
			return !slices.Contains([]string{"", host}, c.Agent(a).Member())
		})
		c.await((down+1)%3, "path=/held", want, c.Host(a), c.Agent(a).Member())
	})
}

func TestSessionsHidePathsThatCallerMayNotRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		conn := c.connect(t, 1, zkclient.Session{})
		addAuth(t, conn, "digest", "ann:secret")
		private := func(op jute.NodeOp) jute.NodeOp {
			op.ACL = []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "auth", Valid: true}}}
			return op
		}
		for _, op := range []jute.NodeOp{
			private(createOp("/dir", false)), createOp("/dir/open", true),
			private(createOp("/closed", true)), createOp("/open", true),
		} {
			wantCode(t, conn, op, jute.CodeOK)
		}
		list := c.await(0, "id="+idOf(conn),
			"client=%s [digest:ann] tag= m1 agent= relay= watches=0 [/open]", c.Host(1))
		if n := list.Sessions[0].EphemeralCount; n != 3 {
			t.Errorf("ephemeral_count = %d, want 3", n)
		}
		for _, path := range []string{"/dir", "/dir/open", "/closed"} {
			if n := c.list(0, "path="+path).Count; n != 0 {
				t.Errorf("the unreadable path %s matches %d sessions, want none", path, n)
			}
		}
	})
}

func TestClientOfCrashedMemberIsListedAndLogged(t *testing.T) {
	longtest.Slow(t)
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		conn := c.connect(t, 2, zkclient.Session{Timeout: 30 * time.Second})
		wantCode(t, conn, createOp("/held", true), jute.CodeOK)
		<-time.After(time.Second)
		addAuth(t, conn, "digest", "ann:secret")
		for i := range 2 { // the other members must receive the description again
			c.Crash(i)
			c.Restart(i)
			<-time.After(8 * time.Second)
		}
		c.Crash(2)
		const want = "client=%s [digest:ann] tag= m2 agent= relay= watches=? [/held]"
		list := c.await(0, "identity=ann", want, c.Host(2))
		if missing := list.Coverage.Missing; len(missing) != 1 || missing[0].Member != "m2" {
			t.Errorf("missing members = %+v, want m2", missing)
		}
		c.Restart(2)
		<-time.After(5 * time.Second)
		if list := c.await(0, "identity=ann", want, c.Host(2)); !list.Coverage.Complete() {
			t.Errorf("coverage after the restart = %+v, want all members", list.Coverage)
		}
		<-time.After(time.Minute)
		lines := c.logged(`"expiring session"`)
		if len(lines) != 1 {
			t.Fatalf("expiry records = %q, want one", lines)
		}
		for _, part := range []string{`"session":"` + idOf(conn), `"client":"` + c.Host(2),
			`"identity":"digest:ann"`, `"host":"m2"`, `"silent":`, `"znodes":["/held"]`} {
			if !strings.Contains(lines[0], part) {
				t.Errorf("the expiry record %s lacks %s", lines[0], part)
			}
		}
		if n := c.expired(0, 1, 2); n != 1 {
			t.Errorf("expired sessions = %d, want 1", n)
		}
	})
}

func TestOnlyExpiredSessionsAreCountedAndLogged(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		reader, closed := c.connect(t, 1, zkclient.Session{}), c.connect(t, 1, zkclient.Session{})
		addAuth(t, reader, "tag", "reader")
		reader.Close()
		wantCode(t, closed, createOp("/held", true), jute.CodeOK)
		closed.Send(jute.OpCloseSession, nil, func(zkclient.Reply) {})
		<-time.After(2 * outageTimeout)
		lines := c.logged(`"session":"` + idOf(reader))
		if len(lines) != 1 || !strings.Contains(lines[0], `"tag":"reader"`) {
			t.Errorf("records of the local session = %q, want one with its tag", lines)
		}
		if n := c.expired(0, 1, 2); n != 1 {
			t.Errorf("expired sessions = %d, want 1", n)
		}
	})
}

func TestAutoInstanceListsItsOwnSession(t *testing.T) {
	t.Parallel()
	cfg := memberConfig(t)
	cfg.Role, cfg.Voters, cfg.Tag = coord.Auto, 1, "fleet"
	node := openNode(t, cfg)
	srv := start(t, node, Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
	base := "http://" + srv.Addrs().Admin.String()
	held, err := lock.New(node, "/locks/auto").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Release(t.Context()) // Close would wait for it
	await(t, base+"/v1/sessions?path=/locks",
		`^200.*"client":"127.0.0.1:\d+","tag":"fleet".*"member":"one-.*"/locks/auto/`)
}

func TestListingMarksSessionThatAdministratorHasEnded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		if _, err := lock.New(c.Node(1), "/locks/stuck").Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := c.list(0, "path=/locks/stuck").Sessions
		if len(before) != 1 || before[0].Ending {
			t.Fatalf("sessions = %+v, want one that is not ending", before)
		}
		id, err := api.ParseSessionID(before[0].ID)
		if err == nil {
			_, err = c.Node(0).EndSession(t.Context(), id, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		if after := c.list(0, "id="+before[0].ID).Sessions; len(after) != 1 || !after[0].Ending {
			t.Errorf("sessions after EndSession = %+v, want one that is ending", after)
		}
		var locks api.LockList
		c.get(0, "/v1/locks", &locks)
		if len(locks.Locks) != 1 || !locks.Locks[0].Holders[0].Ending {
			t.Errorf("locks after EndSession = %+v, want one whose holder is ending", locks.Locks)
		}
	})
}

func TestListingWithCrashedMemberTakesLessThanTwoSeconds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		<-time.After(5 * time.Second)
		c.Crash(2)
		for range 20 { // before and after the pings and gossip have noticed the crash
			begun := time.Now()
			missing := c.list(0, "").Coverage.Missing
			if took := time.Since(begun); took > 1500*time.Millisecond || len(missing) != 1 {
				t.Fatalf("the listing took %v and misses %+v, want at most 1.5s and only m2", took, missing)
			}
		}
	})
}

func TestListingCoversDistantMember(t *testing.T) {
	longtest.Slow(t)
	faketime.Test(t, func(t *testing.T) {
		c := newDescribedCluster(t)
		const oneWay = 800 * time.Millisecond
		network := c.Network(0).(*clustertest.Machine).Net
		for i := range 2 {
			network.SetLinkDelay(c.Host(i), c.Host(2), oneWay, oneWay)
			network.SetLinkDelay(c.Host(2), c.Host(i), oneWay, oneWay)
		}
		<-time.After(20 * time.Second)
		for _, member := range []int{0, 2} {
			if coverage := c.list(member, "").Coverage; !coverage.Complete() {
				t.Errorf("coverage at m%d = %+v, want all members", member, coverage)
			}
		}
	})
}
