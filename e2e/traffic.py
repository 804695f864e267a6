#!/usr/bin/env python3
"""strata traffic and strata top tell what kazoo asks: from packets, and at a member and an agent."""
import ctypes
import json
import os
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request

from kazoo.client import KazooClient

import harness
from harness import Agent, Member, binary, free_ports, scratch, single, until


def it_tells_who_asks_what():
    (member,) = single()
    port = member.zk.rpartition(":")[2]
    traffic = subprocess.Popen([binary(), "traffic", "--interface", "lo", "--port", port, "-o", "json"],
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    assert traffic.stderr.readline().startswith(b"listening at lo")
    client = KazooClient(member.zk)
    client.start()
    client.add_auth("digest", "alice:secret")
    client.create("/config/app", b"1", makepath=True)
    for _ in range(100):
        client.get("/config/app")
    client.stop()
    client.close()
    os.kill(traffic.pid, signal.SIGINT)
    report = json.loads(traffic.communicate(timeout=30)[0])
    assert traffic.returncode == 0
    rows = {name: {r["name"]: r for r in report[name]} for name in ("operations", "paths", "identities")}
    assert rows["operations"]["getData"]["requests"] == 100, report
    assert rows["paths"]["/config/app"]["requests"] >= 101, report
    assert rows["identities"]["digest:alice"]["p99_ms"] > 0, report


def a_member_and_its_agent_tell_it_too():
    (member,) = single()
    agent = Agent([member]).start().ready()
    harness.members.append(agent)
    for server in member, agent:
        live = subprocess.Popen([binary(), "traffic", "--admin", server.admin, "--path", "/config", "-o", "json"],
                                stdout=subprocess.PIPE, text=True)
        client = KazooClient(server.zk)
        client.start()
        client.add_auth("tag", "shop")
        client.ensure_path("/config/app")
        seen = []
        reader = threading.Thread(target=lambda: seen.extend(iter(live.stdout.readline, "")))
        reader.start()

        def told():
            client.get("/config/app")
            return seen

        until("single requests are told", told)
        for _ in range(100):
            client.get("/config/app")
        client.stop()
        client.close()
        os.kill(live.pid, signal.SIGINT)
        assert live.wait(30) == 0
        reader.join()
        assert json.loads(seen[-1])["path"].startswith("/config"), seen[-1]
        top = subprocess.run([binary(), "top", "--admin", server.admin, "-o", "json"], check=True,
                             stdout=subprocess.PIPE)
        report = json.loads(top.stdout)
        assert report["tags"][0]["name"] == "shop", report["tags"]
        paths = {r["name"]: r["requests"] for r in report["paths"]}
        assert paths["/config/app"] > 100, paths


def strata(member, *command):
    """What a command says at the admin listener of a member."""
    out = subprocess.run([binary(), *command, "--admin", member.admin], check=True, stdout=subprocess.PIPE).stdout
    return json.loads(out) if "json" in command else out


def a_limit_holds_the_noisy_client_back():
    (member,) = single()
    # Requests wait for a quarter of the session's timeout at most: far longer than the limit asks for.
    noisy, quiet = KazooClient(member.zk), KazooClient(member.zk)
    for client in noisy, quiet:
        client.start()
    noisy.add_auth("tag", "report")
    noisy.ensure_path("/config/app")
    session, answers, over = noisy.client_id[0], [], threading.Event()

    def read():
        while not over.is_set():
            answers.append(noisy.get("/config/app"))

    reader = threading.Thread(target=read)
    reader.start()
    try:
        until("it is found", lambda: [r for r in strata(member, "top", "-o", "json")["tags"]
                                      if r["name"] == "report" and r["requests"] > 100])
        strata(member, "limit", "--tag", "report", "--rate", "1")
        until("it is held back", lambda: [x for x in strata(member, "limit", "list", "-o", "json") if x["held"]])
        before = len(answers)
        for _ in range(300):
            quiet.get("/config/app")
        assert len(answers) - before < 100, "%d answers meanwhile" % (len(answers) - before)
        (limit,) = strata(member, "limit", "list", "-o", "json")
        assert limit["latest"].startswith("0x%x " % session), limit
        strata(member, "limit", "rm", "--tag", "report")
        before = len(answers)
        until("it goes on", lambda: len(answers) > before + 300)
    finally:
        over.set()
        reader.join()
    assert noisy.client_id[0] == session, "its session has ended"
    for client in noisy, quiet:
        client.stop()
        client.close()


def clients_wait_for_sessions_and_watches():
    (member,) = single()

    def limit():
        return ([x for x in strata(member, "limit", "list", "-o", "json")] or [{}])[0]

    first, second = KazooClient(member.zk), KazooClient(member.zk)
    first.start()
    for path in "/a", "/b":
        first.create(path)
    strata(member, "limit", "--client", "127.0.0.1", "--sessions", "1")
    until("the limit is known", lambda: limit().get("has_sessions") == 1)
    connected = second.start_async()
    until("the second client waits", lambda: limit()["waiting"] == 1)
    first.get("/a")
    assert not connected.is_set()
    first.stop()
    until("it has a session", connected.is_set)

    strata(member, "limit", "--client", "127.0.0.1", "--watches", "1")
    until("there is the other limit", lambda: limit().get("watches") == 1)
    events = []
    second.get("/a", watch=events.append)
    answer = second.get_async("/b", watch=events.append)
    until("the second watch waits", lambda: limit()["waiting"] == 1)
    strata(member, "limit", "rm", "--client", "127.0.0.1")
    answer.get(timeout=60)
    for path in "/a", "/b":
        second.set(path, b"new")
    until("both watches fire", lambda: [e.path for e in events] == ["/a", "/b"])
    for client in first, second:
        client.stop()
        client.close()


def a_busy_znode_drives_nobody():
    (member,) = single()
    noisy, other = KazooClient(member.zk), KazooClient(member.zk)
    for client in noisy, other:
        client.start()
    noisy.add_auth("tag", "report")
    other.create("/busy")
    strata(member, "limit", "--tag", "report", "--path", "/busy", "--rate", "5")
    until("the limit is known", lambda: strata(member, "limit", "list", "-o", "json"))
    seen = []
    noisy.DataWatch("/busy", lambda data, stat: seen.append(data))
    for i in range(1000):
        other.set("/busy", b"%d" % i)
    until("it has the last value", lambda: seen[-1] == b"999")
    assert len(seen) < 500, "%d reads" % len(seen)
    for client in noisy, other:
        client.stop()
        client.close()


def callers_over_http_are_told_to_come_again():
    (member,) = single("--trust-loopback")

    def code(path):
        try:
            with urllib.request.urlopen("http://%s%s" % (member.admin, path), timeout=60) as r:
                return r.status
        except urllib.error.HTTPError as e:
            assert e.code != 429 or int(e.headers["Retry-After"]) > 1, e.headers
            return e.code

    assert code("/v1/tree?path=/") == 200
    strata(member, "limit", "--client", "127.0.0.1", "--rate", "0.001")
    until("it is limited", lambda: code("/v1/tree?path=/") == 429)
    for path in "/v1/status", "/v1/traffic", "/metrics", "/healthz", "/v1/limits":
        assert code(path) == 200, path
    strata(member, "limit", "rm", "--client", "127.0.0.1")
    until("it is not limited any more", lambda: code("/v1/tree?path=/") == 200)


def secured_cluster():
    """Returns three members with certificates, their CA's directory, and a function that runs a command as the administrator."""
    ca, names = scratch("ca"), ("one", "two", "three")
    subprocess.run([binary(), "ca", "--dir", ca, *("--member=%s=127.0.0.1" % name for name in names),
                    "--agent=admin", "--agent=web", "--agent=relay=127.0.0.1"], check=True, stdout=subprocess.DEVNULL)
    binds = ["127.0.0.1:%d" % port for port in free_ports(3)]
    common = ["--join", ",".join(binds), "--bootstrap-expect", "3", "--super-user", "x509:CN=admin"]
    harness.members[:] = [Member(name, bind, common + ["--tls-dir", os.path.join(ca, name)]).start()
                          for name, bind in zip(names, binds)]
    env = dict(os.environ, STRATA_MEMBERS=",".join(binds), STRATA_TLS_DIR=os.path.join(ca, "admin"))

    def command(line):
        out = subprocess.run([binary(), *line.split()], env=env, check=True, stdout=subprocess.PIPE, text=True).stdout
        print("$ strata %s\n%s" % (line, out))
        return out

    return [m.ready() for m in harness.members], ca, command


def the_runbook_finds_a_flood_behind_a_relay():
    """Follows "Who is flooding the cluster?", with all members and with one down."""
    cluster, ca, command = secured_cluster()
    listen = "127.0.0.1:%d" % free_ports(1)[0]
    Agent(cluster[2:], ["--tls-dir", os.path.join(ca, "relay"), "--listen", listen]).start().ready()
    agent = Agent([], ["--tls-dir", os.path.join(ca, "web"), "--members", listen]).start().ready()
    noisy, over = KazooClient(agent.zk, timeout=40), threading.Event()
    noisy.start()
    noisy.add_auth("tag", "report")

    def poll():
        while not over.wait(0.01):
            noisy.exists("/jobs/next")

    def has_row(out, *texts):
        return any(all(text in line for text in texts) for line in out.splitlines())

    def follow(*coverage):
        via = ("three", "x509:CN=web", "via relay 127.0.0.1")
        until("top names the client", lambda: has_row(command("top"), "report", *via))
        top, trial = command("top"), command("limit --tag report --rate 2 --dry-run --during 3s")
        assert has_row(top, "/jobs/next", *via), top
        assert "throttled 1 of 1" in trial and has_row(trial, "report", *via), trial
        for text in coverage:
            assert text in top and text in trial, text

    poller = threading.Thread(target=poll)
    poller.start()
    try:
        follow("Covers all 3 members")
        assert "/jobs/next" not in command("top --local")
        cluster[1].process.kill()
        follow("Covers 2 of 3 members", "Member two did not respond (down)")
        command("limit --tag report --rate 2 --for 1h")
        assert "Member two did not respond" in until("the limit is listed", lambda: (
            out := command("limit list")).startswith("SELECTOR") and out)
    finally:
        over.set()
        poller.join()
    noisy.stop()
    noisy.close()


def isolate_network():
    """Moves this process to a new network namespace. The loopback traffic of other tests would
    overflow the capture buffer."""
    binary()  # the build may need the network
    clone_newnet = 0x40000000
    if ctypes.CDLL(None, use_errno=True).unshare(clone_newnet) != 0:
        sys.exit("create a network namespace, which needs root: " + os.strerror(ctypes.get_errno()))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


if __name__ == "__main__":
    isolate_network()
    sys.exit(harness.run([it_tells_who_asks_what, a_member_and_its_agent_tell_it_too, a_limit_holds_the_noisy_client_back,
                          clients_wait_for_sessions_and_watches, a_busy_znode_drives_nobody,
                          callers_over_http_are_told_to_come_again, the_runbook_finds_a_flood_behind_a_relay], sys.argv[1:]))
