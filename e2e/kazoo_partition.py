#!/usr/bin/env python3
"""What kazoo users see on both sides of a network that is cut in two. Needs root and iproute2: each member lives in a network
namespace of its own, joined by a bridge in a fourth one; the cut takes a bridge port down."""
import os
import subprocess
import sys
import time

import harness
from harness import Member, Probe, ProbeError, program, stays, until

PREFIX = "strata%d" % os.getpid()
SWITCH = PREFIX + "s"
PORT = "7400"


def ip(*args):
    subprocess.run(["ip", *args], check=True)


def namespace(i):
    return "%s-%d" % (PREFIX, i)


def address(i):
    return "10.211.0.%d" % (i + 1)


class Network:
    """Three hosts on a switch."""

    def __enter__(self):
        ip("netns", "add", SWITCH)
        ip("-n", SWITCH, "link", "add", "bridge", "type", "bridge")
        ip("-n", SWITCH, "addr", "add", address(200) + "/24", "dev", "bridge")  # of clients that reach all three
        ip("-n", SWITCH, "link", "set", "bridge", "up")
        for i in range(3):
            ns = namespace(i)
            ip("netns", "add", ns)
            ip("-n", ns, "link", "add", "eth", "type", "veth", "peer", "name", "port%d" % i, "netns", SWITCH)
            ip("-n", SWITCH, "link", "set", "port%d" % i, "master", "bridge", "up")
            ip("-n", ns, "addr", "add", address(i) + "/24", "dev", "eth")
            ip("-n", ns, "link", "set", "eth", "up")
            ip("-n", ns, "link", "set", "lo", "up")
        return self

    def __exit__(self, *_):
        harness.kill_all()
        for ns in [namespace(i) for i in range(3)] + [SWITCH]:
            subprocess.run(["ip", "netns", "del", ns], check=False)

    def cut(self, i):
        ip("-n", SWITCH, "link", "set", "port%d" % i, "down")

    def heal(self, i):
        ip("-n", SWITCH, "link", "set", "port%d" % i, "up")

    def part(self, i, action="add"):
        """Host i and the other two no longer reach each other; clients of the switch reach them all."""
        for other in {0, 1, 2} - {i}:
            ip("-n", namespace(i), "route", action, "blackhole", address(other))
            ip("-n", namespace(other), "route", action, "blackhole", address(i))

    def join(self, i):
        self.part(i, "del")

    def cluster(self, *flags):
        join = ",".join("%s:%s" % (address(i), PORT) for i in range(3))
        key = harness.key_file()
        harness.members[:] = [
            Member("m%d" % i, "%s:%s" % (address(i), PORT), ["--join", join, "--bootstrap-expect", "3", "--key-file", key, *flags], ns=namespace(i),
                   zk="%s:2181" % address(i), admin="%s:8080" % address(i)).start()
            for i in range(3)
        ]
        return [m.ready() for m in harness.members]


TIMEOUT = 30  # of the sessions of registered services, in seconds
SENT_ON = ["CONNECTED", "SUSPENDED", "CONNECTED"]  # what a client of a member without a majority sees of a cut


def served(probe, *command):
    """What a client gets that may be sent on in the middle of its request: then it asks again, once."""
    try:
        return probe(*command)
    except ProbeError as e:
        assert "ConnectionLoss" in str(e) and probe("states")[1:2] == ["SUSPENDED"], e
        return probe(*command)


