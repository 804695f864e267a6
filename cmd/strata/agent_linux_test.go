package main

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// Members attribute an agent's clients to the agent's address, even if they connect to the agent
// from another one.
func TestRateLimitOnAgentAddressThrottlesItsClients(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	addrs, stop := startAgent(t, "--members", m.addrs["members"])
	defer stop()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	client, _, err := zk.Connect([]string{addrs["clients"]}, 4*time.Second, zk.WithLogInfo(false),
		zk.WithDialer(func(network, address string, timeout time.Duration) (net.Conn, error) {
			dialer.Timeout = timeout
			return dialer.Dial(network, address)
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if out, code := runCombined("limit", "--client", "127.0.0.1", "--rate", "5", "--admin",
		m.addrs["admin"]); code != 0 {
		t.Fatalf("limit: exit %d, want 0: %s", code, out)
	}
	for held := ""; !strings.Contains(held, "at 127.0.0.9"); { // until the agent has received the limit
		if _, _, err := client.Exists("/"); err != nil {
			t.Fatal(err)
		}
		held, _ = runCombined("limit", "list", "--admin", addrs["admin"])
	}
}
