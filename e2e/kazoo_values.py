#!/usr/bin/env python3
"""Rules for values and releases, as kazoo sees them, while leaders are killed.   kazoo_values.py [CASE...]"""
import json
import os
import subprocess
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import BadArgumentsError, NoNodeError, RolledBackError

import harness
from harness import binary, hosts, leader, scratch, three, until


def strata(cluster, *args, code=0):
    """Runs a command, and returns what it prints."""
    env = dict(os.environ, STRATA_MEMBERS=",".join(m.bind for m in cluster))
    p = subprocess.run([binary(), *args], env=env, capture_output=True, text=True, timeout=harness.PATIENCE)
    assert p.returncode == code, "%r: exit %d\n%s%s" % (args, p.returncode, p.stdout, p.stderr)
    return p.stdout


def client(at):
    c = KazooClient(hosts=at)
    c.start()
    return c


def refused(call, *args, **kw):
    try:
        call(*args, **kw)
    except BadArgumentsError:
        return
    raise AssertionError("%r was taken" % (args,))


def bad_values():
    """A bad value is refused at every member and agent, as soon as the command has ended."""
    cluster = three()
    everywhere = cluster + [harness.Agent(cluster).start().ready()]
    clients = [client(m.zk) for m in everywhere]
    for limit in range(10, 15):
        strata(cluster, "config", "rule", "set", "/config/limits", "--keep", "--check", "value.max <= %d" % limit)
        for i, c in enumerate(clients):
            path = "/config/limits/%d" % i
            c.ensure_path(path)
            refused(c.set, path, b"max: %d" % (limit + 1))
            c.set(path, b"max: %d" % limit)
            t = c.transaction()
            t.set_data(path, b"max: 1")
            t.create("/config/limits/new", b"max: 100")
            results = t.commit()
            assert isinstance(results[0], RolledBackError) and isinstance(results[1], BadArgumentsError), results
            assert c.get(path)[0] == b"max: %d" % limit
    for c in clients:
        c.stop()


def releases():
    """The leader is killed in the middle of releases: each is there whole, or not at all."""
    cluster = three()
    where, applied = scratch("releases"), []
    readers = client(hosts(cluster))
    for i in range(6):
        name = "r%d" % i
        with open(os.path.join(where, name + ".json"), "w") as f:
            json.dump({"name": name, "values": {"/config/a": name, "/config/b/c": name}}, f)
        old = leader(cluster)
        env = dict(os.environ, STRATA_MEMBERS=",".join(m.bind for m in cluster[i % 3:] + cluster[:i % 3]))
        p = subprocess.Popen([binary(), "config", "release", "apply", f.name], env=env, stdout=subprocess.PIPE,
                             stderr=subprocess.PIPE, text=True)
        p.stdout.readline()  # it says what changes, and then does it
        old.process.p.kill()
        out, err = p.communicate(timeout=harness.PATIENCE)
        old.process.p.wait()
        rest = [m for m in cluster if m is not old]
        leader(rest)
        known = [r["name"] for r in json.loads(strata(rest, "config", "release", "log", "-o", "json"))]
        assert p.returncode != 0 or name in known, (name, known, out, err)
        if name in known:
            applied.append(name)
        else:
            print("     %s was not applied: %s" % (name, err.strip()))

        def shown():
            try:
                return {readers.retry(readers.get, path)[0].decode() for path in ("/config/a", "/config/b/c")}
            except NoNodeError:
                return set()

        until("all of %s" % name, lambda: shown() == set(applied[-1:]))
        old.start().ready()
    assert len(applied) > 3, applied
    strata(cluster, "config", "release", "rollback", applied[-1])
    readers.sync("/config/a")  # the command may have asked another member
    assert readers.get("/config/a")[0].decode() == applied[-2]
    strata(cluster, "config", "release", "rollback", applied[0], code=4)
    readers.stop()


if __name__ == "__main__":
    sys.exit(harness.run([bad_values, releases], sys.argv[1:]))
