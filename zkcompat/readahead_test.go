package zkcompat_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// Like kazoo, the client reads no reply until its write has returned. Both directions carry more
// than the socket buffers hold.
func TestClientThatIsBlockedInSendReceivesItsReplies(t *testing.T) {
	t.Parallel()
	const reads, creates = 150, 160
	for name, middle := range map[string]request{
		"waiting delete": requestOf(remove("/value")),
		"full queue":     requestOf(exists("/value", false)),
	} {
		t.Run(name, func(t *testing.T) {
			forEachTransport(t, func(t *testing.T, a *agentServer, c *rawClient, socket net.Conn) {
				if err := socket.(*net.TCPConn).SetWriteBuffer(128 << 10); err != nil {
					t.Fatal(err)
				}
				q := c.createLargeReplies()["getData"]
				want, first := c.recordOf(q), c.xid+1
				b := slices.Concat(c.frames(reads, q), c.frames(1, middle))
				value := func(i int) string { return strings.Repeat(fmt.Sprintf("%4d", i), flowValueSize/4) }
				for i := range creates {
					b = append(b, c.frames(1, requestOf(create(fmt.Sprint("/out", i), value(i))))...)
				}
				c.write(b)

				c.expectRecords(first, reads, want)
				for xid := first + reads; xid <= c.xid; xid++ {
					c.expectReply(xid, jute.CodeOK)
				}
				for i := range creates {
					got := c.recordOf(requestOf(get(fmt.Sprint("/out", i), false)))
					if !strings.Contains(string(got), value(i)) {
						t.Fatalf("/out%d does not have the value of its create", i)
					}
				}
				a.waitFor("the memory is released", func() bool { return a.server.UsedMemory() == 0 })
			}, func(c *testConfig) { c.MaxMemory = 128 << 20 })
		})
	}
}

func TestReadAheadIsBoundedAndKeepsDeleteWaiting(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T, a *agentServer, connect func() *rawClient) {
		other := connect()
		other.do(create("/item", "value"), jute.CodeOK)
		var clients []*rawClient
		for i, want := range []int{flowMemory / 4, flowMemory / 4, 0} {
			c := connect()
			clients = append(clients, c)
			c.pipeline(requestOf(get("/item", false)), requestOf(remove("/item")))
			if err := c.nc.SetWriteDeadline(time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			large := requestOf(set("/", strings.Repeat("x", flowValueSize)))
			if got, _ := c.nc.Write(c.frames(readsToExceed, large)); got != want {
				t.Errorf("the server accepted %d bytes from client %d, want %d", got, i, want)
			}
		}

		for _, c := range clients {
			c.nc.Close()
		}
		time.Sleep(time.Second)
		other.do(exists("/item", false), jute.CodeOK)
		if got := a.server.UsedMemory(); got != 0 {
			t.Errorf("after the disconnections, %d bytes are in use, want 0", got)
		}
	})
}

func TestStalledClientsDoNotKeepAllReadAheadMemory(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T, a *agentServer, connect func() *rawClient) {
		connect().do(create("/item", "value"), jute.CodeOK)
		for range 2 {
			c := connect()
			c.pipeline(requestOf(get("/item", false)), requestOf(remove("/item")))
			if err := c.nc.SetWriteDeadline(time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			large := requestOf(set("/", strings.Repeat("x", flowValueSize)))
			_, _ = c.nc.Write(c.frames(readsToExceed, large)) // blocks at the client's limit
		}

		<-time.After(2 * time.Second)
		if got := a.server.UsedMemory(); got < flowMemory/2 {
			t.Errorf("within five seconds, %d bytes are in use, want both clients' %d", got, flowMemory/2)
		}
		<-time.After(4 * time.Second)
		if got := a.server.UsedMemory(); got == 0 || got >= flowMemory/2 {
			t.Errorf("after five seconds, %d bytes are in use, want one client's %d", got, flowMemory/4)
		}
	})
}
