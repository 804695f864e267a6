#!/usr/bin/env python3
"""Clients of the JVM against real members: zkCli.sh, the Java client in several versions, Curator.   jvm.py [CASE...]

It needs Debian's zookeeper, Maven, a JDK and kazoo, and Maven Central for the jars that jvm/pom.xml names.
"""
import glob
import os
import re
import shlex
import subprocess
import sys

import harness
import kazoo_partition
import turns
import zkcli
from harness import Process, leader, over_tls, scratch, single, three, until

HERE = os.path.join(harness.HERE, "jvm")
# 3.4.12 is the last 3.4 that runs with Java 14 and later: 3.4.13 and 3.4.14 can't resolve addresses there (ZOOKEEPER-3779).
VERSIONS = ["3.4.12", "3.5.10", "3.6.4", "3.10.0"]  # the folders that pom.xml fills; the last one has everything
NEWEST = VERSIONS[-1]
# Each is compiled against the oldest client that can do what it asks for.
SOURCES = {
    VERSIONS[0]: ["Cases", "Proxy", "Client", "Suite", "Sessions", "Basics", "ReadOnly", "Sasl"],
    NEWEST: ["Later", "Framework", "Contender", "Sharers", "Locks", "Caches", "Recipes", "Tls", "Turns",
             "Registrar", "Mover", "TtlOutage", "TtlPartition"],
}
REAPING = ["--container-check-interval", "100ms"]


