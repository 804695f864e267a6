#!/usr/bin/env python3
"""The manual's HTTP lock clients, behind nginx and HAProxy with TLS.   http_locks.py [CASE...]

It needs nginx, haproxy, curl and jq.
"""
import contextlib
import http.client
import json
import os
import pathlib
import select
import signal
import socket
import ssl
import subprocess
import sys
import time

import harness
from harness import Agent, Process, certificates, free_ports, scratch, three, until

EXAMPLES = pathlib.Path(harness.HERE).parent / "examples" / "httplock"
BASH = ["bash", str(EXAMPLES / "with-lock.sh")]
PYTHON = [harness.PYTHON, str(EXAMPLES / "with_lock.py")]
TOKENS = {"write": "w" * 32, "app": "a" * 32, "change": "c" * 32}
LOCK = "/locks/job"
HOLDER = "/v1/locks/holder?path="
VALIDITY = 9  # seconds, with the clients' TTL
PROXY_TIMEOUT = 60  # seconds; nginx's default
OPEN_FILES = 512  # the limit of a server whose listener is filled
MIN_PLACES = 128  # the waiters that any server holds

# The work happens in a child, which ignores SIGTERM and outlives the job. It appends its fencing token to a file
# that all jobs share, so an overlap appears as a decreasing token. The job exits with the status in the file "exit".
JOB = """
(trap '' TERM; while :; do echo "$STRATA_LOCK_TOKEN" >> "$0/../work"; : > "$0/active"; sleep 0.05; done) &
echo "$$ $!" > "$0/pids.new" && mv "$0/pids.new" "$0/pids"
trap ': > "$0/terminated"' TERM
until [ -s "$0/exit" ]; do sleep 0.05; done
exit "$(cat "$0/exit")"
"""


