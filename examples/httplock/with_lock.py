#!/usr/bin/env python3
"""Usage: with_lock.py 'http://localhost:8080/v1/locks/holder?path=/locks/job' COMMAND...

Runs COMMAND while it holds a lock; see docs/http.md. It needs Unix and Python 3.15.
"""
import json
import multiprocessing
import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from http.client import HTTPException
from multiprocessing.connection import Connection
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP


def call(method: str, url: str, timeout: float, handle: str = "", body: bytes = b"") -> Any:
    """Returns the response's JSON, or None if a retry can help. Exits after any other error."""
    headers = {"Strata-Handle": handle} if handle else {}
    if token := os.environ.get("STRATA_ADMIN_TOKEN"):
        headers["Authorization"] = "Bearer " + token
    try:
        try:
            with urlopen(Request(url, body or None, headers, method=method), timeout=timeout) as response:
                return json.loads(response.read() or "{}")
        except HTTPError as error:
            if error.code != 409:
                print(method, url, error.code, error.read().decode(errors="replace"), file=sys.stderr)
            if error.code not in (409, 429) and error.code < 500:
                sys.exit(76 if error.code == 410 else 1)
    except (OSError, HTTPException) as error:
        print(method, url, error, file=sys.stderr)
    return None


def renew(url: str, timeout: float, handle: str) -> float | None:
    """Returns the time until which the job may run, with half a second to kill it."""
    sent = time.monotonic()
    grant = call("PUT", url, timeout, handle)
    deadline = sent + grant["valid_ms"] / 1000 - 0.5 if grant else sent
    return deadline if deadline > time.monotonic() else None


def kill(job: subprocess.Popen[bytes], number: int = signal.SIGKILL) -> None:
    with suppress(ProcessLookupError):
        os.killpg(job.pid, number)  # the job and its children


def start_watchdog(job: subprocess.Popen[bytes], deadline: float) -> Connection:
    """Kills the job at the last deadline that it receives, even if this process is stuck or killed."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    if os.fork() == 0:
        try:
            os.setsid()
            sender.close()
            while receiver.poll(deadline - time.monotonic()):
                deadline = receiver.recv()
        finally:
            kill(job)
            os._exit(0)
    return sender


def report_loss() -> int:
    print("lost the lock: no renewal succeeded in time", file=sys.stderr)
    return 76


def run_locked(url: str, command: list[str]) -> int:
    name = socket.gethostname().encode()
    while not (grant := call("POST", url + "&ttl=10s&wait=30s", timeout=40, body=name)):
        time.sleep(1)
    handle, validity, job = grant["handle"], grant["valid_ms"] / 1000, None
    timeout = validity / 3  # leaves time to retry at another server
    try:
        for number in SIGNALS:  # releases the lock
            signal.signal(number, lambda number, _: sys.exit(128 + number))
        # The wait may have used up the validity. Failed renewals can prolong the lock, so give up in time.
        give_up = time.monotonic() + validity
        while not (deadline := renew(url, timeout, handle)):
            if time.monotonic() >= give_up:
                return report_loss()
            time.sleep(0.1)

        for number in SIGNALS:  # renewals continue while the job shuts down
            signal.signal(number, lambda *_: kill(job, signal.SIGTERM) if job else None)
        environment = dict(os.environ, STRATA_LOCK_TOKEN=str(grant["token"]))
        job = subprocess.Popen(command, env=environment, start_new_session=True)
        watchdog, pause = start_watchdog(job, deadline), 1.0
        while True:
            with suppress(subprocess.TimeoutExpired):
                status = job.wait(timeout=pause)
                if status == -signal.SIGKILL and time.monotonic() >= deadline:
                    return report_loss()
                return status if status >= 0 else 128 - status
            pause = 0.1
            if renewed := renew(url, timeout, handle):
                with suppress(BrokenPipeError):  # the watchdog has killed the job
                    watchdog.send(renewed)
                    deadline, pause = renewed, 1
    finally:
        if job:
            kill(job)  # the job stops first
            job.wait()
        with suppress(SystemExit):  # if this fails, the lock expires
            call("DELETE", url, timeout, handle)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # no traceback for Ctrl-C during the wait
    command = sys.argv[3:] if sys.argv[2:3] == ["--"] else sys.argv[2:]
    if not command or not sys.argv[1].startswith(("http://", "https://")):
        sys.exit("usage: with_lock.py URL COMMAND...")
    try:
        sys.exit(run_locked(sys.argv[1], command))
    except OSError as error:  # the command cannot be started
        sys.exit(str(error))
