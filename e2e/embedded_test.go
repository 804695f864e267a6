//go:build foreign

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// TestEmbeddedServer runs examples/server, and uses it with the CLI, HTTP, DNS and kazoo.
func TestEmbeddedServer(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "server")
	if out, err := run("go", "build", "-o", program, "../examples/server"); err != nil {
		t.Fatalf("build the example: %v\n%s", err, out)
	}
	bind, zk, admin, dns := freePort(t), freePort(t), freePort(t), freePort(t)
	cmd := exec.Command(program, "-bind", bind, "-zk", zk, "-admin", admin, "-dns", dns)
	cmd.Dir = dir
	example := process.StartForTest(t, cmd, process.Options{})

	expect := func(description string, get func() (string, error), want ...string) {
		t.Helper()
		until(t, description, func() error {
			got, err := get()
			for _, w := range want {
				if err == nil && !strings.Contains(got, w) {
					err = fmt.Errorf("%q is missing", w)
				}
			}
			if err != nil {
				return fmt.Errorf("%w in:\n%s", err, got)
			}
			return nil
		})
	}
	strata := func(args ...string) func() (string, error) {
		return func() (string, error) { return run(binary, args...) }
	}
	request := func(method, path, body string) func() (string, error) {
		return func() (string, error) {
			r, _ := http.NewRequest(method, "http://"+admin+path, strings.NewReader(body))
			r.Header.Set("Accept", "text/html")
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				return "", err
			}
			defer resp.Body.Close()
			b, err := io.ReadAll(resp.Body)
			if resp.StatusCode >= http.StatusMultipleChoices {
				err = fmt.Errorf("status %s", resp.Status)
			}
			return string(b), err
		}
	}

	expect("status", strata("status", "--admin", admin), "one, voter", "clients are served")
	expect("members", strata("members", "--admin", admin), "voter (leader)", bind)
	if out, err := run("python3", "-c", `import sys
from kazoo.client import KazooClient
k = KazooClient(sys.argv[1])
k.start(30)
with k.Lock("/locks/embedded"):
    k.create("/app/greeting", b"hello", makepath=True)
k.stop()`, zk); err != nil {
		t.Fatalf("kazoo: %v\n%s", err, out)
	}
	expect("get", strata("get", "/app/greeting", "--members", bind), "hello")
	expect("top", strata("top", "--admin", admin), "OPERATION", "create")
	expect("srvr", func() (string, error) {
		conn, err := net.Dial("tcp", zk)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(waitTimeout))
		io.WriteString(conn, "srvr")
		b, err := io.ReadAll(conn)
		if strings.Contains(string(b), "Node count: 0\n") {
			err = fmt.Errorf("the tree is reported as empty")
		}
		return string(b), err
	}, "Mode: standalone", "Node count: ")

	expect("console", request("GET", "/", ""), "page/script.js")
	expect("console script", request("GET", "/page/script.js", ""), "addEventListener")
	expect("console API", request("GET", "/v1/tree?path=/app/greeting", ""), `"value":"hello"`)
	expect("metrics", request("GET", "/metrics", ""), "strata_znodes")
	expect("register", request("PUT", "/v1/services/api/a", `{"address":"127.0.0.9:80"}`))
	resolver := net.Resolver{PreferGo: true,
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, dns)
		}}
	expect("DNS", func() (string, error) {
		addrs, err := resolver.LookupHost(t.Context(), "api.services.strata.")
		return fmt.Sprint(addrs), err
	}, "127.0.0.9")

	if code, err := example.Stop(syscall.SIGTERM, waitTimeout); err != nil || code != 0 {
		t.Errorf("exit code after SIGTERM = %d, %v; want 0", code, err)
	}
}
