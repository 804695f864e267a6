#!/usr/bin/env python3
"""The manual's HTTP lock clients, and its configurations of nginx and HAProxy.   http_locks.py [CASE...]

It needs nginx, haproxy, curl and jq.
"""
import contextlib
import http.client
import http.server
import json
import os
import pathlib
import re
import select
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import types

import harness
from harness import Agent, Process, certificates, free_ports, scratch, three, until

EXAMPLES = pathlib.Path(harness.HERE).parent / "examples" / "httplock"
MANUAL = pathlib.Path(harness.HERE).parent / "docs" / "http.md"
BASH = ["bash", str(EXAMPLES / "with-lock.sh")]
PYTHON = [harness.PYTHON, str(EXAMPLES / "with_lock.py")]
TOKENS = {"write": "w" * 32, "app": "a" * 32, "change": "c" * 32}
LOCK = "/locks/job"
HOLDER = "/v1/locks/holder?path="
VALUE = "/v1/config/value?path=/config/flag"
SERVICE = "/v1/services/web"
VALIDITY = 9  # seconds, with the clients' TTL
PROXY_TIMEOUT = 60  # seconds; nginx's default, which the manual must raise
OPEN_FILES = 512  # the limit of a server whose listener is filled
MIN_PLACES = 128  # the waiters that any server holds

# The work happens in a child, which ignores SIGTERM and outlives the job. It appends its fencing token to a file
# that all jobs share, so an overlap appears as a decreasing token. The job exits with the status in the file "exit".
JOB = """
(trap '' TERM; while :; do echo "$STRATA_LOCK_TOKEN" >> "$0/../work"; : > "$0/active"; sleep 0.05; done) &
trap ': > "$0/terminated"' TERM
echo "$$ $!" > "$0/pids.new" && mv "$0/pids.new" "$0/pids"
until [ -s "$0/exit" ]; do sleep 0.05; done
exit "$(cat "$0/exit")"
"""


def from_manual(language, folder, port, servers):
    """Returns the manual's configuration, with the addresses and files of this test."""
    pem = pathlib.Path(certificates())
    (folder / "proxy.pem").write_text((pem / "server.pem").read_text() + (pem / "server.key").read_text())
    (text,) = re.findall(rf"^```{language}\n(.*?)^```$", MANUAL.read_text(), re.MULTILINE | re.DOTALL)
    replacements = {
        "/etc/strata/ca.pem": f"{pem}/ca.pem", "/etc/strata/proxy.pem": f"{folder}/proxy.pem", "strata.example.com": "localhost",
        {"nginx": "8443", "haproxy": ":8443"}[language]: f"127.0.0.1:{port}",
        **{f"10.0.0.{n}:8080": server.admin for n, server in enumerate(servers, 1)},
    }
    for old, new in replacements.items():
        assert old in text, f"the manual's configuration lacks {old}"
        text = text.replace(old, new)
    return text


