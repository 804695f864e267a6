//go:build foreign && linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// inNamespacesEnv is set in the environment of a test that rerunInNamespaces has started.
const inNamespacesEnv = "E2E_IN_NAMESPACES"

// The addresses of the DNS servers, other than Strata, in the test's network namespace.
const dnsmasqAddr, unboundAddr, siteDNSAddr = "127.0.0.1", "127.0.0.2", "127.0.0.3"

// TestDNSManual runs the configurations in docs/discovery-dns.md, unmodified, against the real
// programs. It requires root, haproxy, nginx, dnsmasq and unbound.
func TestDNSManual(t *testing.T) {
	if os.Getenv(inNamespacesEnv) == "" || os.Getpid() != 1 {
		rerunInNamespaces(t)
		return
	}
	site := startDNSSite(t)
	t.Run("resolvers", site.testResolvers)
	t.Run("nginx", site.testNginx)
	t.Run("HAProxy", site.testHAProxy)
	t.Run("HAProxy over UDP", site.testHAProxyOverUDP)
}

// rerunInNamespaces runs the test in new network, mount and PID namespaces. There it can use the
// manual's ports and replace /etc/resolv.conf, and it cannot reach or leave behind anything else.
func rerunInNamespaces(t *testing.T) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "--pid", "--mount-proc",
		"--kill-child", os.Args[0], "-test.v", "-test.timeout=5m", "-test.run=^"+t.Name()+"$")
	cmd.Env = []string{
		inNamespacesEnv + "=1", process.BinaryEnv + "=" + binary,
		"PATH=" + os.Getenv("PATH") + ":/usr/sbin", "TMPDIR=" + os.TempDir(),
	}
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatalf("run in private namespaces: %v", err)
	}
}

// dnsSite is a member, an agent that serves DNS, and the host's dnsmasq.
type dnsSite struct {
	agent      *member
	registered []string // the instance IDs of the service "api"
}

func startDNSSite(t *testing.T) *dnsSite {
	t.Helper()
	resolvConf := filepath.Join(t.TempDir(), "resolv.conf")
	writeFile(t, resolvConf, "nameserver "+dnsmasqAddr+"\nsearch services.strata\n")
	for _, argv := range [][]string{
		{"ip", "link", "set", "lo", "up"}, {"mount", "--bind", resolvConf, "/etc/resolv.conf"},
	} {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", argv, err, out)
		}
	}
	startDnsmasq := func(args ...string) {
		startDaemon(t, "dnsmasq", append(args, "--no-daemon", "--bind-interfaces", "--no-resolv",
			"--no-hosts")...)
	}
	startDnsmasq("--conf-file=/dev/null", "--listen-address="+siteDNSAddr,
		"--local=/site.internal/", "--host-record=web.site.internal,127.2.0.1")
	startDnsmasq("--conf-file="+dnsManualFile(t, "/etc/dnsmasq.d/strata.conf"),
		"--listen-address="+dnsmasqAddr, "--server=/site.internal/"+siteDNSAddr,
		"--stop-dns-rebind", "--rebind-domain-ok=/site.internal/")
	startBackend(t)

	agent := startAgent(t, cluster{startOne(t)}, "--dns-listen=127.0.0.1:8600", "--dns-ttl=1s")
	return &dnsSite{agent: agent}
}

// startBackend starts one listener that serves all instances, and responds with the address that
// was called.
func startBackend(t *testing.T) {
	t.Helper()
	listener, err := net.Listen("tcp", ":9090")
	if err != nil {
		t.Fatal(err)
	}
	backend := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Context().Value(http.LocalAddrContextKey))
	})}
	go backend.Serve(listener)
	t.Cleanup(func() { backend.Close() })
}

// dnsManualFile writes the manual's code block for path to a temporary file, and returns its name.
func dnsManualFile(t *testing.T, path string) string {
	t.Helper()
	page, err := os.ReadFile("../docs/discovery-dns.md")
	_, text, ok := strings.Cut(string(page), "\n# "+path+"\n")
	if !ok {
		t.Fatalf("the manual has no example of %s: %v", path, err)
	}
	text, _, _ = strings.Cut(text, "```")
	file := filepath.Join(t.TempDir(), filepath.Base(path))
	writeFile(t, file, text)
	return file
}

// startDaemon runs a third-party program until the test finishes.
func startDaemon(t *testing.T, program string, args ...string) *process.Process {
	t.Helper()
	return process.StartForTest(t, exec.Command(program, args...), process.Options{})
}