def partition(seconds, of_the_leader):
    """One member is alone for that long; the other two have the majority."""
    with Network() as net:
        cluster = net.cluster()
        probes = [Probe(m.zk, ns=m.ns) for m in cluster]
        leaders = until("one leader", lambda: [i for i in range(3) if probes[i]("mode") == "leader"])
        alone = leaders[0] if of_the_leader else (leaders[0] + 1) % 3
        others = [i for i in range(3) if i != alone]
        minority, majority = probes[alone], [probes[i] for i in others]

        def register(name, i):
            program("register.py", cluster[i].zk, name, TIMEOUT, ns=namespace(i)).said("registered")
            return name + ":9090"

        minority("create", "/config/color", "blue", False)
        known = sorted([register("before-a", alone), register("before-b", others[0])])
        for p in probes:
            until("both registrations are visible", lambda: p("children", "/services/api") == known)
            until("the configuration is visible", lambda: p("exists", "/config/color"))

        session = minority("session")
        net.cut(alone)
        cut = time.monotonic()
        stays("both registrations on both sides", lambda: all(served(p, "children", "/services/api") == known for p in probes), 6)
        here, there = register("during-a", alone), register("during-b", others[1])
        assert here in served(minority, "children", "/services/api")
        for p in majority:
            until("a registration of its own side", lambda: there in p("children", "/services/api"))
        assert served(minority, "get", "/config/color") == "blue", "the minority does not answer readonly reads"
        until("the majority writes", lambda: majority[0]("set", "/config/color", "green") > 0)
        try:
            minority("set", "/config/color", "red")
            raise AssertionError("the minority acknowledged a strong write")
        except ProbeError as e:
            assert "ConnectionLoss" in str(e) or "OperationTimeout" in str(e), e
        until("the minority's client was sent on, and came back", lambda: minority("states") == SENT_ON)
        assert minority("get", "/config/color") == "blue"

        stays("the minority serves discovery", lambda: here in minority("children", "/services/api"), cut + seconds - time.monotonic())
        assert minority("states") == SENT_ON and minority("session") == session, minority("states")
        for p in majority:
            assert p("states") == ["CONNECTED"], "the cut disconnected a client of the majority: %r" % p("states")
        # The majority ends the session of the service that it does not hear for its timeout. On a busy machine the short
        # cuts may take so long, too.
        ended = "before-a:9090" not in majority[0]("children", "/services/api")
        lasted = time.monotonic() - cut
        assert ended if lasted > TIMEOUT + 10 else not ended or lasted > TIMEOUT / 2, "ended: %s after %.0f s" % (ended, lasted)
        net.heal(alone)
        healed = time.monotonic()
        expected = sorted(known + [here, there])
        if ended:
            expected.remove("before-a:9090")
        for p in probes:
            until("the sides converge", lambda: p("children", "/services/api") == expected)
            until("the minority catches up", lambda: p("get", "/config/color") in ("green", "red"))
        colors = {until("one color", lambda: p("get", "/config/color")) for p in probes}
        assert len(colors) == 1, colors
        print("     converged %.1f s after a cut of %.0f s healed; the refused write did%s apply"
              % (time.monotonic() - healed, healed - cut, "" if "red" in colors else " not"))


def clients_that_reach_all_members():
    """A member loses the others, but not its clients: who knows the others finds them, who knows nobody else is served here."""
    with Network() as net:
        cluster = net.cluster()
        leads = lambda: [i for i in range(3) if Probe(cluster[i].zk, ns=SWITCH)("mode") == "leader"]
        alone = (until("one leader", leads)[0] + 1) % 3
        other = cluster[(alone + 1) % 3]
        mobile, bound = Probe(harness.hosts(cluster, alone), ns=SWITCH), Probe(cluster[alone].zk, ns=SWITCH)
        majority = Probe(other.zk, ns=SWITCH)
        mobile("create", "/config/color", "blue", False)
        mobile("create", "/services/api/mobile", "", True)
        bound("create", "/services/api/bound", "", True)
        mobile("create", "/mine", "", True)
        sessions = [p("session") for p in (mobile, bound)]
        both = ["bound", "mobile"]
        until("both are registered", lambda: majority("children", "/services/api") == both)

        net.part(alone)
        cut = time.monotonic()
        until("the majority writes", lambda: majority("set", "/config/color", "green") > 0)
        until("the client has found the majority", lambda: mobile("get", "/config/color") == "green")
        found = time.monotonic() - cut
        assert found < 12, "%.1f s after the cut" % found
        assert mobile("states") == SENT_ON and mobile("session") == sessions[0], mobile("states")
        until("the other one was sent on, and came back", lambda: bound("states") == SENT_ON)
        assert bound("get", "/config/color") == "blue"
        bound("create", "/services/api/new", "", True)

        def well():
            assert "mobile" in majority("children", "/services/api") and majority("exists", "/mine")
            assert {"bound", "new"} <= set(bound("children", "/services/api"))
            return bound("states") == SENT_ON and mobile("states") == SENT_ON

        stays("both are served, past their sessions' timeouts", well, 22)
        net.join(alone)
        healed = time.monotonic()
        until("the client that the majority could not hear learns that its session has ended", lambda: "LOST" in bound("states"))
        told = time.monotonic() - healed
        until("it has a new one", lambda: bound("states")[-1] == "CONNECTED")
        bound("create", "/services/api/bound", "", True)
        for p in (mobile, bound, majority):
            until("the sides converge", lambda: p("children", "/services/api") == both)
            until("the configuration is the new one", lambda: p("get", "/config/color") == "green")
        stays("all registrations", lambda: majority("children", "/services/api") == both, 12)
        assert mobile("session") == sessions[0] and bound("session") != sessions[1] and mobile("exists", "/mine")
        print("     the end of the session was told %.1f s after the network was whole" % told)
        print("     the majority was found %.1f s after the cut" % found)


def both_sides_when_the_leader_is_cut_off():
    partition(12, of_the_leader=True)


def both_sides_when_a_follower_is_cut_off():
    partition(12, of_the_leader=False)


def both_sides_of_a_partition_past_gossips_memory():
    partition(50, of_the_leader=True)


if __name__ == "__main__":
    if os.geteuid() != 0:
        sys.exit("kazoo_partition.py cuts networks in two: run it as root")
    sys.exit(harness.run([clients_that_reach_all_members, both_sides_when_the_leader_is_cut_off, both_sides_when_a_follower_is_cut_off,
                          both_sides_of_a_partition_past_gossips_memory], sys.argv[1:]))
