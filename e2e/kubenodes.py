"""A real Kubernetes on this machine, in namespaces that end with the program that starts it.

Each node is a network namespace with a kubelet, a containerd and a kube-proxy. The control plane
and the DNS server are in that of the program. `.ci/run kubernetes` provides the programs.
"""
import glob
import json
import os
import shutil
import signal
import subprocess
import sys

import harness
from harness import until

HERE = "/run/kube"  # in memory, in a mount namespace of its own
HOST = "10.211.0.1"
PODS = "10.244.%d.0/24"  # of a node
CGROUP = "strata-kube"
CONFIG = HERE + "/config"
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet",
            "kube-proxy", "kubectl", "coredns", "containerd", "ctr", "runc", "buildah", "iptables",
            "openssl", "prometheus")

# What a kubelet sets for the whole machine. Here it finds it set, in files that hide the real ones.
KERNEL = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10,
          "kernel/panic_on_oops": 1, "kernel/keys/root_maxkeys": 1000000,
          "kernel/keys/root_maxbytes": 25000000}

COREDNS = """
cluster.local {
    bind %(host)s
    errors
    kubernetes cluster.local {
        kubeconfig %(config)s
    }
    cache 30
}
. {
    bind %(host)s
    template ANY ANY {
        rcode NXDOMAIN
    }
}
"""

CONTAINERD = """
version = 2
root = "%(dir)s/containerd"
state = "%(dir)s/state"
[grpc]
address = "%(dir)s/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
disable_apparmor = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "%(dir)s/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
"""

# The first process of each pod.
PAUSE = 'package main\n\nimport "time"\n\nfunc main() {\n\ttime.Sleep(1 << 62)\n}\n'


def inside():
    """Runs this program again, in its own namespaces, and returns there alone."""
    if os.getpid() != 1:
        missing = [p for p in PROGRAMS if not shutil.which(p)]
        if missing:
            sys.exit("not in $PATH: %s; run .ci/run kubernetes" %
                     ", ".join(missing))
        os.environ["CGO_ENABLED"] = "0"  # the image has no C library
        harness.binary()
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # which ends the namespaces, too
        try:
            sys.exit(subprocess.call(["unshare", "--mount", "--net", "--pid", "--fork",
                                      "--kill-child", "--mount-proc", sys.executable, *sys.argv]))
        finally:
            for top in glob.glob("/sys/fs/cgroup/*/" + CGROUP):
                for group, _, _ in os.walk(top, topdown=False):
                    os.rmdir(group)
    for place in "/run", "/var/lib/cni", "/var/lib/kubelet", "/var/log":
        os.makedirs(place, exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", place)
    for name, value in KERNEL.items():
        file = write("%s/kernel/%s" % (HERE, name), "%d\n" % value)
        run("mount", "--bind", file, "/proc/sys/" + name)
    write("/proc/sys/net/ipv4/ip_forward", "1")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "nodes", "type", "bridge")
    run("ip", "addr", "add", HOST + "/24", "dev", "nodes")
    run("ip", "link", "set", "nodes", "up")
    os.environ["KUBECONFIG"] = CONFIG


def run(*args, **kw):
    """Runs a command, and returns what it says."""
    return subprocess.run(args, check=True, stdout=subprocess.PIPE, text=True, **kw).stdout


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as f:
        f.write(text)
    return path


def start(*args, node=None):
    """Starts a program that runs until the end of the namespaces. Its log is in HERE."""
    where = ["nsenter", "--net=/run/netns/" + node] if node else []
    with open("%s/%s-%s.log" % (HERE, args[0], node), "w") as log:
        subprocess.Popen([*where, *args], stdout=log, stderr=log)


def works(*args):
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    return subprocess.run(args, **quiet).returncode == 0


def kubectl(*args, **kw):
    return run("kubectl", *args, **kw)


def get(*args):
    return json.loads(kubectl("get", "-o", "json", *args))


def control_plane():
    write(CONFIG, json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "here",
        "clusters": [{"name": "here", "cluster": {"server": "https://%s:6443" % HOST,
                                                  "insecure-skip-tls-verify": True}}],
        "users": [{"name": "admin", "user": {"token": "admin"}}],
        "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}]}))
    tokens = write(HERE + "/tokens", "admin,admin,1,system:masters\n")
    key = HERE + "/accounts.key"
    run("openssl", "genrsa", "-out", key, "2048", stderr=subprocess.DEVNULL)
    start("etcd", "--data-dir", HERE + "/etcd", "--log-level", "error")
    start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=" + HERE,
          "--token-auth-file=" + tokens, "--authorization-mode=AlwaysAllow",
          "--service-cluster-ip-range=10.96.0.0/16", "--bind-address=" + HOST,
          "--advertise-address=" + HOST, "--kubelet-preferred-address-types=InternalIP",
          "--service-account-issuer=https://here", "--service-account-key-file=" + key,
          "--service-account-signing-key-file=" + key)
    until("the API server answers", lambda: works("kubectl", "get", "namespace", "default"))
    common = ["--kubeconfig=" + CONFIG, "--leader-elect=false", "--cert-dir=" + HERE]
    start("kube-controller-manager", "--service-account-private-key-file=" + key, *common)
    start("kube-scheduler", *common)
    start("coredns", "-conf", write(HERE + "/Corefile", COREDNS % {"host": HOST, "config": CONFIG}))


