#!/usr/bin/env python3
"""The C client on one member, and on three whose leader is killed; with and without TLS.   c_client.py [CASE...]

It needs gcc and libzookeeper-mt-dev, and for TLS also cmake, make, libssl-dev and Debian's zookeeper.
"""
import functools
import glob
import os
import shutil
import subprocess
import sys

import harness
from harness import HERE, Probe, Process, hosts, leader, over_tls, scratch, single, three, until


def build_tls_library(where):
    """Builds the C client with TLS, from $STRATA_ZOOKEEPER_SOURCE or a new download. Debian's build has no TLS."""
    source = os.environ.get("STRATA_ZOOKEEPER_SOURCE")
    if not source:
        source = scratch("zookeeper")
        subprocess.run([os.path.join(HERE, "c", "fetch-source"), source], check=True)
    library = os.path.join(source, "zookeeper-client", "zookeeper-client-c")
    generated = os.path.join(library, "generated")
    os.makedirs(generated, exist_ok=True)
    for command in (["java", "-cp", "/usr/share/java/zookeeper-jute.jar", "org.apache.jute.compiler.generated.Rcc", "-l", "c",
                     os.path.join(source, "zookeeper-jute", "src", "main", "resources", "zookeeper.jute")],
                    ["cmake", "-S", library, "-B", where, "-DWANT_CPPUNIT=OFF", "-DWITH_CYRUS_SASL=OFF",
                     "-DCMAKE_C_FLAGS=-w '-DFIPS_mode()=0'"],  # OpenSSL 3 has removed this function
                    ["cmake", "--build", where, "--target", "zookeeper"]):
        subprocess.run(command, cwd=generated, stdout=subprocess.DEVNULL, check=True)
    for headers in glob.glob(os.path.join(library, "include", "*.h")) + glob.glob(os.path.join(generated, "*.h")):
        shutil.copy(headers, os.path.join(where, "include"))


@functools.cache
def compiled(tls):
    path = os.path.join(scratch("c"), "client")
    library = ["-isystem", "/usr/include/zookeeper", "-lzookeeper_mt"]
    if tls:
        where = harness.built("c-tls", build_tls_library)
        library = ["-DHAVE_OPENSSL_H", "-isystem", os.path.join(where, "include"), "-L", where, "-lzookeeper", "-lhashtable", "-lssl", "-lcrypto", "-lm"]
    subprocess.run(["gcc", "-std=gnu23", "-O1", "-Wall", "-Wextra", "-Werror", "-DTHREADED", "-o", path, os.path.join(HERE, "c", "client.c"), *library, "-lpthread"], check=True)
    return path


def client(*args, **kw):
    """Starts a client program."""
    return Process([compiled(bool(harness.tls_folder())), *args], **kw)


def whole(p):
    """Waits for the end of a program that has to run to it."""
    line = p.said("done")
    assert p.p.wait(harness.PATIENCE) == 0, p.lines
    return line.split()[1:]


def write(p, line):
    p.p.stdin.write(line + "\n")
    p.p.stdin.flush()


def sessions(cluster):
    """A session whose process was killed goes on at another member, with its ephemeral."""
    owner = client(cluster[0].zk, "/owned", "own")
    number, password = until("the owner says who it is", lambda: owner.lines and owner.lines[0].split())
    owner.kill()
    whole(client(cluster[-1].zk, "/owned", "resume", number, password))


def on_one():
    cluster = single()
    whole(client(hosts(cluster), "/c"))
    sessions(cluster)


def on_three_while_the_leader_is_killed():
    """Counters, watches, ephemerals and credentials outlive the leader; the clients of the others do not see that anything happened."""
    cluster = three()
    lost = leader(cluster)
    survivors = [m for m in cluster if m is not lost]
    probe = Probe(survivors[0].zk)
    probe("create", "/news/deleted", "", False)
    counters = [(m, client(hosts(cluster, i), "/count%d" % i, "count", stdin=subprocess.PIPE)) for i, m in enumerate(cluster)]
    for _, p in counters:
        p.said("counting")
    unaware = client(hosts(survivors), "/unaware")
    unaware.said("ok multi")
    lost.process.kill()
    probe("set", "/news", "1")
    probe("create", "/news/created", "", False)
    probe("delete", "/news/deleted")
    whole(unaware)
    whole(client(hosts(survivors, 1), "/after"))
    sessions(survivors)
    for m, p in counters:
        write(p, "changed")
        p.said("told")
        write(p, "enough")
        counted, reconnects = whole(p)
        assert int(counted) > 0
        assert int(reconnects) == (1 if m is lost else 0), "a client of %s reconnected %s times" % ("the killed member" if m is lost else "a survivor", reconnects)


if __name__ == "__main__":
    plaintext = [on_one, on_three_while_the_leader_is_killed]
    sys.exit(harness.run(plaintext + [over_tls(c) for c in plaintext], sys.argv[1:]))
