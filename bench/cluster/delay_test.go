package cluster

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func TestDelayProxyDelaysBothDirections(t *testing.T) {
	const delay = 20 * time.Millisecond
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			defer conn.Close()
			io.Copy(conn, conn)
		}
	}()
	addr := strings.Replace(echo.Addr().String(), "127.0.0.1", proxyHost, 1)
	proxy, err := startDelayProxy(addr, echo.Addr().String(), delay)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.close()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	start, reply := time.Now(), make([]byte, 4)
	io.WriteString(conn, "ping")
	if _, err := io.ReadFull(conn, reply); err != nil || string(reply) != "ping" {
		t.Fatalf("reply = %q, %v; want ping", reply, err)
	}
	if got := time.Since(start); got < 2*delay {
		t.Errorf("round trip = %v, want at least %v", got, 2*delay)
	}
}