def image(name, containerfile, context):
    """Builds an image, and returns it as a file."""
    file = "%s/%s.tar" % (HERE, os.path.basename(name))
    buildah = ["buildah", "--root", HERE + "/images", "--runroot", HERE + "/buildah",
               "--storage-driver", "vfs"]
    run(*buildah, "bud", "--quiet", "--isolation", "chroot", "--format", "docker",
        "-f", containerfile, "-t", name, context)
    run(*buildah, "push", "--quiet", name, "docker-archive:%s:%s:latest" % (file, name))
    return file


def images():
    """Builds the image of packaging/Containerfile, and that of the first process of each pod."""
    dist, pause = HERE + "/dist", HERE + "/pause"
    os.makedirs(dist + "/data")
    os.makedirs(dist + "/strata_linux_" + run("go", "env", "GOARCH").strip())
    shutil.copy(harness.binary(), glob.glob(dist + "/strata_*")[0] + "/strata")
    run("go", "build", "-o", pause + "/pause", write(pause + "/pause.go", PAUSE))
    write(pause + "/Containerfile", 'FROM scratch\nCOPY pause /pause\nENTRYPOINT ["/pause"]\n')
    return [image("docker.io/library/strata",
                  os.path.join(harness.HERE, "..", "packaging", "Containerfile"), dist),
            image("localhost/pause", pause + "/Containerfile", pause)]


def node(i, archives):
    """Starts a node that has the images, and a volume for a member."""
    name, address, here = "node-%d" % i, "10.211.0.%d" % (10 + i), "%s/node-%d" % (HERE, i)
    run("ip", "netns", "add", name)
    run("ip", "-n", name, "link", "add", "eth0", "type", "veth", "peer", "name", name, "netns", "1")
    run("ip", "link", "set", name, "master", "nodes", "up")
    run("ip", "-n", name, "addr", "add", address + "/24", "dev", "eth0")
    for link in "lo", "eth0":
        run("ip", "-n", name, "link", "set", link, "up")
    run("ip", "-n", name, "route", "add", "default", "via", HOST)
    run("ip", "route", "add", PODS % i, "via", address)
    write(here + "/cni/pods.conflist", json.dumps({
        "cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": {
            "type": "host-local", "dataDir": here + "/addresses",
            "ranges": [[{"subnet": PODS % i}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}))
    start("containerd", "--config", write(here + "/containerd.toml", CONTAINERD % {"dir": here}),
          node=name)
    ctr = ["ctr", "--address", here + "/containerd.sock", "--namespace", "k8s.io"]
    until("containerd answers", lambda: works(*ctr, "version"))
    for archive in archives:
        run(*ctr, "images", "import", archive)
    kubelet = write(here + "/kubelet.yaml", json.dumps({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"}, "podLogsDir": here + "/logs",
        "containerRuntimeEndpoint": "unix://%s/containerd.sock" % here,
        "cgroupDriver": "cgroupfs", "cgroupRoot": "/" + CGROUP, "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [], "failSwapOn": False, "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "0%"},
        "clusterDNS": [HOST], "clusterDomain": "cluster.local"}))
    start("kubelet", "--config", kubelet, "--kubeconfig", CONFIG, "--root-dir", here + "/kubelet",
          "--cert-dir", here, "--hostname-override", name, "--node-ip", address,
          "--node-labels", "topology.kubernetes.io/zone=zone-%d" % i, node=name)
    start("kube-proxy", "--kubeconfig", CONFIG, "--hostname-override", name,
          "--cluster-cidr", "10.244.0.0/16", "--conntrack-max-per-core", "0", node=name)
    os.makedirs(here + "/volume/lost+found")  # like a new file system
    kubectl("apply", "-f", "-", input=json.dumps({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"],
                 "persistentVolumeReclaimPolicy": "Retain", "local": {"path": here + "/volume"},
                 "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{
                     "key": "kubernetes.io/hostname", "operator": "In", "values": [name]}]}]}}}}))