// request sends a request for an instance to the agent's HTTP API.
func (s *dnsSite) request(t *testing.T, method, instance, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method,
		"http://"+s.agent.Admin+"/v1/services/"+instance, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode >= 300 {
		t.Fatalf("%s %s: %s: %s", method, instance, resp.Status, text)
	}
}

func (s *dnsSite) register(t *testing.T, service string, weight float64, addrs ...string) {
	t.Helper()
	for _, addr := range addrs {
		s.request(t, http.MethodPut, service+"/"+addr,
			fmt.Sprintf(`{"ttl":"10m","weight":%v}`, weight))
	}
}

// setAPI replaces the instances of the service "api", and gives them weight 1.
func (s *dnsSite) setAPI(t *testing.T, addrs ...string) {
	t.Helper()
	s.register(t, "api", 1, addrs...)
	for _, addr := range s.registered {
		if !slices.Contains(addrs, addr) {
			// Drain first, so that the removal is not mistaken for an expiry.
			s.request(t, http.MethodPut, "api/"+addr, `{"ttl":"10m","state":"draining"}`)
		}
	}
	s.registered = addrs
}

// backendAddrs returns n addresses of the backend.
func backendAddrs(n int) []string {
	addrs := make([]string, n)
	for i := range addrs {
		addrs[i] = fmt.Sprintf("127.1.%d.%d:9090", i/200, i%200+1)
	}
	return addrs
}

// countBackends sends n requests to a proxy and counts the responses by backend address.
func countBackends(proxy string, n int) (map[string]int, error) {
	counts := make(map[string]int)
	for range n {
		resp, err := http.Get("http://" + proxy)
		if err != nil {
			return nil, err
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("%s: %s, %v", proxy, resp.Status, err)
		}
		counts[string(body)]++
	}
	return counts, nil
}

// awaitBackends waits until a proxy uses exactly the given backends.
func awaitBackends(t *testing.T, proxy string, want ...string) {
	t.Helper()
	want = slices.Sorted(slices.Values(want))
	until(t, fmt.Sprintf("%s uses %d backends", proxy, len(want)), func() error {
		counts, err := countBackends(proxy, len(want)+20)
		if got := slices.Sorted(maps.Keys(counts)); err != nil || !slices.Equal(got, want) {
			return fmt.Errorf("%d backends, first %v: %v", len(got), got[:min(len(got), 5)], err)
		}
		return nil
	})
}

