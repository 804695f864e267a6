#!/usr/bin/env python3
"""packaging/kubernetes in a real Kubernetes: what docs/deployment.md says.   kubernetes.py

Run it as root with `.ci/run kubernetes`, which provides its programs. Each case goes on where
the one before has ended.
"""
import functools
import glob
import json
import os
import subprocess
import sys

import harness
from harness import Probe, ProbeError, binary, scratch, until
from kubenodes import CONFIG, HERE, control_plane, get, images, inside, kubectl, node, run
from prometheus import Prometheus

MANIFESTS = os.path.join(harness.HERE, "..", "packaging", "kubernetes")
MEMBERS, AGENTS = "statefulset/strata", "daemonset/strata-agent"
OF_MEMBERS = "app.kubernetes.io/component=member"
SCRAPE = """
scrape_configs:
  - job_name: strata
    scrape_interval: 1s
    scrape_timeout: 1s
    kubernetes_sd_configs: [{role: pod, kubeconfig_file: %s}]
    relabel_configs:
      - source_labels:
          - __meta_kubernetes_pod_label_app_kubernetes_io_name
          - __meta_kubernetes_pod_label_app_kubernetes_io_component
          - __meta_kubernetes_pod_container_port_name
        regex: strata;(member|agent);admin
        action: keep
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
"""


class Events:
    """What a failed case shows of Kubernetes."""
    name = "Kubernetes"

    @staticmethod
    def tail():
        return "".join(subprocess.run(["kubectl", "--request-timeout=5s", *what], text=True,
                                      stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout
                       for what in (["get", "pods", "-o", "wide"], ["get", "events"],
                                    ["logs", "--prefix", "--tail=30", "-l", OF_MEMBERS]))


done = []


def case(f):
    """A case that needs those before it."""

    @functools.wraps(f)
    def after():
        assert len(done) == CASES.index(after), "a case before it has failed"
        harness.members.append(Events)
        f()
        done.append(f)

    return after


def on(pod, *command):
    return kubectl("exec", pod, "--", "strata", *command)


def rolled(*what):
    for each in what:
        kubectl("rollout", "status", each, "--timeout=90s")


def members():
    return sorted(m["name"] for m in json.loads(on("strata-0", "members", "-o", "json")))


def session_outlives(update):
    """A ZooKeeper client writes during an update: it loses one answer at most, and no session."""
    address = get("service", "strata")["spec"]["clusterIP"] + ":2181"
    client = Probe(address, ns="node-0")
    mine = "/tasks/" + client("session")
    client("create", mine, "", True)
    kubectl("rollout", "restart", update)
    rollout = subprocess.Popen(["kubectl", "rollout", "status", update, "--timeout=90s"])
    written = lost = 0
    while rollout.poll() is None:
        try:
            client("set", "/tasks", str(written))
            written += 1
        except ProbeError as e:
            assert "ConnectionLoss" in str(e), e
            lost += 1
    assert rollout.returncode == 0 and written > 20 and lost <= 1, (written, lost)
    assert client("exists", mine) and "LOST" not in client("states"), client("states")


@case
def all_start():
    control_plane()
    archives = images()
    for i in range(3):
        node(i, archives)
    kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    files = scratch("certificates")
    run(binary(), "ca", "--dir", files, "--member", "strata=strata", "--agent", "node")
    kubectl("create", "secret", "generic", "strata-member", "--from-file=%s/strata" % files)
    kubectl("create", "secret", "generic", "strata-agent", "--from-file=%s/node" % files)
    kubectl("apply", "-f", MANIFESTS)
    rolled(MEMBERS, AGENTS)
    assert members() == ["strata-0", "strata-1", "strata-2"], members()
    assert len({p["spec"]["nodeName"] for p in get("pods", "-l", OF_MEMBERS)["items"]}) == 3
    until("one may go", lambda: get("pdb", "strata-members")["status"]["disruptionsAllowed"] == 1)
    on("strata-0", "set", "/config/limits", "100")
    assert on(AGENTS, "get", "/config/limits") == "100"


@case
def programs_notice_no_update():
    session_outlives(MEMBERS)
    session_outlives(AGENTS)


@case
def all_restart_with_other_addresses():
    kubectl("delete", "pods", "-l", OF_MEMBERS)
    rolled(MEMBERS)
    assert on("strata-0", "get", "/config/limits") == "100"


@case
def one_more_and_back():
    node(3, glob.glob(HERE + "/*.tar"))
    kubectl("scale", MEMBERS, "--replicas=4")
    rolled(MEMBERS)
    assert members() == ["strata-0", "strata-1", "strata-2", "strata-3"], members()
    kubectl("scale", MEMBERS, "--replicas=3")
    kubectl("wait", "--for=delete", "pod/strata-3", "--timeout=60s")
    on("strata-0", "members", "remove", "strata-3")
    kubectl("delete", "pvc", "data-strata-3")
    assert members() == ["strata-0", "strata-1", "strata-2"], members()


@case
def prometheus_finds_the_members():
    prometheus = Prometheus(SCRAPE % CONFIG)

    def ready():
        found = prometheus.ask("query", query="strata_failure_tolerance == 1")["result"]
        return sorted(r["metric"]["instance"] for r in found) == ["strata-0", "strata-1", "strata-2"]

    until("the members are scraped", ready)


CASES = [all_start, programs_notice_no_update, all_restart_with_other_addresses,
         one_more_and_back, prometheus_finds_the_members]

if __name__ == "__main__":
    inside()
    sys.exit(harness.run(CASES))
