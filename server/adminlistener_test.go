package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// dialAdmin returns a connection that stays open until the test ends.
func dialAdmin(t *testing.T, addr net.Addr) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestIdleClientsDoNotFillAdminListener(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	limit, kept := adminConnections(), 0
	for i := range limit + 10 {
		c := dialAdmin(t, srv.Addrs().Admin)
		if _, err := io.WriteString(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatalf("request of client %d: %v", i, err)
		}
		r := bufio.NewReader(c)
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatalf("response to client %d: %v", i, err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("status for client %d = %d, want 200", i, resp.StatusCode)
		}
		if !resp.Close {
			kept++
			continue
		}
		if _, err := io.ReadAll(r); err != nil {
			t.Fatalf("read by client %d after its last response = %v, want EOF", i, err)
		}
		c.Close()
	}
	if want := limit * 3 / 8; kept != want {
		t.Errorf("idle connections = %d, want %d of %d", kept, want, limit)
	}
}

func TestStreamsDoNotDisableKeepAlive(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	send := func(request string) *http.Response {
		c := dialAdmin(t, srv.Addrs().Admin)
		if _, err := io.WriteString(c, request+"Host: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("response to %q = %+v, %v, want status 200", request, resp, err)
		}
		t.Cleanup(func() {
			c.Close() // first, because closing the body reads the whole stream
			resp.Body.Close()
		})
		return resp
	}
	for range adminConnections() + 10 {
		send("GET /v1/services/api HTTP/1.1\r\nAccept: text/event-stream\r\n")
	}
	if send("GET /healthz HTTP/1.1\r\n").Close {
		t.Error("the response closes its connection, although none is idle")
	}
}

func TestConnectionWaitsForSlot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := &adminListener{slots: make(chan struct{}, 1), ctx: t.Context()}
		if !l.takeSlot(0) {
			t.Fatal("takeSlot with a free slot = false, want true")
		}
		time.AfterFunc(maxSlotWait/2, func() { <-l.slots })
		if !l.takeSlot(maxSlotWait) {
			t.Error("takeSlot while a slot is freed = false, want true")
		}
		if l.takeSlot(maxSlotWait) {
			t.Error("takeSlot while no slot is freed = true, want false")
		}
	})
}

func TestAdminListenerThatStaysFullEmptiesItsQueueAndWarns(t *testing.T) {
	t.Parallel()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var log clustertest.LogBuffer
	l := newAdminListener(socket, nil, new(certs.Monitor), 1, log.Logger())
	defer l.wait()
	defer l.Close()
	dialAdmin(t, l.Addr())
	admitted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}

	// A wait for each of these would outlast their deadline.
	queued := make([]net.Conn, 100)
	for i := range queued {
		queued[i] = dialAdmin(t, l.Addr())
	}
	for i, c := range queued {
		if _, err := io.ReadAll(c); err != nil {
			t.Fatalf("read queued connection %d: %v, want the listener to close it", i, err)
		}
	}
	if !strings.Contains(log.String(), "admin listener is full") {
		t.Errorf("log = %q, want a warning that the listener is full", log.String())
	}

	admitted.Close()
	admitted.Close() // must not free a second slot
	dialAdmin(t, l.Addr())
	next, err := l.Accept()
	if err != nil {
		t.Fatalf("Accept after a slot was freed = %v, want a connection", err)
	}
	next.Close()
}