func (s *dnsSite) testResolvers(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/unbound.conf", fmt.Sprintf(`server:
  interface: %s
  directory: %q
  chroot: ""
  username: ""
  pidfile: ""
  use-syslog: no
  private-address: 127.0.0.0/8
include: %q
`, unboundAddr, dir, dnsManualFile(t, "/etc/unbound/unbound.conf.d/strata.conf")))
	startDaemon(t, "unbound", "-d", "-c", dir+"/unbound.conf")

	s.register(t, "large", 1, backendAddrs(400)...)
	s.register(t, "named", 1, "web.site.internal:9090")
	s.register(t, "alias", 1, "named.services.strata:9090")
	s.register(t, "mixed", 1, "web.site.internal:9090", "127.1.0.1:9090", "[::1]:9090")
	sizes := map[string]int{"large": 400, "named": 1, "alias": 1, "mixed": 3}

	for _, server := range []string{dnsmasqAddr, unboundAddr} {
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server+":53")
		}
		resolver := &net.Resolver{PreferGo: true, Dial: dial}
		for service, want := range sizes {
			until(t, server+" resolves "+service, func() error {
				const domain = "services.strata."
				addrs, err := resolver.LookupHost(t.Context(), service+"."+domain)
				_, srv, srvErr := resolver.LookupSRV(t.Context(), service, "udp", domain)
				if len(addrs) != want || len(srv) != want {
					return fmt.Errorf("%d addresses (%v) and %d SRV records (%v), want %d",
						len(addrs), err, len(srv), srvErr, want)
				}
				return nil
			})
		}
	}
	for service, want := range sizes { // the C library, with the search domain
		out, err := exec.Command("getent", "--no-addrconfig", "ahosts", service).CombinedOutput()
		if got := strings.Count(string(out), "STREAM"); got != want {
			t.Errorf("getent %s: %d addresses, want %d: %v", service, got, want, err)
		}
	}
}

func (s *dnsSite) testNginx(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/nginx.conf", fmt.Sprintf(`daemon off;
master_process off;
pid %[1]s/nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path %[1]s/body;
  proxy_temp_path %[1]s/proxy;
  fastcgi_temp_path %[1]s/fastcgi;
  uwsgi_temp_path %[1]s/uwsgi;
  scgi_temp_path %[1]s/scgi;
  include %[2]s;
}
`, dir, dnsManualFile(t, "/etc/nginx/conf.d/api.conf")))
	addrs := backendAddrs(40) // too many for nginx's 512-byte UDP limit
	s.setAPI(t, addrs...)
	startDaemon(t, "nginx", "-e", "stderr", "-c", dir+"/nginx.conf")
	// nginx starts each request at a random address, so it takes more requests to reach all.
	seen := make(map[string]int)
	until(t, "nginx uses all instances", func() error {
		counts, err := countBackends("127.0.0.1:8001", 100)
		if maps.Copy(seen, counts); len(seen) != len(addrs) {
			return fmt.Errorf("%d backends: %v", len(seen), err)
		}
		return nil
	})
	s.setAPI(t, "web.site.internal:9090")
	awaitBackends(t, "127.0.0.1:8001", "127.2.0.1:9090")
}

func (s *dnsSite) testHAProxy(t *testing.T) {
	const proxy = "127.0.0.1:8000"
	addrs := backendAddrs(400)
	s.setAPI(t, slices.Concat(addrs, []string{"web.site.internal:9090", "[::1]:9090"})...)
	haproxy := startDaemon(t, "haproxy", "-db", "-f", dnsManualFile(t, "/etc/haproxy/haproxy.cfg"))
	awaitBackends(t, proxy, slices.Concat(addrs, []string{"127.2.0.1:9090", "[::1]:9090"})...)
	s.expectSteadyHAProxy(t, haproxy)

	heavy, normal, canary := addrs[0], addrs[1], addrs[2]
	s.setAPI(t, heavy, normal, canary)
	s.register(t, "api", 2, heavy)
	s.register(t, "api", 0.01, canary)
	until(t, "HAProxy applies the weights", func() error {
		got, err := countBackends(proxy, 602)
		if len(got) != 3 || got[canary] > 3 || got[heavy] < 395 || got[heavy] > 405 {
			return fmt.Errorf("%d backends got %d, %d and %d requests, want 400, 200 and 2: %v",
				len(got), got[heavy], got[normal], got[canary], err)
		}
		return nil
	})

	s.setAPI(t)
	until(t, "HAProxy removes the last instances", func() error {
		if _, err := countBackends(proxy, 1); !strings.Contains(fmt.Sprint(err), "503") {
			return fmt.Errorf("want status 503, got %v", err)
		}
		return nil
	})
}

// Loopback clients get large UDP responses, so HAProxy's common configuration works too.
func (s *dnsSite) testHAProxyOverUDP(t *testing.T) {
	file := dnsManualFile(t, "/etc/haproxy/haproxy.cfg")
	config, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	overUDP := strings.NewReplacer("tcp@", "", " maxconn 16", "", "65535", "8192")
	writeFile(t, file, overUDP.Replace(string(config)))
	addrs := backendAddrs(40)
	s.setAPI(t, addrs...)
	until(t, "the instances are in DNS", func() error {
		_, srv, err := net.LookupSRV("api", "tcp", "services.strata.")
		if len(srv) != len(addrs) {
			return fmt.Errorf("%d SRV records: %v", len(srv), err)
		}
		return nil
	})
	haproxy := startDaemon(t, "haproxy", "-db", "-f", file)
	awaitBackends(t, "127.0.0.1:8000", addrs...)
	s.expectSteadyHAProxy(t, haproxy)
}

// expectSteadyHAProxy waits for several DNS queries and checks that they take no server down.
func (s *dnsSite) expectSteadyHAProxy(t *testing.T, haproxy *process.Process) {
	t.Helper()
	start, seen := len(haproxy.Log()), make(map[string]bool)
	until(t, "HAProxy repeats its query", func() error {
		metrics, err := s.agent.Get("/metrics")
		_, count, ok := strings.Cut(metrics, `strata_dns_answers_total{code="NOERROR"`)
		if ok {
			count, _, _ = strings.Cut(count, "\n")
			seen[count] = true
		}
		if len(seen) < 4 {
			return fmt.Errorf("response counts %v: %v", seen, err)
		}
		return nil
	})
	if text := haproxy.Log()[start:]; strings.Contains(text, "DOWN") {
		t.Errorf("HAProxy took servers down:\n%s", process.Tail(text, 5))
	}
}
