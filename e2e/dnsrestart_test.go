//go:build foreign && linux

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// TestHAProxyKeepsServersAcrossAgentRestarts runs the HAProxy configuration in
// docs/discovery-dns.md, unmodified. It requires root and haproxy.
func TestHAProxyKeepsServersAcrossAgentRestarts(t *testing.T) {
	if os.Getenv(inNamespacesEnv) == "" || os.Getpid() != 1 {
		rerunInNamespaces(t)
		return
	}
	const proxy, agentDNS = "127.0.0.1:8000", "127.0.0.1:8600"
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("bring up the loopback interface: %v: %s", err, out)
	}
	startBackend(t)
	one := newMember(t, "one", "--bind", freePort(t))
	one.StartForTest(t)
	one.waitReady(t)
	set := func(path, value string) {
		t.Helper()
		cmd := exec.Command(binary, "set", path, value)
		cmd.Env = append(os.Environ(), "STRATA_MEMBERS="+one.Bind)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("set %s: %v: %s", path, err, out)
		}
	}
	addrs := backendAddrs(4)
	for _, addr := range addrs[:3] {
		set("/services/api/"+addr, "")
	}
	set("/config/a", "1")

	// One agent's directory will have only the configuration, and another's the service.
	withoutService := []string{"--dir", t.TempDir(), "--mirror", "/config"}
	withService := []string{"--dir", t.TempDir(), "--mirror", "/services"}
	for _, args := range [][]string{withoutService, withService} {
		a := startAgent(t, cluster{one}, args...)
		until(t, "the agent has filled its cache", func() error {
			status, err := a.Get("/v1/status")
			if err != nil || strings.Contains(status, `"staleness_ms": null`) {
				return fmt.Errorf("status %s: %v", status, err)
			}
			return nil
		})
		a.signal(t, syscall.SIGTERM)
	}

	agent := startAgent(t, cluster{one}, "--dns-listen", agentDNS)
	restart := func(sig syscall.Signal, args ...string) {
		t.Helper()
		if agent.Running() {
			agent.signal(t, sig)
		}
		agent = &member{Name: "agent", Program: binary, Args: slices.Concat(
			[]string{"agent", "--members", one.Bind, "--dns-listen", agentDNS}, freeListeners, args)}
		agent.StartForTest(t)
	}
	haproxy := startDaemon(t, "haproxy", "-db", "-f", dnsManualFile(t, "/etc/haproxy/haproxy.cfg"))
	awaitBackends(t, proxy, addrs[:3]...)
	logStart := len(haproxy.Log())

	// The default period exceeds "hold other" plus the time to resolve. The long one exceeds the
	// default of "hold timeout".
	const period, longPeriod = 6 * time.Second, 35 * time.Second
	expectServers := func(state string, d time.Duration) {
		t.Helper()
		for start := time.Now(); time.Since(start) < d; time.Sleep(100 * time.Millisecond) {
			counts, err := countBackends(proxy, 3)
			if log := haproxy.Log()[logStart:]; len(counts) != 3 || strings.Contains(log, "DOWN") {
				t.Fatalf("%s, after %v: backends = %v, %v, want all 3\n%s",
					state, time.Since(start), counts, err, log)
			}
		}
	}
	expectCode := func(state string, want int) {
		t.Helper()
		q := new(dns.Msg).SetQuestion("_api._tcp.services.strata.", dns.TypeSRV)
		m, _, err := (&dns.Client{Timeout: 3 * time.Second}).Exchange(q, agentDNS)
		if err != nil || m.Rcode != want {
			t.Errorf("%s: response = %v, %v, want %s", state, m, err, dns.RcodeToString[want])
		}
	}
	expect := func(state string, code int) {
		t.Helper()
		until(t, "the agent's DNS port is open", func() error {
			conn, err := net.Dial("tcp", agentDNS)
			if err != nil {
				return err
			}
			return conn.Close()
		})
		expectServers(state, period)
		expectCode(state, code)
	}

	restart(syscall.SIGTERM)
	expect("after a quick restart", dns.RcodeSuccess)
	one.pause(t)
	restart(syscall.SIGKILL)
	expect("waiting for a silent member", dns.RcodeServerFailure)
	restart(syscall.SIGTERM, withoutService...)
	expect("offline without the service, and with a silent member", dns.RcodeServerFailure)
	one.signal(t, syscall.SIGKILL)
	restart(syscall.SIGTERM, withoutService...)
	expect("offline without the service", dns.RcodeServerFailure)
	restart(syscall.SIGTERM, withService...)
	expect("offline with the service", dns.RcodeSuccess)
	agent.signal(t, syscall.SIGTERM)
	expectServers("while the agent is down", longPeriod)
	restart(syscall.SIGTERM)
	expect("waiting for a member that is down", dns.RcodeServerFailure)

	one.StartForTest(t)
	one.waitReady(t)
	expectServers("after the member has returned", period)
	set("/services/api/"+addrs[3], "")
	awaitBackends(t, proxy, addrs...)
}