def nginx(folder, port, servers):
    pem = certificates()
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {folder}/pid; error_log stderr crit;
        events {{}}
        http {{
            access_log {folder}/access.log;
            {" ".join(f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))}
            upstream strata {{ {" ".join(f"server {s.admin};" for s in servers)} }}
            server {{
                listen 127.0.0.1:{port} ssl;
                ssl_certificate {pem}/server.pem; ssl_certificate_key {pem}/server.key;
                location / {{
                    proxy_pass https://strata;
                    proxy_ssl_verify on; proxy_ssl_name localhost; proxy_ssl_trusted_certificate {pem}/ca.pem;
                }}
            }}
        }}""")
    return Process(["/usr/sbin/nginx", "-e", "stderr", "-p", str(folder), "-c", "nginx.conf"])


def haproxy(folder, port, servers):
    pem = pathlib.Path(certificates())
    (folder / "both.pem").write_text((pem / "server.pem").read_text() + (pem / "server.key").read_text())
    backends = "\n".join(f"server s{i} {s.admin} ssl ca-file {pem}/ca.pem" for i, s in enumerate(servers))
    (folder / "haproxy.cfg").write_text(f"""
        global
            maxconn 200
        listen strata
            mode http
            bind 127.0.0.1:{port} ssl crt {folder}/both.pem alpn h2,http/1.1
            balance roundrobin
            option redispatch 1
            option abortonclose
            timeout connect 1s
            timeout client {PROXY_TIMEOUT}s
            timeout server {PROXY_TIMEOUT}s
            {backends}\n""")
    return Process(["/usr/sbin/haproxy", "-db", "-f", str(folder / "haproxy.cfg")])


def send(connection, method, target, role="write", **headers):
    connection.request(method, target, headers={"Authorization": "Bearer " + TOKENS[role], **headers})


def request(address, method, target, role="write", **headers):
    """Returns the status and the body."""
    context = ssl.create_default_context(cafile=os.path.join(certificates(), "ca.pem"))
    with contextlib.closing(http.client.HTTPSConnection(address, timeout=harness.PATIENCE, context=context)) as connection:
        send(connection, method, target, role, **headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Deployment:
    """Three members and an agent, which require tokens, behind one proxy."""

    def __init__(self, start_proxy):
        self.folder = pathlib.Path(scratch("locks"))
        users = self.folder / "users.yaml"
        users.touch(0o600)
        users.write_text("".join(f"{role}: {{role: {role}, token: {token}}}\n" for role, token in TOKENS.items()))
        pem = certificates()
        flags = ["--admin-users", str(users), "--admin-tls-cert", f"{pem}/server.pem", "--admin-tls-key", f"{pem}/server.key"]
        self.members = three(*flags)
        self.agent = Agent(self.members, flags).start().ready()
        harness.members.append(self.agent)
        port = free_ports(1)[0]
        self.address = f"127.0.0.1:{port}"
        self.proxy = start_proxy(self.folder, port, [*self.members, self.agent])
        until("the proxy serves", lambda: request(self.address, "GET", HOLDER + LOCK)[0] == 404)
        self.clients = []

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for client in self.clients:
            client.kill()  # its watchdog kills the job
            if failure:
                print(f"--- stderr of {client.p.args[1]}\n{client.errors()}")
        if not failure:
            tokens = self.work()
            assert tokens == sorted(tokens), "a job has worked after its successor had started"

    def work(self):
        with contextlib.suppress(FileNotFoundError):
            return [int(line) for line in (self.folder / "work").read_text().split()]
        return []

    def get(self, target):
        """Bypasses the proxy. Returns the JSON body, or None unless the status is 200."""
        status, body = request(self.agent.admin, "GET", target, "change")
        return json.loads(body) if status == 200 else None

    def contenders(self):
        return len((self.get("/v1/tree?path=" + LOCK) or {}).get("children") or [])

    def is_free(self):
        return request(self.agent.admin, "GET", HOLDER + LOCK)[0] == 404

    def leader(self):
        name = until("a leader", lambda: json.loads(request(self.members[0].admin, "GET", "/v1/status")[1])["leader"])
        return next(m for m in self.members if m.name == name)

    def start(self, program, address=None, path=LOCK, role="write"):
        self.clients.append(Client(self, program, f"https://{address or self.address}{HOLDER}{path}", TOKENS.get(role, role)))
        return self.clients[-1]

    def start_holder(self, program):
        return self.start(program).await_job()

    def start_waiter(self, program, address=None):
        client = self.start(program, address)
        until("the second client is queued", lambda: self.contenders() == 2)
        return client


class Client(Process):
    """One of the manual's clients, which runs JOB."""

    def __init__(self, deployment, program, url, token):
        self.folder = deployment.folder / f"client{len(deployment.clients)}"
        self.folder.mkdir()
        ca = os.path.join(certificates(), "ca.pem")
        environment = dict(os.environ, STRATA_ADMIN_TOKEN=token, CURL_CA_BUNDLE=ca, SSL_CERT_FILE=ca, no_proxy="*")
        with open(self.folder / "stderr", "w") as stderr:
            super().__init__([*program, url, "sh", "-c", JOB, str(self.folder)], env=environment, stderr=stderr,
                             stdin=subprocess.DEVNULL, start_new_session=True)

    def errors(self):
        return (self.folder / "stderr").read_text()

    def has_started(self):
        return (self.folder / "pids").exists() and (self.folder / "active").exists()

    def await_job(self):
        until("the job starts", self.has_started)
        return self

    def running(self):
        """Returns how many of the job and its child are running."""
        count = 0
        for pid in (self.folder / "pids").read_text().split():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                count += pathlib.Path(f"/proc/{pid}/stat").read_text().split()[2] != "Z"
        return count

    def keeps_running(self, seconds):
        harness.stays("the job and its child run", lambda: self.running() == 2, seconds)

    def last_activity(self):
        return (self.folder / "active").stat().st_mtime

    def finish(self, status):
        (self.folder / "exit").write_text(str(status))

    def signal_group(self, number):
        """Sends a signal as a terminal does, to the client and to its curl."""
        os.killpg(self.p.pid, number)

    def expect_exit(self, want):
        status = self.p.wait(harness.PATIENCE)
        assert status == want, f"exit status = {status}, want {want}"
        if self.has_started():
            until("the job and its child have stopped", lambda: self.running() == 0)


def job_runs_under_the_lock(d, program):
    """The job outlasts a TTL and gets the token. Its exit stops its child and releases the lock."""
    client = d.start_holder(program)
    client.keeps_running(VALIDITY + 3)
    holder = d.get(HOLDER + LOCK)
    assert holder["value"] == socket.gethostname(), holder
    assert set(d.work()) == {holder["token"]}, holder
    client.finish(7)
    client.expect_exit(7)
    assert d.is_free(), "the client has not released the lock"
    assert client.errors() == ""


