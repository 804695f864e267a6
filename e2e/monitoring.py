#!/usr/bin/env python3
"""The alerts and the dashboard of packaging/monitoring, by Prometheus and with real members."""
import json
import os
import subprocess
import sys

import harness
from harness import Probe, hosts, three, until
from prometheus import Prometheus, program

FILES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "packaging", "monitoring")
CONFIG = """
global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}
rule_files: ["%s"]
scrape_configs:
  - job_name: strata
    static_configs: [{targets: [%s]}]
"""
# Panels that are empty while all is well.
EMPTY = {"Error rate", "Services without a passing instance", "Certificate expiry"}


def each_alert_fires():
    subprocess.run([program("promtool"), "test", "rules", "alerts_test.yaml"], cwd=FILES, check=True)


def the_dashboard_shows_a_cluster():
    """Each panel has data. When a member dies, alerts begin."""
    cluster = three("--dns-listen", "127.0.0.1:0", "--memory-limit", "512MiB")
    Probe(hosts(cluster))("create", "/services/api/one", "127.0.0.1:9090", True)
    prometheus = Prometheus(CONFIG % (os.path.join(FILES, "alerts.yaml"),
                                      ", ".join('"%s"' % m.admin for m in cluster)))
    with open(os.path.join(FILES, "dashboard.json")) as f:
        panels = [p for p in json.load(f)["panels"] if p["type"] != "row"]

    def empty():
        return [(p["title"], t["expr"]) for p in panels for t in p["targets"]
                if p["title"] not in EMPTY and not prometheus.ask("query", query=t["expr"].replace(
                    "$job", "strata").replace("$__rate_interval", "10s"))["result"]]

    def filled():
        missing = empty()
        assert not missing, "panels without data: %r" % (missing,)
        return True

    until("each panel has data", filled)
    # On a busy machine one scrape may come too late, and an alert be pending until the next.
    # Its disk may really be slow.
    until("nothing is wrong", lambda: all(a["labels"]["alertname"] == "StrataSlowFsync"
                                          for a in prometheus.ask("alerts")["alerts"]))
    cluster[0].process.kill()
    until("alerts begin", lambda: {"StrataMemberDown", "StrataMemberDead", "StrataVoterUnavailable"} <= {
        a["labels"]["alertname"] for a in prometheus.ask("alerts")["alerts"]})


if __name__ == "__main__":
    sys.exit(harness.run([each_alert_fires, the_dashboard_shows_a_cluster], sys.argv[1:]))
