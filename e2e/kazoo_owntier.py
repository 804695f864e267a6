#!/usr/bin/env python3
"""kazoo on a tier that a program brings itself: examples/owntier.   kazoo_owntier.py [CASE...]"""
import contextlib
import os
import signal
import subprocess
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NoNodeError, NotEmptyError, UnimplementedError

import harness
from harness import HERE, Process, scratch, until


class Program:
    """The example. A restart serves the same files."""

    def __init__(self):
        where = scratch("owntier")
        self.binary, self.dir = os.path.join(where, "owntier"), os.path.join(where, "data")
        subprocess.run(["go", "build", "-o", self.binary, "./examples/owntier"], cwd=os.path.dirname(HERE), check=True)

    @contextlib.contextmanager
    def client(self):
        """Runs the program, with a client, until the client is done."""
        self.process = Process([self.binary, "-dir", self.dir, "-listen", "127.0.0.1:0"])
        said = "serving clients at "
        client = KazooClient(self.process.said(said)[len(said):])
        client.start()
        try:
            yield client
        finally:
            client.stop()
        self.process.p.send_signal(signal.SIGINT)
        assert self.process.p.wait(harness.PATIENCE) == 0


def refused(error, call, *args, **kw):
    try:
        call(*args, **kw)
    except error:
        return
    raise AssertionError("%r%r was not refused with %s" % (call.__name__, args, error.__name__))


def requests(one):
    assert one.get("/files/hello")[0] == b"from Go"
    assert one.get_children("/") == ["files", "services", "zookeeper"], one.get_children("/")
    one.create("/files/color", b"blue")
    _, stat = one.get("/files/color")
    refused(BadVersionError, one.set, "/files/color", b"grey", version=stat.version + 1)
    refused(NoNodeError, one.create, "/files/none/x")
    refused(UnimplementedError, one.create, "/files/mine", ephemeral=True)
    one.create("/files/a/b/c", makepath=True)
    refused(NotEmptyError, one.delete, "/files/a")
    one.delete("/files/a", recursive=True)


def recipes(one):
    told, listed = [], []
    one.DataWatch("/files/color", lambda data, stat: told.append(data))
    one.ChildrenWatch("/files", lambda names: listed.append(sorted(names)))
    for color in b"red", b"green", b"gold":  # the recipe tells versions by their mzxid
        one.set("/files/color", color)
        until("the watch tells of %r" % color, lambda: told[-1] == color)
    queue = one.Queue("/files/queue")
    for job in b"first", b"second":
        queue.put(job)
    assert [queue.get(), queue.get()] == [b"first", b"second"]
    until("the list is told", lambda: listed[-1] == ["color", "hello", "queue"])
    with one.Lock("/locks/color", "one"):  # of the tier beside it
        one.set("/files/color", b"black")


def files():
    """Requests, watches and refusals; what was written outlives the program."""
    program = Program()
    with program.client() as one:
        requests(one)
        recipes(one)
        _, before = one.get("/files/color")
    with program.client() as one:
        assert one.get("/files/color") == (b"black", before)


if __name__ == "__main__":
    sys.exit(harness.run([files], sys.argv[1:]))
