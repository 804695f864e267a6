package zkcompat_test

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/internal/zkhost"
)

// minority is a simulated server without a quorum, whose cluster has the other voters a and b.
type minority struct {
	*testServer
	dial   zkclient.Dialer
	voters sync.Map // the behavior of each voter's client port, by address
}

const searchTimeout = 30 * time.Second

func newMinority(t *testing.T, a, b string) *minority {
	host := simnet.New(1).Host("10.0.0.1")
	m := &minority{dial: host.Dial}
	m.voters.Store("a:2181", a)
	m.voters.Store("b:2181", b)
	m.testServer = newReadOnlyCapableServer(t, func(c *testConfig) {
		c.Listen.Close()
		var err error
		if c.Listen, err = host.Listen("10.0.0.1:2181"); err != nil {
			t.Fatal(err)
		}
		c.DialMember = m.dialVoter
		c.Info = func() zkhost.Info {
			return zkhost.Info{ID: 1, Membership: "server.1=self:1:2:participant;self:2181\n" +
				"server.2=a:1:2:participant;a:2181\nserver.3=b:1:2:participant;0.0.0.0:2181\n"}
		}
	})
	m.tier.SetReadOnly(true)
	return m
}

func (m *minority) dialVoter(ctx context.Context, addr string) (net.Conn, error) {
	behavior, _ := m.voters.Load(addr)
	switch behavior {
	case "unreachable":
		<-ctx.Done()
		return nil, ctx.Err()
	case "refuses":
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if behavior == "proxy" {
			_ = server.SetDeadline(time.Now().Add(2 * time.Second))
		} else if behavior != "hangs" {
			_, _ = server.Read(make([]byte, 8))
			_, _ = io.WriteString(server, behavior.(string))
		}
		_, _ = io.Copy(io.Discard, server)
	}()
	return client, nil
}

func (m *minority) connect(s zkclient.Session) *zkclient.Conn {
	s.Timeout = searchTimeout
	conn, err := zkclient.Dial(m.t.Context(), m.dial, "10.0.0.1:2181", s)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(conn.Close)
	return conn
}

// disconnectedAfter keeps the clients' sessions alive for d, and counts the closed connections.
func disconnectedAfter(d time.Duration, conns ...*zkclient.Conn) int {
	for range d / time.Second {
		for _, c := range conns {
			c.Send(jute.OpWhoAmI, nil, func(zkclient.Reply) {})
		}
		<-time.After(time.Second)
	}
	return len(slices.DeleteFunc(slices.Clone(conns), func(c *zkclient.Conn) bool {
		return c.Lost() == nil
	}))
}

func TestClientIsDisconnectedOnlyIfQuorumMayExist(t *testing.T) {
	for voters, want := range map[[2]string]int{
		{"hangs", "hangs"}: 0, {"refuses", "hangs"}: 0, {"ro", "unreachable"}: 0, {"null", "ro"}: 0,
		{"unreachable", "unreachable"}: 1, {"refuses", "refuses"}: 1, {"ro", "rw"}: 1,
		{"proxy", "proxy"}: 1,
	} {
		faketime.Test(t, func(t *testing.T) {
			m := newMinority(t, voters[0], voters[1])
			if got := disconnectedAfter(7*time.Second, m.connect(zkclient.Session{})); got != want {
				t.Errorf("with the voters %v, %d clients were disconnected, want %d", voters, got, want)
			}
		})
	}
}

func TestClientIsDisconnectedWhenOtherVotersRegainQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m := newMinority(t, "ro", "ro")
		conn := m.connect(zkclient.Session{})
		before := disconnectedAfter(time.Minute, conn)
		m.voters.Store("b:2181", "rw")
		if after := disconnectedAfter(5*time.Second, conn); before != 0 || after != 1 {
			t.Errorf("disconnected clients = %d and then %d, want 0 and 1", before, after)
		}
	})
}

func TestClientSearchesAgainOnceWhenQuorumAppears(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m := newMinority(t, "refuses", "refuses")
		conn := m.connect(zkclient.Session{})
		for i, step := range []struct {
			voter string
			want  int
		}{{"refuses", 1}, {"refuses", 0}, {"rw", 1}, {"rw", 0}, {"ro", 0}, {"rw", 0}} {
			m.voters.Store("b:2181", step.voter)
			if got := disconnectedAfter(10*time.Second, conn); got != step.want {
				t.Fatalf("step %d: %d clients were disconnected, want %d", i, got, step.want)
			}
			if conn.Lost() != nil {
				conn = m.connect(conn.Session())
			}
		}
	})
}

func TestClientsSearchOneAtATimeAfterFailedSearch(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m := newMinority(t, "unreachable", "unreachable")
		first := m.connect(zkclient.Session{})
		disconnectedAfter(24*time.Second, first)
		conns := []*zkclient.Conn{m.connect(first.Session())}
		for range 3 {
			conns = append(conns, m.connect(zkclient.Session{}))
		}
		// The second client to search does not return.
		for period, want := range []int{0, 1, 1, 3} {
			if got := disconnectedAfter(searchTimeout-time.Second, conns...); got != want {
				t.Errorf("disconnected clients after period %d = %d, want %d", period, got, want)
			}
		}
	})
}

func TestAbandonedHandshakeDoesNotTakeSession(t *testing.T) {
	resume := make(chan struct{}, 1)
	ts := newTestServer(t, func(c *testConfig) {
		c.Ready = func() error {
			<-resume
			return nil
		}
	})
	if !ts.server.HasEventLoops() {
		t.Skip("this platform does not report the state of a TCP connection")
	}
	resume <- struct{}{}
	current, abandoned := ts.connect(), ts.dial()
	q := jute.ConnectRequest{Timeout: 30000, SessionID: current.SessionID, Password: current.Password[:]}
	if _, err := abandoned.nc.Write(zkclient.Frames(q.Append(nil))); err != nil {
		t.Fatal(err)
	}
	if err := abandoned.nc.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	close(resume)
	abandoned.expectClosed()
	current.do(exists("/", false), jute.CodeOK)
}
