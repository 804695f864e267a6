package server

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// listenIPv6Loopback binds a port of ::1, or skips the test.
func listenIPv6Loopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("the host has no IPv6 loopback address: %v", err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func ipv6AddrOf(srv *Server) string {
	_, port, _ := net.SplitHostPort(srv.Addrs().ZK.String())
	return net.JoinHostPort("::1", port)
}

// createAndRead returns the result of reading a new znode that only 127.0.0.1 may read.
func createAndRead(t *testing.T, addr, path string) error {
	t.Helper()
	c, _, err := zk.Connect([]string{addr}, 30*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	acl := []zk.ACL{{Perms: zk.PermAll, Scheme: "ip", ID: "127.0.0.1"}}
	if _, err := c.Create(path, nil, 0, acl); err != nil {
		t.Fatalf("Create(%s) at %s: %v", path, addr, err)
	}
	_, _, err = c.Get(path)
	return err
}

func TestOnlyAdditionalIPv6SocketCountsAsIPv4Loopback(t *testing.T) {
	t.Parallel()
	listenIPv6Loopback(t)
	node := openNode(t, memberConfig(t))
	both := Config{ZKListen: "127.0.0.1:0", ZK: ZKConfig{AlsoIPv6Loopback: true}}

	srv := start(t, node, both)
	for path, addr := range map[string]string{"/4": srv.Addrs().ZK.String(), "/6": ipv6AddrOf(srv)} {
		if err := createAndRead(t, addr, path); err != nil {
			t.Errorf("Get() at %s = %v, want the ACL to match", addr, err)
		}
	}
	srv.Close()
	if c, err := net.Dial("tcp", ipv6AddrOf(srv)); err == nil {
		c.Close()
		t.Error("::1 accepts connections after Close")
	}

	// A wrapped listener takes the path of systems without event loops.
	srv, err := Listen(both)
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	srv.zkListener = struct{ net.Listener }{srv.zkListener}
	if err := srv.adopt(node); err != nil {
		t.Fatal(err)
	}
	if err := createAndRead(t, ipv6AddrOf(srv), "/goroutine"); err != nil {
		t.Errorf("Get() without event loops = %v, want the ACL to match", err)
	}
	srv.Close()

	srv = start(t, node, Config{ZKListen: "[::1]:0"})
	if err := createAndRead(t, ipv6AddrOf(srv), "/explicit"); err != zk.ErrNoAuth {
		t.Errorf("Get() at a configured ::1 = %v, want ErrNoAuth", err)
	}
}

func TestBothLoopbackAddressesShareConnectionLimit(t *testing.T) {
	t.Parallel()
	listenIPv6Loopback(t)
	srv := start(t, openNode(t, memberConfig(t)),
		Config{ZKListen: "127.0.0.1:0", ZK: ZKConfig{AlsoIPv6Loopback: true, MaxPerAddress: 1}})
	first, _, err := zk.Connect([]string{srv.Addrs().ZK.String()}, 30*time.Second,
		zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, _, err := first.Exists("/"); err != nil {
		t.Fatal(err)
	}

	second, err := net.Dial("tcp", ipv6AddrOf(srv))
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	io.WriteString(second, "ruok")
	if response, _ := io.ReadAll(second); len(response) > 0 {
		t.Errorf("ruok at ::1 = %q, want the connection to be rejected", response)
	}
}

func TestIPv6LoopbackIsOptional(t *testing.T) {
	t.Parallel()
	_, port, _ := net.SplitHostPort(listenIPv6Loopback(t).Addr().String())
	var log strings.Builder
	srv, err := Listen(Config{ZKListen: "127.0.0.1:" + port, ZK: ZKConfig{AlsoIPv6Loopback: true},
		Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil && strings.Contains(err.Error(), "Config.ZKListen 127.0.0.1") {
		t.Skipf("another process has the IPv4 port: %v", err)
	} else if err != nil {
		t.Fatalf("Listen() = %v, want it to ignore the busy IPv6 port", err)
	}
	srv.Close()
	if !strings.Contains(log.String(), "may reach another server") {
		t.Errorf("log = %q, want a warning about the busy port", &log)
	}
}

func TestIPv6LoopbackNeedsIPv4Loopback(t *testing.T) {
	for _, addr := range []string{"", ":2181", "10.0.0.1:2181"} {
		if (Config{ZKListen: addr, ZK: ZKConfig{AlsoIPv6Loopback: true}}).Validate() == nil {
			t.Errorf("Validate() with ZKListen %q = nil, want an error", addr)
		}
	}
}
