#!/usr/bin/env python3
"""Instances below /services stay registered while members restart and hang.   registrations.py

kazoo, go-zookeeper and Curator hold them. It needs what jvm.py needs.
"""
import os
import re
import signal
import subprocess
import sys
import time

import harness
import jvm
from harness import Process, leader, program, scratch, three, until

PLACE = "/services/api"
HOLD = {"kazoo": 40, "go-zookeeper": 130, "curator": 30}
TIMEOUT = 8  # of the sessions, in seconds. Clients leave a silent member after two thirds of it
PAUSE = 6


def registrars(hosts):
    """A program for each client, which holds its share of the instances."""
    binary = os.path.join(scratch("registrar"), "registrar")
    subprocess.run(["go", "build", "-o", binary, "./e2e/registrar"],
                   cwd=os.path.dirname(harness.HERE), check=True)
    java = jvm.programs()

    def args(client):
        return [hosts, "%s/%s-" % (PLACE, client), str(HOLD[client]), str(TIMEOUT)]

    return [java.start(jvm.NEWEST, "Registrar", *args("curator")),
            Process([binary, *args("go-zookeeper")], stdin=subprocess.PIPE),
            program("registrar.py", *args("kazoo"), stdin=subprocess.PIPE)]


def instances_outlive_restarts_and_pauses():
    """No session ends, and watchers at all members see nobody go, until the clients do."""
    cluster = three("--four-letter-words", "*")
    hosts = harness.hosts(cluster)
    probe = harness.Probe(hosts)
    probe("create", PLACE, "", False)
    running = registrars(hosts)
    watcher = program("watcher.py", hosts, PLACE, sum(HOLD.values()), TIMEOUT)
    for p in running:
        p.said("registered")
    for n in range(len(cluster)):
        watcher.said("complete %d" % n)

    def undisturbed(after):
        said = [line for p in running for line in p.lines if line != "registered"]
        said += watcher.lines[len(cluster):]
        assert not said, "after %s: %d lines, %r" % (after, len(said), said[:20])

    def connected_sessions():
        return {sid for m in cluster for sid in re.findall(r"sid=(\w+)", m.word("cons"))}

    sessions = connected_sessions()
    assert len(sessions) >= sum(HOLD.values()), "only %d sessions are connected" % len(sessions)

    def pause(process):
        # A client that fails over from one paused member to the next can stay disconnected for
        # longer than its timeout, and Curator then reports LOST for a live session.
        until("all sessions reconnect", lambda: sessions <= connected_sessions())
        process.p.send_signal(signal.SIGSTOP)
        time.sleep(PAUSE)
        process.p.send_signal(signal.SIGCONT)

    def at_each(what, act):
        begin = time.monotonic()
        for member in cluster:
            act(member.process)
            if member.process.p.poll() is not None:
                member.start().ready()
            leader(cluster)
        undisturbed(what)
        print("     %s at each member in turn: %.1f s" % (what, time.monotonic() - begin))

    at_each("SIGTERM", Process.stop)
    at_each("SIGKILL", Process.kill)
    at_each("SIGSTOP", pause)
    time.sleep(TIMEOUT + 2)  # members that were left then take nobody for gone
    undisturbed("the sessions' timeout")
    at_each("SIGTERM", Process.stop)
    for m in cluster:
        there = harness.Probe(m.zk)("children", PLACE)
        assert len(there) == sum(HOLD.values()), "%s shows %d" % (m.name, len(there))

    for p in running:
        p.p.stdin.close()
    want = {"gone %d %s-%d" % (n, client, i) for n in range(len(cluster))
            for client, count in HOLD.items() for i in range(count)}

    def all_seen():
        seen = set(watcher.lines[len(cluster):])
        assert seen <= want, "besides: %r" % sorted(seen - want)[:20]
        return seen == want

    until("the watchers see them go", all_seen)


if __name__ == "__main__":
    sys.exit(harness.run([instances_outlive_restarts_and_pauses], sys.argv[1:]))
