#!/usr/bin/env python3
"""Services over DNS: dig, and the C library.   discovery_dns.py [CASE...]

It needs root, for a resolv.conf of its own, kazoo, and Debian's bind9-dnsutils and unbound.
"""
import json
import os
import subprocess
import sys
import threading
import time
import urllib.request

from kazoo.client import KazooClient
from kazoo.security import make_acl

import harness
from harness import Agent, Member, free_ports, three, until

DOMAIN = "services.strata"
HOST = "127.0.0.77"  # the C library only asks port 53


def put(member, path, value):
    subprocess.run([harness.binary(), "set", path, value], check=True, stdout=subprocess.DEVNULL,
                   env={**os.environ, "STRATA_MEMBERS": member.bind})


def dig(port, name, kind, *options, at=HOST):
    """Status and sorted records of an answer, as dig tells them."""
    said = subprocess.run(["dig", "@" + at, "-p", str(port), "+tries=1", "+time=30", "+noall", "+comments", "+answer",
                           "+additional", *options, name, kind], stdout=subprocess.PIPE, text=True, check=True).stdout
    status = said.split("status: ")[1].split(",")[0]
    return status, sorted(" ".join(line.split()[3:]) for line in said.splitlines() if line and not line.startswith(";"))


def instances(member, service):
    """What a member knows of a service."""
    with urllib.request.urlopen("http://%s/v1/tree?path=/services/%s" % (member.admin, service), timeout=5) as r:
        return json.load(r)["children"]


def behind_agent(*services):
    """Three members, and an agent that answers DNS on port 53."""
    cluster = three()
    for service, instance, value in services:
        put(cluster[0], "/services/%s/%s" % (service, instance), value)
    for member in cluster:  # the agent may choose any
        for service in {s for s, _, _ in services}:
            want = sorted(i for s, i, _ in services if s == service)
            until("%s knows all of %s" % (member.name, service), lambda: instances(member, service) == want)
    agent = Agent(cluster, ["--dns-listen", HOST + ":53"])
    harness.members.append(agent)
    return cluster, agent.start().ready()


def foreign_resolvers():
    """dig and getaddrinfo find what is registered."""
    behind_agent(("api", "one", '{"addr":"10.0.0.5:9090","ports":{"admin":81}}'),
                 ("api", "two", '{"addr":"[fd00::5]:9090"}'),
                 ("api", "three", '{"addr":"10.0.0.6:9090","state":"draining"}'),
                 *[("many", "10.1.0.%d:80" % n, "") for n in range(30)])
    srv = ["A 10.0.0.5", "AAAA fd00::5", "SRV 0 65280 9090 10-0-0-5.api.services.strata.",
           "SRV 0 65280 9090 fd00--5.api.services.strata."]
    for name, kind, want in [
            ("api", "A", ("NOERROR", ["A 10.0.0.5"])),
            ("API", "AAAA", ("NOERROR", ["AAAA fd00::5"])),
            ("_api._tcp", "SRV", ("NOERROR", srv)),
            ("_admin._tcp.api", "SRV", ("NOERROR", ["A 10.0.0.5", "SRV 0 65280 81 10-0-0-5.api.services.strata."])),
            ("api", "TXT", ("NOERROR", [])),
            ("none", "A", ("NXDOMAIN", []))]:
        for options in [], ["+tcp"], ["+noedns"]:
            got = dig(53, "%s.%s" % (name, DOMAIN), kind, *options)
            assert got == want, "%s %s %s: %r" % (name, kind, options, got)
    assert dig(53, "example.com", "A") == ("REFUSED", [])
    # 30 SRV records don't fit into 512 bytes: dig asks again over TCP.
    status, records = dig(53, "_many._tcp." + DOMAIN, "SRV", "+noedns")
    assert status == "NOERROR" and len(records) == 60, records
    assert dig(53, "_many._tcp." + DOMAIN, "SRV", "+noedns", "+ignore")[1] != records

    conf = os.path.join(harness.scratch("resolv"), "resolv.conf")
    with open(conf, "w") as f:
        f.write("nameserver %s\nsearch %s\n" % (HOST, DOMAIN))
    ask = "import socket; print(sorted({a[4][0] for a in socket.getaddrinfo('api', 80)}))"
    said = subprocess.run(["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', conf,
                           harness.PYTHON, "-c", ask], stdout=subprocess.PIPE, text=True, check=True).stdout
    assert said == "['10.0.0.5', 'fd00::5']\n", said