def signals_stop_the_job_before_the_release(d, program):
    """After Ctrl-C or SIGTERM, the job keeps the lock for as long as it takes to shut down."""
    first = d.start_holder(program)
    second = d.start_waiter(program)
    first.signal_group(signal.SIGINT)
    until("the job receives SIGTERM", (first.folder / "terminated").exists)
    first.keeps_running(VALIDITY + 3)
    assert not second.has_started()
    first.finish(3)
    first.expect_exit(3)

    second.await_job().p.terminate()
    until("the job receives SIGTERM", (second.folder / "terminated").exists)
    second.finish(0)
    second.expect_exit(0)
    assert d.is_free(), "the client has not released the lock"


def ctrl_c_leaves_the_queue(d, program):
    d.start_holder(program)
    waiter = d.start_waiter(program)
    waiter.signal_group(signal.SIGINT)
    waiter.expect_exit(-signal.SIGINT)
    until("the waiter has left the queue", lambda: d.contenders() == 1, VALIDITY)
    assert not waiter.has_started()
    assert waiter.errors() == ""

    waiter = d.start_waiter(program)
    waiter.p.terminate()  # unlike a terminal, this signals only the client
    until("the terminated waiter has left the queue", lambda: d.contenders() == 1, VALIDITY)


def command_line_and_input_reach_the_job(d, program):
    ca = os.path.join(certificates(), "ca.pem")
    environment = dict(os.environ, STRATA_ADMIN_TOKEN=TOKENS["write"], CURL_CA_BUNDLE=ca, SSL_CERT_FILE=ca, no_proxy="*")

    def run(*args):
        return subprocess.run([*program, *args], env=environment, input="hello", text=True, capture_output=True,
                              timeout=harness.PATIENCE, check=False)

    url = f"https://{d.address}{HOLDER}{LOCK}"
    result = run(url, "--", "cat")
    assert (result.returncode, result.stdout) == (0, "hello"), result
    for args in (), (url,), (url, "--"), (LOCK, "cat"):
        result = run(*args)
        assert result.returncode == 1 and "usage" in result.stderr, result
    result = run(url, "no-such-command")
    assert result.returncode != 0 and "Traceback" not in result.stderr, result
    assert d.is_free(), "the client has not released the lock"


def job_survives_a_killed_leader(d, program):
    holder = d.start_holder(program)
    waiter = d.start_waiter(program)
    d.leader().process.kill()
    holder.keeps_running(VALIDITY + 3)
    assert not waiter.has_started()
    holder.finish(0)
    holder.expect_exit(0)
    waiter.await_job()


def deleted_lock_stops_the_job(d, program):
    client = d.start_holder(program)
    subprocess.run([harness.binary(), "rm", "-r", LOCK, "--members", d.members[0].bind], check=True,
                   capture_output=True)
    client.expect_exit(76)
    assert " 410 " in client.errors()


def job_stops_in_time(d, program, fault):
    """Injects a fault that ends the renewals. The next holder bypasses the proxy."""
    holder = d.start_holder(program)
    waiter = d.start_waiter(program, d.agent.admin)
    fault(holder)
    last_renewal = time.time()  # none that is sent later can succeed
    waiter.await_job()
    assert holder.running() == 0, "the job or its child has outlived the lock"
    worked = holder.last_activity() - last_renewal
    assert worked < VALIDITY, f"the job has worked for {worked:.1f} s without a renewal"
    return holder


def frozen_proxy_stops_the_job(d, program):
    holder = job_stops_in_time(d, program, lambda _: d.proxy.p.send_signal(signal.SIGSTOP))
    holder.expect_exit(76)
    assert "lost the lock" in holder.errors()


def suspended_client_stops_the_job(d, program):
    holder = job_stops_in_time(d, program, lambda client: client.signal_group(signal.SIGSTOP))
    holder.signal_group(signal.SIGCONT)
    holder.expect_exit(76)


def killed_client_stops_the_job(d, program):
    job_stops_in_time(d, program, lambda client: client.signal_group(signal.SIGKILL))


def permanent_errors_end_the_client(d, program):
    for status, options in (400, {"path": "/services/job"}), (401, {"role": "unknown-token"}), (403, {"role": "app"}):
        client = d.start(program, **options)
        client.expect_exit(1)
        assert f" {status} " in client.errors(), f"want status {status}"
        assert not client.has_started()


