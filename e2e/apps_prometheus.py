#!/usr/bin/env python3
"""Prometheus finds its targets below /services, with serverset_sd and nerve_sd at the members, and with http_sd at an agent."""
import http.server
import json
import sys
import threading
import urllib.error
import urllib.request

import harness
from harness import Agent, Probe, hosts, three, until
from prometheus import Prometheus

# Where each job looks, and how what registers there describes an instance.
JOBS = {
    "serverset": ("/services/web", lambda port: {
        "serviceEndpoint": {"host": "127.0.0.1", "port": port}, "additionalEndpoints": {},
        "status": "ALIVE", "shard": 0}),
    "nerve": ("/services/api", lambda port: {"host": "127.0.0.1", "port": port, "name": "api"}),
}
CONFIG = """
global: {scrape_interval: 1s, scrape_timeout: 1s}
scrape_configs:
  - job_name: serverset
    serverset_sd_configs: [{servers: [%(servers)s], paths: [/services/web]}]
  - job_name: nerve
    nerve_sd_configs: [{servers: [%(servers)s], paths: [/services/api]}]
  - job_name: http
    http_sd_configs: [{url: "http://%(agent)s/v1/http_sd?service=http&port=metrics", refresh_interval: 1s}]
"""


class Metrics(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        self.wfile.write(b"answers 1\n")

    def log_message(self, *_):
        pass


def instance():
    """The port of a program that has metrics."""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Metrics)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def ask_agent(agent, method, name, port=None):
    """Registers an instance as a program does that has HTTP alone, or removes it."""
    body = port and json.dumps({"address": agent.admin, "ports": {"metrics": port}, "ttl": "10m"}).encode()
    request = urllib.request.Request("http://%s/v1/services/http/%s" % (agent.admin, name), body, method=method)

    def ask():  # while the agent looks for another member, it may say that it can't
        try:
            with urllib.request.urlopen(request, timeout=30) as answer:
                return answer.status
        except urllib.error.HTTPError as e:
            if method == "DELETE" and e.code == 404:  # an earlier one has done it after all
                return e.code
            raise AssertionError(e.read().decode()) from e

    until("%s %s" % (method, name), ask)


class Targets(Prometheus):
    def targets(self):
        """Those that it scrapes, as (job, port), and whether each answers."""
        return {(t["labels"]["job"], int(t["labels"]["instance"].rpartition(":")[2])):
                t["health"] == "up" for t in self.ask("targets")["activeTargets"]}


def targets_follow_the_instances():
    """Each member is killed once. Meanwhile an instance comes, one changes and one goes."""
    cluster = three()
    steady, moving = Probe(hosts(cluster)), Probe(hosts(cluster))
    stay = set()
    for job, (place, describe) in JOBS.items():
        port = instance()
        stay.add((job, port))
        steady("create", place + "/member_0000000000", json.dumps(describe(port)), True)
        moving("create", place + "/member_0000000001", json.dumps(describe(instance())), True)
    agent, port = Agent(cluster).start().ready(), instance()
    harness.members.append(agent)
    stay.add(("http", port))
    ask_agent(agent, "PUT", "steady", port)
    ask_agent(agent, "PUT", "moving", instance())
    prometheus = Targets(CONFIG % {
        "servers": ", ".join('"%s"' % m.zk for m in cluster), "agent": agent.admin})
    found = False  # those that stay

    def scrapes(want):
        nonlocal found
        now = prometheus.targets()
        if found and not stay <= set(now):
            raise RuntimeError("instances that stay are gone: %r of %r" % (now, stay))
        found = stay <= set(now)
        assert now == dict.fromkeys(want, True), "it has %r" % now
        return True

    last = None
    for n, member in enumerate(cluster):
        member.process.kill()
        # It begins at the member that is killed last, so that its end is told when it comes.
        client = Probe(hosts(cluster, (n + 2) % 3))
        want = set(stay)
        for job, (place, describe) in JOBS.items():
            comes, changed = instance(), instance()
            want |= {(job, comes), (job, changed)}
            client("create", "%s/member_%010d" % (place, 2 + n), json.dumps(describe(comes)), True)
            client("set", place + "/member_0000000001", json.dumps(describe(changed)))
        comes, changed = instance(), instance()
        want |= {("http", comes), ("http", changed)}
        ask_agent(agent, "PUT", "comes%d" % n, comes)
        ask_agent(agent, "PUT", "moving", changed)
        if last:
            last("close")
            ask_agent(agent, "DELETE", "comes%d" % (n - 1))
        last = client
        until("the targets are those that are there", lambda: scrapes(want))
        member.start().ready()


if __name__ == "__main__":
    sys.exit(harness.run([targets_follow_the_instances], sys.argv[1:]))