def nginx(folder, port, servers):
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {folder}/pid; error_log stderr crit;
        events {{}}
        http {{
            access_log {folder}/access.log;
            {" ".join(f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))}
            {from_manual("nginx", folder, port, servers)}
        }}""")
    return Process(["/usr/sbin/nginx", "-e", "stderr", "-p", str(folder), "-c", "nginx.conf"])


def haproxy(folder, port, servers):
    (folder / "haproxy.cfg").write_text("global\n    maxconn 200\n" + from_manual("haproxy", folder, port, servers))
    return Process(["/usr/sbin/haproxy", "-q", "-db", "-f", str(folder / "haproxy.cfg")])


def send(connection, method, target, role="write", body=None, **headers):
    connection.request(method, target, body, {"Authorization": "Bearer " + TOKENS[role], **headers})


def connect(address):
    context = ssl.create_default_context(cafile=os.path.join(certificates(), "ca.pem"))
    return contextlib.closing(http.client.HTTPSConnection(address, timeout=harness.PATIENCE, context=context))


def result_of(connection):
    """Returns the status and the body."""
    response = connection.getresponse()
    return response.status, response.read().decode()


def request(address, method, target, role="write", body=None, **headers):
    with connect(address) as connection:
        send(connection, method, target, role, body, **headers)
        return result_of(connection)


class Deployment:
    """Three members behind one proxy, and an agent. They require tokens."""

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
        self.proxy = start_proxy(self.folder, port, self.members)
        until("the proxy serves", lambda: request(self.address, "GET", HOLDER + LOCK)[0] == 404)
        self.clients, self.failed = [], []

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

    def follower(self):
        leader = self.leader()
        return next(m for m in self.members if m is not leader)

    def running(self):
        return [m for m in self.members if m not in self.failed]

    def fail(self, member, number):
        member.process.p.send_signal(number)
        self.failed.append(member)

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


@contextlib.contextmanager
def waiting_requests(d):
    """Starts long polls and a stream through the proxy. Yields a function that makes a change and checks that they report it."""
    assert request(d.address, "PUT", VALUE, body="old")[0] == 200
    assert request(d.address, "PUT", SERVICE + "/10.1.0.1:80", body='{"ttl": "1h"}')[0] == 201
    until("all members list the instance", lambda: all("10.1.0.1" in request(m.admin, "GET", SERVICE)[1] for m in d.running()))
    with connect(d.address) as value, connect(d.address) as service, connect(d.address) as stream:
        for connection, target in (value, VALUE + "&"), (service, SERVICE + "?"):
            index = json.loads(request(d.address, "GET", target)[1])["index"]
            send(connection, "GET", f"{target}index={index}&wait=10m")
        send(stream, "GET", SERVICE, Accept="text/event-stream")
        events = stream.getresponse()

        def await_event(text):
            assert any(text in line for line in events), f"the stream has ended without {text}"

        def change():
            assert request(d.address, "PUT", VALUE, body="new")[0] == 200
            assert request(d.address, "PUT", SERVICE + "/10.1.0.2:80")[0] == 201
            for connection, want in (value, '"new"'), (service, "10.1.0.2"):
                status, body = result_of(connection)
                assert status == 200 and want in body, f"long poll = {status} {body}, want {want}"
            await_event(b"10.1.0.2")

        await_event(b"10.1.0.1")  # a proxy that buffers the stream withholds this
        yield change


def wait_outlasts_the_proxy_timeout(d):
    holder = d.start_holder(BASH)
    with waiting_requests(d) as change, connect(d.address) as contender:
        send(contender, "POST", f"{HOLDER}{LOCK}&wait=10m")
        until("the request is queued", lambda: d.contenders() == 2)
        waiting = [d.start(BASH), d.start(PYTHON)]
        holder.keeps_running(PROXY_TIMEOUT + 5)
        change()
        for client in holder, *waiting:
            client.finish(0)
        status, body = result_of(contender)
        assert status == 200, f"POST = {status} {body}"
        assert request(d.address, "DELETE", HOLDER + LOCK, **{"Strata-Handle": json.loads(body)["handle"]})[0] == 204
    for client in holder, *waiting:
        client.expect_exit(0)
        assert client.errors() == ""


def expect_statuses(d, *requests):
    """Repeats each request often enough to reach every server."""
    for method, target, body, *want in requests:
        for _ in range(2 * len(d.members)):
            status, text = request(d.address, method, target, body=body)
            assert status in want, f"{method} {target} = {status} {text}, want {want}"


def proxy_hides_a_failed_member(d, holder):
    large = "x" * (2 << 20)  # more than nginx accepts by default
    expect_statuses(d, ("PUT", VALUE, large, 200), ("GET", VALUE, None, 200), ("GET", HOLDER + LOCK, None, 200))
    with waiting_requests(d) as change:
        waiter = d.start_waiter(BASH)
        holder.keeps_running(VALIDITY + 3)
        change()
    holder.finish(0)
    holder.expect_exit(0)
    waiter.await_job()


def proxy_hides_a_killed_member(d):
    holder = d.start_holder(PYTHON)
    d.fail(d.follower(), signal.SIGKILL)
    proxy_hides_a_failed_member(d, holder)


def proxy_hides_a_paused_member(d):
    holder = d.start_holder(PYTHON)
    with contextlib.ExitStack() as stack:
        streams = []
        for _ in d.members:  # the proxy sends one to each
            connection = stack.enter_context(connect(d.address))
            send(connection, "GET", SERVICE, Accept="text/event-stream")
            streams.append(stack.enter_context(connection.getresponse()))
        d.fail(d.follower(), signal.SIGSTOP)

        if "haproxy" in d.proxy.p.args[0]:  # it ends the requests at a failed server, even those that are connecting
            ended = threading.Event()

            def read(stream):
                with contextlib.suppress(http.client.HTTPException, OSError):
                    stream.read()
                ended.set()

            for stream in streams:
                threading.Thread(target=read, args=[stream], daemon=True).start()
            assert ended.wait(VALIDITY + 3), "the stream from the paused member has not ended"
            stack.pop_all()  # the other streams end with the proxy
    proxy_hides_a_failed_member(d, holder)


def proxy_serves_values_and_services_without_a_quorum(d):
    assert request(d.address, "PUT", VALUE, body="1")[0] == 200
    holder = d.start_holder(BASH)
    survivor, *others = d.members
    until("the survivor has the value", lambda: request(survivor.admin, "GET", VALUE)[0] == 200)
    for member in others:
        d.fail(member, signal.SIGSTOP)
    holder.expect_exit(76)
    until("the survivor reports the outage", lambda: request(survivor.admin, "GET", "/readyz?for=quorum")[0] == 503)

    assert request(d.address, "POST", HOLDER + LOCK + "&wait=0s")[0] in (502, 503, 504)
    assert request(d.address, "PUT", VALUE, body="2")[0] == 503
    expect_statuses(d, ("GET", VALUE, None, 200), ("PUT", SERVICE + "/10.1.0.1:80", None, 201, 204), ("GET", SERVICE, None, 200))

    for member in others:
        member.process.p.send_signal(signal.SIGCONT)
    d.start_holder(PYTHON)


def renewals_avoid_a_member_without_a_quorum(start_proxy):
    def respond(server, method, target):
        cut_off = server is servers[0] and (target.startswith(HOLDER) or target.endswith("for=quorum"))
        return 503 if cut_off else 200

    servers = [FakeServer(respond) for _ in range(3)]
    address = start_fake_proxy(start_proxy, servers)
    until("every renewal succeeds", lambda: all(request(address, "PUT", HOLDER + LOCK)[0] == 200 for _ in range(6)))
    for _ in range(6):
        assert request(address, "GET", VALUE)[0] == 200
    assert ("GET", VALUE) in servers[0].requests, "the member without a quorum no longer serves values"


def proxy_does_not_repeat_a_write_that_was_sent(start_proxy):
    servers = [FakeServer(lambda _, method, __: None if method in ("PUT", "DELETE") else 200) for _ in range(3)]
    address = start_fake_proxy(start_proxy, servers)
    for method in "PUT", "DELETE":
        assert request(address, method, VALUE, body="1")[0] == 502
        count = sum(server.requests.count((method, VALUE)) for server in servers)
        assert count == 1, f"the servers have received the {method} {count} times"


def proxy_does_not_repeat_a_write_after_a_failure_to_connect(start_proxy):
    servers = [FakeServer(lambda _, method, __: None if method == "PUT" else 200) for _ in range(3)]
    servers[0].shutdown()
    servers[0].server_close()
    address = start_fake_proxy(start_proxy, servers)
    assert request(address, "PUT", VALUE, body="1")[0] == 502
    count = sum(server.requests.count(("PUT", VALUE)) for server in servers)
    assert count == 1, f"the servers have received the PUT {count} times"


def failed_uploads_suspend_no_server(start_proxy):
    servers = [FakeServer(lambda _, method, __: None if method == "PUT" else 200) for _ in range(3)]
    address = start_fake_proxy(start_proxy, servers)
    for _ in servers:
        assert request(address, "PUT", VALUE, body="x" * 200_000)[0] == 502
    assert request(address, "GET", VALUE)[0] == 200


class FakeServer(http.server.ThreadingHTTPServer):
    """Grants every lock over TLS. respond returns the status of a request, or None to close the connection as a crash does."""

    def __init__(self, respond):
        class Handler(http.server.BaseHTTPRequestHandler):
            def serve(self):
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                self.server.requests.append((self.command, self.path))
                if status := respond(self.server, self.command, self.path):
                    body = json.dumps({"handle": "h", "token": 1, "valid_ms": VALIDITY * 1000}).encode()
                    self.send_response(status)
                    self.send_header("Content-Length", str(len(body)))
                    self.end_headers()
                    self.wfile.write(body)

            do_GET = do_PUT = do_POST = do_DELETE = serve

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certificates()}/server.pem", f"{certificates()}/server.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.admin, self.requests = f"127.0.0.1:{self.server_port}", []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        pass  # health checks and clients that time out reset their connections


def start_fake_proxy(start_proxy, servers):
    port = free_ports(1)[0]
    start_proxy(pathlib.Path(scratch("proxy")), port, servers)
    until("the proxy serves", lambda: request(f"127.0.0.1:{port}", "GET", "/readyz")[0] == 200)
    return f"127.0.0.1:{port}"


def start_distant_client(program, renewal_time):
    """Returns a client, and its server, whose nth renewal takes renewal_time(n) seconds."""
    def respond(server, method, _):
        if method == "PUT":
            time.sleep(renewal_time(sum(m == "PUT" for m, _ in server.requests)))
        return 200

    server = FakeServer(respond)
    deployment = types.SimpleNamespace(folder=pathlib.Path(scratch("locks")), clients=[])
    return Client(deployment, program, f"https://{server.admin}{HOLDER}{LOCK}", ""), server


def job_runs_with_slow_renewals(program):
    client, _ = start_distant_client(program, lambda _: VALIDITY / 4)
    client.await_job().keeps_running(VALIDITY + 3)
    client.finish(0)
    client.expect_exit(0)
    assert client.errors() == ""


def unusable_lock_is_released(program):
    client, server = start_distant_client(program, lambda _: VALIDITY / 2)
    client.expect_exit(76)
    assert not client.has_started()
    assert server.requests[-1][0] == "DELETE", server.requests

    client, server = start_distant_client(program, lambda _: VALIDITY / 2)
    until("the client renews", lambda: len(server.requests) > 1)
    client.p.terminate()
    client.p.wait(harness.PATIENCE)
    assert server.requests[-1][0] == "DELETE", f"requests of a terminated client: {server.requests}"


def slow_response_does_not_prolong_the_work(program):
    arrivals = []

    def renewal_time(n):
        arrivals.append(time.time())
        return VALIDITY / 4 if n == 1 else VALIDITY

    client, server = start_distant_client(program, renewal_time)
    client.await_job().expect_exit(76)
    worked = client.last_activity() - arrivals[0]
    assert worked < VALIDITY, f"the job has worked until {worked:.1f} s after its last renewal"
    assert server.requests[-1][0] == "DELETE", server.requests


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


def fake_case(test, argument):
    """A case with fake servers, for a client or a proxy."""
    def run():
        test(argument)

    run.__name__ = f"{test.__name__}_{'bash' if argument is BASH else 'python' if argument is PYTHON else argument.__name__}"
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
    *(case(test, proxy) for proxy in (nginx, haproxy) for test in (
        proxy_hides_a_killed_member, proxy_hides_a_paused_member, proxy_serves_values_and_services_without_a_quorum)),
    *(fake_case(test, proxy) for proxy in (nginx, haproxy) for test in (
        renewals_avoid_a_member_without_a_quorum, proxy_does_not_repeat_a_write_that_was_sent,
        proxy_does_not_repeat_a_write_after_a_failure_to_connect, failed_uploads_suspend_no_server)),
    *(fake_case(test, program) for program in (BASH, PYTHON) for test in (
        job_runs_with_slow_renewals, unusable_lock_is_released, slow_response_does_not_prolong_the_work)),
]

if __name__ == "__main__":
    sys.exit(harness.run(CASES, sys.argv[1:]))