class Programs:
    """The jars of pom.xml and the compiled programs of src."""

    def __init__(self):
        self.find(harness.built("jvm", self.make))

    def make(self, where):
        lib = os.path.join(where, "lib")
        subprocess.run(["mvn", "-q", "-B", "-ntp", "-Dstyle.color=never", "-f", os.path.join(HERE, "pom.xml"), "-Dlib=" + lib,
                        "dependency:copy-dependencies@newest", "dependency:copy@older"], check=True)
        self.find(where)
        for version, names in SOURCES.items():
            self.compile(version, *names)

    def find(self, where):
        lib, self.classes = os.path.join(where, "lib"), os.path.join(where, "classes")
        self.jars = {v: sorted(glob.glob(os.path.join(lib, v, "*.jar"))) for v in VERSIONS}
        for v in VERSIONS[:-1]:
            self.jars[v] += sorted(glob.glob(os.path.join(lib, "logging", "*.jar")))

    def compile(self, version, *names):
        sources = [os.path.join(HERE, "src", n + ".java") for n in names]
        subprocess.run(["javac", "-J-XX:+UseSerialGC", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-Xlint:-options", "-XDsuppressNotes", "-nowarn", "-d", self.classes,
                        "-cp", os.pathsep.join([self.classes, *self.jars[version]]), *sources], check=True)

    def start(self, version, main, *args, properties=(), ns=None):
        """A program; its stderr is shown if it fails."""
        log = os.path.join(scratch(main), "stderr")
        if harness.tls_folder():
            properties = [*properties, "-Dzookeeper.client.secure=true", "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
                          "-Dzookeeper.ssl.trustStore.location=" + os.path.join(harness.tls_folder(), "ca.pem")]
        with open(log, "w") as f:
            p = Process(["java", *properties, "-Dminor=" + version.split(".")[1], "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                         "-cp", os.pathsep.join([self.classes, *self.jars[version]]), main, *args], ns=ns, stdin=subprocess.PIPE, stderr=f)
        p.name, p.log = "%s with %s" % (main, version), log
        return p


_programs = []


def programs():
    if not _programs:
        _programs.append(Programs())
    return _programs[0]


def ends_well(p, patience=120):
    """Waits for the end of a program, all of whose cases must have passed."""
    try:
        code = p.p.wait(timeout=patience)
    except subprocess.TimeoutExpired:
        code = "no end after %d s" % patience
    if code != "no end after %d s" % patience:
        p.reader.join()
    with open(p.log) as f:
        stderr = f.read()
    oks = [line for line in p.lines if line.startswith("ok ")]
    assert code == 0 and oks and not any(line.startswith("FAIL") for line in p.lines), "%s: %s\n%s\n%s" % (
        p.name, code, "\n".join(p.lines), stderr[-3000:])
    return len(oks)


def leader_first(cluster):
    first = leader(cluster)
    return [first] + [m for m in cluster if m is not first]


def when_asked(word, running, act, answer):
    """Acts when all programs have said the word, and tells them."""
    for p in running:
        p.said(word)
    act()
    for p in running:
        p.p.stdin.write(answer + "\n")
        p.p.stdin.flush()


def kill_when_asked(member, running):
    """Kills a member when all programs say that they are in the middle of their work."""
    when_asked("kill", running, member.process.kill, "killed")


def java(cluster, kill=False, meanwhile=lambda running: None):
    """Every version of the Java client at once, each below a root of its own. Only the newest has the jars for TLS."""
    cluster = leader_first(cluster)
    running = []
    for v in [NEWEST] if harness.tls_folder() else VERSIONS:
        args = ["/java-" + v, ",".join(m.zk for m in cluster)] + (["kill"] if kill else [])
        running.append(programs().start(v, "Basics" if v == VERSIONS[0] else "Later", *args))
    if kill:
        kill_when_asked(cluster[0], running)
    meanwhile(running)
    for p in running:
        print("     %s: %d cases" % (p.name, ends_well(p)))


def java_on_one():
    java(single(*REAPING))


def java_on_three_while_the_leader_is_killed():
    java(three(*REAPING), kill=True)


def java_on_one_of_three_without_a_majority():
    alone, *others = leader_first(three())
    running = [programs().start(v, "ReadOnly", "/java-" + v, alone.zk) for v in VERSIONS]
    when_asked("kill", running, lambda: [m.process.kill() for m in others], "killed")
    when_asked("back", running, others[0].start, "back")
    for p in running:
        ends_well(p)


def recipes(cluster, kill=False, root="/recipes", failovers=False):
    cluster = leader_first(cluster)
    args = [root, ",".join(m.zk for m in cluster)] + (["kill"] if kill else ["failovers"] if failovers else [])
    p = programs().start(NEWEST, "Recipes", *args)
    if kill:
        kill_when_asked(cluster[0], [p])
    print("     %s: %d cases" % (p.name, ends_well(p)))


def mutex(cluster, rounds, kill=False, meanwhile=None):
    """Two processes of four contenders, which begin together. Each turn is a line of the journal, written
    while the guard file was the holder's alone. The leader is killed, or meanwhile called, in the middle."""
    cluster = leader_first(cluster)
    here = scratch("mutex")
    journal = os.path.join(here, "journal")
    open(journal, "w").close()

    def grants():
        with open(journal) as f:
            return f.read().split()

    running = [programs().start(NEWEST, "Contender", "/mutex", ",".join(m.zk for m in cluster), "kill" if kill else "keep", here, name, str(rounds))
               for name in ("a", "b")]
    when_asked("ready", running, lambda: None, "go")
    want = sorted("%s%d" % (p, i) for p in "ab" for i in range(4))
    if kill:
        meanwhile = cluster[0].process.kill
    if meanwhile:
        until("each contender had a turn", lambda: set(grants()) >= set(want))
        before = grants()
        meanwhile()
        assert len(before) < len(want) * rounds // 2, "the work was nearly over before anything happened: %d turns" % len(before)
    for p in running:
        ends_well(p)
    assert sorted(grants()) == sorted(want * rounds), "turns: %r" % grants()


def mutex_on_one():
    mutex(single(), 20)


def mutex_on_three_while_the_leader_is_killed():
    mutex(three(), 60, kill=True)


def recipes_on_one():
    recipes(single(*REAPING))


def recipes_on_three_while_the_leader_is_killed():
    recipes(three(*REAPING, advertise=True), kill=True)


def recipes_below_services():
    """At one member: what is written there, others may see a moment later, and these recipes don't wait."""
    recipes(single(*REAPING), root="/services/recipes")


def refused_application_works_after_the_advised_move() -> None:
    """Runs the command that `strata status` prints for a Curator application below /services/app."""
    cluster = three()
    agent = harness.Agent(cluster)
    harness.members.append(agent)
    agent.start().ready()

    def strata(*args: str) -> str:
        command = [harness.binary(), *args, "--admin", "http://" + cluster[0].admin]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout

    def advice() -> list[str]:
        return re.findall(r"strata (routes set .*? --move --yes)", strata("status"))

    def follow_advice() -> None:
        until("the status recommends a command", advice)
        commands = set(advice())
        assert commands == {"routes set /services/app=strong --move --yes"}, commands
        strata(*shlex.split(commands.pop()))

    application = programs().start(NEWEST, "Mover", cluster[0].zk, agent.zk)
    when_asked("refused", [application], follow_advice, "moved")
    ends_well(application)


def persistent_ttl_node_survives_an_outage() -> None:
    """Kills all members, which run with their default settings, for longer than the TTL."""
    cluster = three()
    application = programs().start(NEWEST, "TtlOutage", ",".join(m.zk for m in cluster))
    when_asked("kill", [application], lambda: [m.process.kill() for m in cluster], "killed")
    when_asked("back", [application], lambda: [m.start() for m in cluster], "back")
    ends_well(application)


def persistent_ttl_node_survives_a_partition() -> None:
    """Partitions one member from the others, while clients reach all three. It needs root."""
    with kazoo_partition.Network() as net:
        cluster = net.cluster("--container-check-interval", "4s")
        application = programs().start(NEWEST, "TtlPartition", *[m.zk for m in cluster], ns=kazoo_partition.SWITCH)
        when_asked("part", [application], lambda: net.part(2), "parted")
        when_asked("join", [application], lambda: net.join(2), "joined")
        ends_well(application)


def tls(start, kill=False):
    here = harness.certificates()
    cluster = leader_first(start("--zk-tls-listen", "127.0.0.1:0", "--zk-port-unification", "--tls-cert", os.path.join(here, "server.pem"),
                                 "--tls-key", os.path.join(here, "server.key"), "--tls-ca", os.path.join(here, "ca.pem")))
    args = [",".join(m.tls for m in cluster), ",".join(m.zk for m in cluster), here] + (["kill"] if kill else [])
    p = programs().start(NEWEST, "Tls", *args)
    if kill:
        kill_when_asked(cluster[0], [p])
    print("     %s: %d cases" % (p.name, ends_well(p)))


def tls_on_one():
    tls(single)


def tls_on_three_while_the_leader_is_killed():
    tls(three, kill=True)


PASSWORDS = {"bob": "a good password", "ann": "another one"}


def sasl(start, kill=False):
    here = scratch("sasl")
    users = os.path.join(here, "users.yaml")
    with open(users, "w") as f:
        f.writelines("%s: %s\n" % u for u in PASSWORDS.items())
    os.chmod(users, 0o600)
    cluster = leader_first(start("--sasl-users", users))

    def all_versions(user, *args):
        jaas = os.path.join(here, user)
        with open(jaas, "w") as f:
            f.write('Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="%s" password="%s"; };' % (
                user, PASSWORDS.get(user, "a guess")))
        return [programs().start(v, "Sasl", "/java-" + v, ",".join(m.zk for m in cluster), user, *args,
                                 # 3.9 keeps to what FIPS allows, which DIGEST-MD5 is not, unless it is told otherwise.
                                 properties=["-Djava.security.auth.login.config=" + jaas, "-Dzookeeper.fips-mode=false"]) for v in VERSIONS]

    running = all_versions("bob", *(["kill"] if kill else []))
    if kill:
        kill_when_asked(cluster[0], running)
    for p in running:
        ends_well(p)
    for p in all_versions("ann") + all_versions("mallory"):
        ends_well(p)


def sasl_on_one():
    sasl(single)


def sasl_on_three_while_the_leader_is_killed():
    sasl(three, kill=True)


def shared_with_go(case):
    """A lock that Curator and a Go program share, each being first once."""
    def run():
        ours, clients = turns.go("curator")
        theirs = turns.Driver(programs().start(NEWEST, "Turns", clients))
        theirs.expect("ready")
        case(ours, theirs)
        case(theirs, ours)

    run.__name__ = "go_and_curator_share_a_" + case.__name__
    return run


def curator_is_refused_while_strata_lock_holds(through_agent: bool = False) -> None:
    """Curator would sort the name of `strata lock` last. Each recipe works once the command has exited."""
    cluster = single()
    member, probe = cluster[0], harness.Probe(cluster[0].zk)
    server = member
    if through_agent:
        server = harness.Agent(cluster)
        harness.members.append(server)
        server.start().ready()
    curator = turns.Driver(programs().start(NEWEST, "Turns", server.zk))
    curator.expect("ready")

    def contains(log: str, pattern: str) -> bool:
        with open(log) as f:
            return re.search(pattern, f.read()) is not None

    for kind, path in [("mutex", "/turns/mutex"), ("rlock", "/turns/rw"), ("wlock", "/turns/rw"),
                       ("semaphore:1", "/turns/semaphore/locks"), ("latch:l", "/turns/latch")]:
        holder = Process([harness.binary(), "lock", "--members", member.bind, path, "--", "sh", "-c", "echo held; read line"],
                         stdin=subprocess.PIPE)
        holder.said("held")
        curator.tell("take", "refused-" + kind, kind)
        if kind.startswith("latch"):  # it creates its znode in the background, and only logs a failure
            until("the latch logs the refusal", lambda: contains(curator.process.log, r"rc = -8"))
            curator.waits()
        else:
            failure = curator.process.said("failed take refused-" + kind)
            assert "BadArgumentsException" in failure, failure
            curator.read += 1
        assert len(probe("children", path)) == 1, probe("children", path)
        until("the server logs the remedy", lambda: contains(server.log, r"request of Curator.*%s\b.*lock\.\w+Names" % path))

        holder.p.stdin.write("\n")
        holder.p.stdin.flush()
        assert holder.p.wait(timeout=harness.PATIENCE) == 0
        curator.take(kind, kind)
        curator.free(kind)


def curator_is_refused_at_an_agent() -> None:
    curator_is_refused_while_strata_lock_holds(through_agent=True)


CASES = zkcli.CASES + [
    java_on_one, java_on_three_while_the_leader_is_killed, java_on_one_of_three_without_a_majority,
    mutex_on_one, mutex_on_three_while_the_leader_is_killed,
    recipes_on_one, recipes_on_three_while_the_leader_is_killed,
    recipes_below_services, refused_application_works_after_the_advised_move,
    persistent_ttl_node_survives_an_outage, persistent_ttl_node_survives_a_partition,
    shared_with_go(turns.mutex), shared_with_go(turns.latch), shared_with_go(turns.read_write), shared_with_go(turns.semaphore),
    curator_is_refused_while_strata_lock_holds, curator_is_refused_at_an_agent,
    tls_on_one, tls_on_three_while_the_leader_is_killed,
    over_tls(java_on_one), over_tls(java_on_three_while_the_leader_is_killed),
    over_tls(mutex_on_one), over_tls(recipes_on_one), over_tls(recipes_on_three_while_the_leader_is_killed),
    sasl_on_one, sasl_on_three_while_the_leader_is_killed,
]

if __name__ == "__main__":
    sys.exit(harness.run(CASES, sys.argv[1:]))