def contenders_take_turns(d):
    """Four clients compete at any time, and a member is killed halfway. Deployment checks for overlaps."""
    rounds = 12
    waiting = [d.start(program) for program in (BASH, PYTHON) * 2]
    for n in range(rounds):
        holder = until("a job starts", lambda: next((c for c in waiting if c.has_started()), None))
        if n == rounds // 2:
            d.leader().process.kill()
        holder.finish(0)
        holder.expect_exit(0)
        waiting.remove(holder)
        waiting.append(d.start(holder.p.args[:2]))
    assert len(set(d.work())) >= rounds


def wait_outlasts_the_proxy_timeout(d):
    holder = d.start_holder(BASH)
    waiting = [d.start(BASH), d.start(PYTHON)]
    holder.keeps_running(PROXY_TIMEOUT + 5)
    for client in holder, *waiting:
        client.finish(0)
    for client in holder, *waiting:
        client.expect_exit(0)
        assert client.errors() == ""


def renewals_pass_a_full_listener(d):
    """Lock requests and long polls take all places of a member, and then of an agent."""
    for server in d.members[0], d.agent:
        server.process.stop()
        with open(server.log, "a") as log:
            server.process = Process(["prlimit", f"--nofile={OPEN_FILES}", harness.binary(), server.command, *server.flags], stderr=log)
        server.ready()
        renew_beside_waiters(server)


def renew_beside_waiters(server):
    def acquire(lock):
        status, body = request(server.admin, "POST", f"{HOLDER}{lock}&ttl=40s")
        assert status == 200, body
        return {"Strata-Handle": json.loads(body)["handle"]}

    own, awaited = f"/locks/own-{server.name}", f"/locks/awaited-{server.name}"
    handles = {lock: acquire(lock) for lock in (own, awaited)}
    index = json.loads(request(server.admin, "GET", "/v1/services/api")[1])["index"]
    waits = [("POST", f"{HOLDER}{awaited}&wait=10m"), ("GET", f"/v1/services/api?index={index}&wait=10m")]
    with contextlib.ExitStack() as stack:
        waiters = []
        for n in range(OPEN_FILES):
            waiters.append(stack.enter_context(contextlib.closing(http.client.HTTPConnection(server.admin))))
            send(waiters[-1], *waits[n % 2])
            if n % 8 == 7:  # these also pace the waiters, whose connections first need a slot of the listener
                for lock, handle in handles.items():
                    status, body = request(server.admin, "PUT", HOLDER + lock, **handle)
                    assert status == 200, f"PUT beside {n + 1} waiters = {status} {body}"

        responses = [w.getresponse() for w in waiters if select.select([w.sock], [], [], 0)[0]]
        assert 0 < len(responses) <= OPEN_FILES - MIN_PLACES, f"{len(responses)} of {OPEN_FILES} waiters have a response"
        for response in responses:
            body = response.read().decode()
            assert response.status == 503 and "reached its limit" in body, f"waiter got {response.status} {body}"
        for method, want in ("DELETE", 204), ("PUT", 410):
            status, body = request(server.admin, method, HOLDER + own, **handles[own])
            assert status == want, f"{method} at a full listener = {status} {body}, want {want}"


def case(test, proxy, *program):
    def run():
        with Deployment(proxy) as deployment:
            test(deployment, *program)

    run.__name__ = "_".join([test.__name__, *("bash" if p is BASH else "python" for p in program), proxy.__name__])
    return run


CLIENT_TESTS = [
    job_runs_under_the_lock, signals_stop_the_job_before_the_release, ctrl_c_leaves_the_queue,
    job_survives_a_killed_leader, deleted_lock_stops_the_job, frozen_proxy_stops_the_job,
    suspended_client_stops_the_job, killed_client_stops_the_job, permanent_errors_end_the_client,
    command_line_and_input_reach_the_job,
]
CASES = [
    *(case(test, haproxy, BASH) for test in CLIENT_TESTS),
    *(case(test, nginx, PYTHON) for test in CLIENT_TESTS),
    case(contenders_take_turns, nginx), case(contenders_take_turns, haproxy),
    case(wait_outlasts_the_proxy_timeout, nginx), case(renewals_pass_a_full_listener, nginx),
]

if __name__ == "__main__":
    sys.exit(harness.run(CASES, sys.argv[1:]))