def answers_go_on_without_the_member():
    """The agent's member is killed while clients ask: each answer is whole."""
    cluster, agent = behind_agent(("api", "one", '{"addr":"10.0.0.5:9090"}'),
                                  ("api", "two", '{"addr":"10.0.0.6:9090"}'))
    name, want = "api." + DOMAIN, ("NOERROR", ["A 10.0.0.5", "A 10.0.0.6"])
    answers, over = [], threading.Event()

    def ask():
        while not over.is_set():
            begin = time.monotonic()
            answers.append((dig(53, name, "A"), time.monotonic() - begin))

    asking = threading.Thread(target=ask)
    asking.start()
    try:
        until("there are answers", lambda: len(answers) > 5)
        at = agent.status()["member"]
        for member in cluster:
            if member.name == at:
                member.process.kill()
            else:
                other = member
        put(other, "/services/api/three", '{"addr":"10.0.0.7:9090","state":"draining"}')
        until("the agent has another member", lambda: agent.status()["member"] not in ("", at))
        put(other, "/services/new/one", '{"addr":"10.0.0.8:9090"}')
        until("what is new is found", lambda: dig(53, "new." + DOMAIN, "A") == ("NOERROR", ["A 10.0.0.8"]))
        until("there are more answers", lambda: len(answers) > 25)
    finally:
        over.set()
        asking.join()
    wrong = [a for a, _ in answers if a != want]
    assert not wrong, "%d of %d answers are not whole: %r" % (len(wrong), len(answers), wrong[:5])
    print("     %d answers, the slowest after %.0f ms" % (len(answers), 1000 * max(t for _, t in answers)))


def what_the_agent_alone_may_read():
    """DNS does not tell what an ACL leaves to the agent, also when that has it in memory."""
    ca = os.path.join(harness.scratch("ca"), "ca")
    subprocess.run([harness.binary(), "ca", "--dir", ca, "--member", "one=127.0.0.1", "--agent", "web"], check=True,
                   stdout=subprocess.DEVNULL)
    member = Member("one", "127.0.0.1:%d" % free_ports(1)[0],
                    ["--key-file", ca + "/one/strata.key", "--member-tls-cert", ca + "/one/cert.pem"])
    agent = Agent([member], ["--dns-listen", HOST + ":53", "--member-tls-cert", ca + "/web/cert.pem"])
    harness.members[:] = [member, agent]
    member.start().ready()
    agent.start().ready()
    client = KazooClient(agent.zk)
    client.start()
    own = [make_acl("auth", "", all=True)]  # a client without credentials: the agent
    client.create("/services/open/10.0.0.1:1", makepath=True)
    client.create("/services/open/10.0.0.2:1", acl=own)
    client.create("/services/closed", acl=own)
    client.create("/services/closed/10.0.0.3:1")
    for _ in range(3):  # what is read again is kept in memory
        assert client.get("/services/open/10.0.0.2:1") and client.get_children("/services/closed") == ["10.0.0.3:1"]
        assert dig(53, "open." + DOMAIN, "A") == ("NOERROR", ["A 10.0.0.1"])
        assert dig(53, "closed." + DOMAIN, "A") == ("NXDOMAIN", [])
    client.stop()


RESOLVER = """
server:
  interface: 127.0.0.1
  port: %(port)d
  do-daemonize: no
  chroot: ""
  username: ""
  pidfile: ""
  use-syslog: no
  directory: "%(dir)s"
  module-config: "iterator"
  do-not-query-localhost: no
  harden-referral-path: yes
remote-control:
  control-enable: no
auth-zone:
  name: "corp.example"
  zonefile: "%(dir)s/corp"
  for-upstream: yes
  for-downstream: no
"""
CORP = """
corp.example. 300 IN SOA a.corp.example. b.corp.example. 1 3600 600 86400 5
corp.example. 300 IN NS a.corp.example.
a.corp.example. 300 IN A 127.0.0.1
svc.corp.example. 300 IN NS strata.corp.example.
strata.corp.example. 300 IN A %s
"""


def a_delegated_domain():
    """A recursive resolver finds services by way of the parent domain, and only those that answer."""
    member = harness.single("--dns-listen", HOST + ":53", "--dns-domain", "svc.corp.example", "--dns-nameservers",
                            "strata.corp.example", "--confirm-instances", "100ms")[0]
    where = {"port": free_ports(1)[0], "dir": harness.scratch("unbound")}
    for name, text in ("unbound.conf", RESOLVER % where), ("corp", CORP % HOST):
        with open(os.path.join(where["dir"], name), "w") as f:
            f.write(text)
    resolver = harness.Process(["/usr/sbin/unbound", "-c", os.path.join(where["dir"], "unbound.conf")],
                               stderr=subprocess.STDOUT)
    until("the resolver serves", lambda: any("start of service" in line for line in resolver.lines))
    nobody = "127.0.0.66:%d" % free_ports(1)[0]
    for addr in member.admin, nobody:
        put(member, "/services/api/" + addr, "")

    def ask(name, kind):
        return dig(where["port"], name + "svc.corp.example", kind, at="127.0.0.1")

    until("the one that answers is left", lambda: ask("api.", "A") == ("NOERROR", ["A 127.0.0.1"]))
    assert ask("", "NS") == ("NOERROR", ["NS strata.corp.example."])
    assert ask("none.", "A") == ("NXDOMAIN", [])
    assert ask("", "SOA")[1][0].startswith("SOA strata.corp.example. ")


if __name__ == "__main__":
    sys.exit(harness.run([foreign_resolvers, answers_go_on_without_the_member, what_the_agent_alone_may_read,
                          a_delegated_domain], sys.argv[1:]))
