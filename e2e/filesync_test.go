//go:build foreign

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// nginxConfig confines nginx to a directory and a loopback address.
const nginxConfig = `pid %[1]s/run/nginx.pid;
error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path %[1]s/run/body;
  proxy_temp_path %[1]s/run/proxy;
  fastcgi_temp_path %[1]s/run/fastcgi;
  uwsgi_temp_path %[1]s/run/uwsgi;
  scgi_temp_path %[1]s/run/scgi;
  limit_conn_zone $binary_remote_addr zone=addr:1m;
  include mime.types;
  include upstreams.conf;
  server { listen %[2]s; location / { proxy_pass http://api/%[3]s; } }
}
`

// nginxSyncEntry is an agent's equivalent of the manual's settings for strata-sync@nginx.
const nginxSyncEntry = `sync:
  - files:
      - /config/nginx=%[1]s/etc/nginx/nginx.conf
      - "@%[1]s/etc/strata/upstreams.tmpl=%[1]s/etc/nginx/upstreams.conf"
    check: nginx -t -c "$STRATA_FILE"
    signal: HUP
    pid-file: %[1]s/run/nginx.pid
`

// fileSyncExample returns the manual's text between two delimiters, with its paths moved to root.
func fileSyncExample(t *testing.T, root, start, end string) string {
	t.Helper()
	page, err := os.ReadFile("../docs/file-sync.md")
	_, text, ok := strings.Cut(string(page), start)
	if !ok {
		t.Fatalf("no example starts with %q: %v", start, err)
	}
	text, _, _ = strings.Cut(text, end)
	return strings.NewReplacer("/etc/", root+"/etc/", "/run/", root+"/run/").Replace(text)
}

func setSyncedValue(t *testing.T, m *member, path, value string) {
	t.Helper()
	out, err := exec.Command(binary, "set", path, value, "--members", m.Bind).CombinedOutput()
	if err != nil {
		t.Fatalf("set %s: %v: %s", path, err, out)
	}
}

// TestFileSyncManualWithNginx checks that the manual's file sync setup updates a real nginx and
// keeps the previous files after a failed check.
func TestFileSyncManualWithNginx(t *testing.T) {
	if _, err := exec.LookPath("nginx"); err != nil {
		t.Fatalf("install nginx-light: %v", err)
	}
	m, root, addr := startOne(t), t.TempDir(), freePort(t)
	for _, dir := range []string{"etc/nginx", "etc/strata", "run"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, root+"/etc/nginx/mime.types", "types { text/plain txt; }")
	writeFile(t, root+"/etc/strata/upstreams.tmpl", fileSyncExample(t, root, "```gotemplate\n", "```"))
	writeFile(t, root+"/agent.yaml", fmt.Sprintf(nginxSyncEntry, root))
	setMain := func(version string) {
		setSyncedValue(t, m, "/config/nginx", fmt.Sprintf(nginxConfig, root, addr, version))
	}
	setBackend := func(name string) {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, name, r.URL.Path)
		}))
		t.Cleanup(s.Close)
		setSyncedValue(t, m, "/services/api/1", fmt.Sprintf(`{"id":"1","addr":%q}`, s.Listener.Addr()))
	}
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	expectResponse := func(want string) {
		t.Helper()
		until(t, "nginx serves "+want, func() error {
			resp, err := client.Get("http://" + addr)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if got, err := io.ReadAll(resp.Body); string(got) != want {
				return fmt.Errorf("response = %q, %v; want %q", got, err, want)
			}
			return nil
		})
	}
	setSyncedValue(t, m, "/config/limits", "connections: 10")
	setMain("v1")
	setBackend("blue")

	// On a new host, the files must exist before nginx can start.
	agent := startAgentAt(t, m.Bind, "--config", root+"/agent.yaml")
	upstreams := root + "/etc/nginx/upstreams.conf"
	exists := func() error { _, err := os.Stat(upstreams); return err }
	until(t, "the files are installed", exists)
	nginx := exec.Command("nginx", "-e", "stderr", "-g", "daemon off;",
		"-c", root+"/etc/nginx/nginx.conf")
	nginx.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that its workers are killed too
	process.StartForTest(t, nginx, process.Options{})
	expectResponse("blue/v1")
	setBackend("green")
	expectResponse("green/v1")

	setSyncedValue(t, m, "/config/limits", "connections: many")
	until(t, "the status reports the invalid include", func() error {
		status, err := agent.Get("/v1/status")
		if !strings.Contains(status, "check failed") {
			return fmt.Errorf("%s, %v", status, err)
		}
		return nil
	})
	if text, err := os.ReadFile(upstreams); !strings.Contains(string(text), "addr 10;") {
		t.Fatalf("file after a failed check = %q, %v; want the previous limit", text, err)
	}
	if err := os.Remove(upstreams); err != nil {
		t.Fatal(err)
	}
	until(t, "the deleted file is restored", exists)
	setSyncedValue(t, m, "/config/limits", "connections: 20")
	setMain("v2")
	expectResponse("green/v2")
	agent.signal(t, syscall.SIGTERM)

	setMain("v3")
	command := exec.Command("sh", "-c",
		`exec "$0" `+fileSyncExample(t, root, "$ strata ", "\n\n"), binary)
	command.Env = append(os.Environ(), "STRATA_MEMBERS="+m.Bind)
	process.StartForTest(t, command, process.Options{Name: "strata config sync"})
	expectResponse("green/v3")
}

func TestFileSyncRejectsMountPoint(t *testing.T) {
	if out, err := exec.Command("unshare", "-m", "true").CombinedOutput(); err != nil {
		t.Skipf("mount namespaces are unavailable: %v: %s", err, out)
	}
	m, dir := startOne(t), t.TempDir()
	setSyncedValue(t, m, "/config/app", "new")
	for _, name := range []string{"plain", "mounted"} {
		writeFile(t, filepath.Join(dir, name), "old")
	}
	command := exec.Command("unshare", "-m", "sh", "-c", `mount --bind mounted mounted && exec "$@"`,
		"sh", binary, "config", "sync", "--once", "--members", m.Bind,
		"/config/app=plain", "/config/app=mounted")
	command.Dir = dir
	out, err := command.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "bind-mount its directory") {
		t.Errorf("config sync = %v: %s; want an error that suggests mounting the directory", err, out)
	}
	files, _ := filepath.Glob(dir + "/*")
	if len(files) != 2 {
		t.Errorf("files = %q, want only the targets", files)
	}
	for _, file := range files {
		if text, err := os.ReadFile(file); string(text) != "old" {
			t.Errorf("%s = %q, %v; want the previous content", file, text, err)
		}
	}
}
