//go:build foreign

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/e2e/internal/guide"
)

// slowService stands for the unit api. A POST restarts it and returns immediately, as systemctl
// does for a simple unit. The service reads its file, and is healthy 1.5 s later unless that
// contains "bad". It appends "HOST down" and "HOST up VALUE" to the journal in its argument.
const slowService = `import http.server, os, sys, threading
healthy = False

def record(event):
    with open(sys.argv[1], "a") as journal:
        journal.write(f"{os.environ['STRATA_HOST']} {event}\n")

def finish_start(value):
    global healthy
    record("up " + value)
    healthy = True

class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, status):
        self.send_response(status)
        self.end_headers()

    def do_GET(self):
        self.respond(200 if healthy else 503)

    def do_POST(self):
        global healthy
        healthy = False
        record("down")
        value = open("/etc/api.yaml").read().strip()
        if value != "bad":
            threading.Timer(1.5, finish_start, [value]).start()
        self.respond(200)

server = http.server.HTTPServer(("127.0.0.1", 9090), Handler)
print("ready to restart", flush=True)
server.serve_forever()
`

const fakeSystemctl = `#!/bin/sh
[ "$*" = "restart api" ] && curl -fsS -X POST 127.0.0.1:9090
`

// TestFileSyncRestartsHostsOneAtATime follows the recipe in the guide to file sync on three hosts.
func TestFileSyncRestartsHostsOneAtATime(t *testing.T) {
	page := guide.Read(t, "../docs/file-sync.md")
	// The replacements shorten the waits for a service that fails, and for a stage.
	shorten := strings.NewReplacer("--retry 30", "--retry 6", "--for 1m", "--for 10s").Replace
	network, journal := newGuideNetwork(t), filepath.Join(t.TempDir(), "journal")
	const connect = "export STRATA_MEMBERS=10.0.0.9:7400\n"
	admin := network.addHost("admin", 9)
	admin.run(connect + "strata serve --bind 10.0.0.9:7400 --insecure-members\n").awaitReady()
	admin.shell("strata set /config/api first")

	hosts := []string{"api-1", "api-2", "api-3"}
	for i, name := range hosts {
		h := network.addHost(name, i+1)
		writeFile(t, filepath.Join(h.home, "api.py"), slowService)
		writeFile(t, filepath.Join(h.home, "systemctl"), fakeSystemctl)
		h.run(connect + "export STRATA_HOST=" + name + "\ninstall systemctl /run/bin\n")
		h.start(fmt.Sprintf("exec python3 api.py %q", journal)).awaitReady()
		// A hook has its own process group, so only a PID namespace ends it with the test.
		h.start("exec unshare --pid --kill-child --mount-proc " +
			shorten(page.Block(t, "strata lock /locks/api-restart")))
	}
	// awaitAll waits until every host serves value, and checks the journal up to then.
	awaitAll := func(value string) {
		t.Helper()
		var events string
		until(t, "every host serves "+value, func() error {
			text, err := os.ReadFile(journal)
			events = string(text)
			for _, name := range hosts {
				if i := strings.LastIndex(events, name+" "); i < 0 ||
					!strings.HasPrefix(events[i:], name+" up "+value+"\n") {
					return fmt.Errorf("journal = %q, %v", events, err)
				}
			}
			return nil
		})
		checkOneHostDown(t, events)
	}
	awaitAll("first")

	admin.shell("strata set /config/api second")
	awaitAll("second")

	stage := func(value string) *guideProcess {
		writeFile(t, filepath.Join(admin.home, "api.yaml"),
			fmt.Sprintf("{name: %[1]s, values: {/config/api: %[1]s}}", value))
		apply := strings.TrimSpace(shorten(page.Block(t, "apply api.yaml")))
		return admin.start(apply + ` && status=0 || status=$?; echo "exit $status."`)
	}
	stage("bad").awaitOutput("exit 4.") // rolled back
	awaitAll("second")

	stage("third").awaitOutput("exit 0.")
	awaitAll("third")
}

// checkOneHostDown checks that no host in a journal of slowService stopped while another was down.
func checkOneHostDown(t *testing.T, journal string) {
	t.Helper()
	down := ""
	for line := range strings.Lines(journal) {
		host, event, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case event != "down":
			down = ""
		case down != "" && down != host:
			t.Fatalf("%s stopped while %s was down:\n%s", host, down, journal)
		default:
			down = host
		}
	}
}
