#!/usr/bin/env python3
"""The chart's update and scaling procedures, with Kubernetes' real controllers and kubelets.

Run it as root with `.ci/run kubernetes`. Each case continues with the cluster of the previous one.
"""
import json
import os
import subprocess
import sys
import urllib.request

import harness
from harness import binary, scratch, until
from kubenodes import HERE, control_plane, get, images, inside, kubectl, node, run, works
from kubernetes import MEMBERS, OF_MEMBERS, Events, on

CHART = os.path.join(harness.HERE, "..", "packaging", "helm", "strata")
VALUES = ("--set=agents.enabled=false,members.podLabels.team=core,backup.enabled=true,"
          "backup.storage.className=late")
TIMEOUT = 240  # in seconds


def upgrade(*flags: str) -> None:
    run("helm", "upgrade", "strata", CHART, "--reuse-values", *flags)


def apply_template(replicas: int) -> None:
    """Applies the chart as a GitOps controller does, without access to the running objects."""
    text = run("helm", "template", "strata", CHART, VALUES, f"--set=members.replicas={replicas}")
    kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", input=text)


def voters() -> int:
    return sum(m["role"] == "voter" for m in json.loads(on("strata-0", "members", "-o", "json")))


def expect_cluster(size: int) -> None:
    """Waits for the rollout, and checks that all pods are the voters of the original cluster."""
    def settled() -> bool:
        pods = get("pods", "-l", OF_MEMBERS + ",team=core")["items"]
        return len(pods) == size and not any("deletionTimestamp" in p["metadata"] for p in pods)

    for _ in range(2):  # the controller counts a terminating pod as ready
        kubectl("rollout", "status", MEMBERS, f"--timeout={TIMEOUT}s")
        until(f"{size} pods remain", settled, TIMEOUT)
    assert voters() == size, on("strata-0", "members")
    for i in range(size):
        assert on(f"strata-{i}", "get", "/owner") == "first"
        on(f"strata-{i}", "set", "/size", str(size))


def install_with_backups_finishes() -> None:
    control_plane()
    archives = images()
    for i in range(3):
        node(i, archives)
    kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    os.makedirs(HERE + "/backups")
    kubectl("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "late"},
         "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"},
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "backups"},
         "spec": {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"],
                  "storageClassName": "late", "hostPath": {"path": HERE + "/backups"}}}]}))
    files = scratch("certificates")
    run(binary(), "ca", "--dir", files, "--member", "strata=strata-admin")
    kubectl("create", "secret", "generic", "strata-member", f"--from-file={files}/strata")
    run("helm", "install", "strata", CHART, VALUES, "--set=members.replicas=1", "--wait",
        f"--timeout={TIMEOUT}s")
    on("strata-0", "set", "/owner", "first")


def kubectl_scale_grows_one_cluster() -> None:
    kubectl("scale", MEMBERS, "--replicas=3")
    expect_cluster(3)
    upgrade()
    expect_cluster(3)


def update_waits_for_a_member_that_is_down() -> None:
    host = get("pod", "strata-0")["spec"]["nodeName"]
    kubectl("cordon", host)
    kubectl("delete", "pod", "strata-0")
    upgrade("--set=members.podAnnotations.release=next")
    until("strata-2 delays its stop",
          lambda: "delaying this member's stop" in kubectl("logs", "strata-2"), TIMEOUT)
    until("the status of strata-2 names the member that it waits for",
          lambda: "keep the quorum: member strata-0" in on("strata-2", "status"), TIMEOUT)
    assert not works("kubectl", "wait", "--for=delete", "pod/strata-2", "--timeout=10s")
    on("strata-1", "set", "/during", "update")
    kubectl("uncordon", host)
    expect_cluster(3)


def helm_scales_down() -> None:
    upgrade("--set=members.replicas=3")
    upgrade("--set=members.replicas=1", "--force-conflicts")
    expect_cluster(1)


def gitops_scales_in_both_directions() -> None:
    for replicas in 3, 1:
        apply_template(replicas)
        expect_cluster(replicas)
    for name in "strata-1", "strata-2":
        assert f"member {name} is demoted" in on("strata-0", "status")
        on("strata-0", "members", "remove", name)
        kubectl("delete", "pvc", "data-" + name)
    expect_cluster(1)


def operator_repairs_any_znode_and_signs_in() -> None:
    assert "on" in on("strata-0", "acl", "inherit").split()
    on("strata-0", "acl", "set", "/owner", "x509:CN=other:cdrwa")
    on("strata-0", "acl", "set", "/owner", "x509:CN=strata:cdrwa")
    request = urllib.request.Request("http://127.0.0.1:8080/v1/access", headers={
        "Authorization": "Bearer " + on("strata-0", "token", "/data").strip()})
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with subprocess.Popen(["kubectl", "port-forward", "strata-0", "8080"]) as forward:
        try:
            access = until("the port is forwarded", lambda: json.load(direct.open(request, timeout=5)))
        finally:
            forward.terminate()
    assert access["signed_in"] and access["role"] == "change", access


def member_serves_a_backup_after_its_data_is_deleted() -> None:
    host = get("pod", "strata-0")["spec"]["nodeName"]
    run("find", f"{HERE}/{host}/volume", "-mindepth", "1", "-delete")
    with open(HERE + "/rescued.strata", "wb") as file:
        subprocess.run(["kubectl", "exec", "strata-0", "--", "strata", "backup", "--stale", "-"],
                       stdout=file, check=True)
    run(binary(), "backup", "verify", file.name)


def main() -> int:
    inside()
    for case in (install_with_backups_finishes, kubectl_scale_grows_one_cluster,
                 update_waits_for_a_member_that_is_down, helm_scales_down,
                 gitops_scales_in_both_directions, operator_repairs_any_znode_and_signs_in,
                 member_serves_a_backup_after_its_data_is_deleted):
        harness.members.append(Events)
        if harness.run([case]):
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
