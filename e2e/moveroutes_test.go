//go:build foreign

package e2e

import (
	"context"
	"os/exec"
	"testing"
)

// kazooMove registers and watches through a member and an agent while their prefix moves.
const kazooMove = `
import subprocess, sys, time
from kazoo.client import KazooClient

binary, admin, *hosts = sys.argv[1:]

def routes(*flags):
    args = [binary, "routes", "set", "/apps=eventual", "--admin", admin, *flags]
    done = subprocess.run(args, capture_output=True, text=True)
    print(done.stdout, done.stderr)
    return done.returncode, done.stdout + done.stderr

def until(what, cond):
    deadline = time.time() + 30
    while not cond():
        assert time.time() < deadline, what
        time.sleep(0.02)

clients, lists, values = [], [], []
for i, host in enumerate(hosts):
    c = KazooClient(host, timeout=10, auth_data=[("tag", "client%d" % i)])
    c.start()
    c.create("/apps/api/i%d" % i, b"first", ephemeral=True, makepath=True)
    c.set("/apps/api/i%d" % i, b"old", version=0)
    clients.append(c)
sessions = [c.client_id[0] for c in clients]
for c in clients:
    lists.append([])
    values.append([])
    c.ChildrenWatch("/apps/api", lambda names, to=lists[-1]: to.append(sorted(names)))
    c.DataWatch("/apps/api/i0", lambda data, stat, event, to=values[-1]: to.append(data))

lock = clients[0].Lock("/apps/lock")
with lock:
    code, out = routes("--move", "--yes")
    assert code == 1 and "is a lock" in out
code, out = routes("--dry-run")
assert code == 0 and "(2 ephemeral" in out and "cannot see" in out and "sequential create" in out
for tag in ("client0", "client1"):
    assert any(tag in line and "conditional setData" in line for line in out.splitlines()), tag
assert routes("--move", "--yes")[0] == 0

clients[1].retry(clients[1].set, "/apps/api/i0", b"new")
until("the data watches fire", lambda: all(v[-1] == b"new" for v in values))
assert all(None not in v for v in values), values
assert all(names == ["i0", "i1"] for seen in lists for names in seen), lists
for c, session in zip(clients, sessions):
    owners = [c.retry(c.exists, "/apps/api/i%d" % i).ephemeralOwner for i in (0, 1)]
    assert owners == sessions and c.client_id[0] == session
clients[0].stop()
until("the closed session's znode is deleted", lambda: lists[1][-1] == ["i1"])
clients[1].stop()
`

func TestKazooClientsSurviveRouteMove(t *testing.T) {
	c := startCluster(t)
	agent := startAgent(t, c)
	until(t, "the routes are committed", func() error {
		return exec.Command(binary, "routes", "set", "/apps=strong", "--yes", "--admin",
			"http://"+c[1].Admin).Run()
	})
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "python3", "-c", kazooMove, binary,
		"http://"+c[1].Admin, c[0].ZK, agent.ZK).CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
}
