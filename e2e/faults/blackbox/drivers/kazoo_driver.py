"""The black-box suite's driver for kazoo. See ../doc.go for the protocol."""

import argparse
import logging
import queue
import socket
import sys
import threading
import time
from collections.abc import Callable

from kazoo.client import KazooClient
from kazoo.exceptions import (
    BadVersionError,
    KazooException,
    NodeExistsError,
    NoNodeError,
)
from kazoo.protocol.states import KazooState, KeeperState, WatchedEvent
from kazoo.recipe.lock import Lock
from kazoo.security import CREATOR_ALL_ACL

ACQUIRE_TIMEOUT = 8.0


class LockLostError(Exception):
    """The session that acquired the lock has expired."""


class CuratorLock(Lock):
    """kazoo's lock with Curator's znode names, so that all drivers contend."""

    _NODE_NAME = "-lock-"


class Cache:
    """The children of a znode, reread only after a watch event or a reconnect."""

    def __init__(self, client: KazooClient, root: str) -> None:
        self.client = client
        self.root = root
        self.values: dict[str, str] = {}
        self.dirty: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        client.add_listener(self.on_state)
        self.dirty.put(None)
        threading.Thread(target=self.run, daemon=True).start()

    def on_state(self, state: str) -> None:
        # kazoo discards its watches when it loses the connection.
        if state == KazooState.CONNECTED:
            self.dirty.put(None)

    def on_event(self, event: WatchedEvent) -> None:
        if event.path:
            self.dirty.put(event.path)

    def run(self) -> None:
        while True:
            path = self.dirty.get()
            try:
                self.refresh(path)
            except KazooException:
                self.dirty.put(path)
                time.sleep(0.2)

    def refresh(self, path: str | None) -> None:
        """Reread one znode, or everything if path is None."""
        if path is None:
            self.values.clear()
            path = self.root
        if path == self.root:
            for name in self.client.get_children(path, self.on_event):
                if name not in self.values:
                    self.refresh(f"{path}/{name}")
            return
        name = path.rpartition("/")[2]
        try:
            self.values[name] = self.client.get(path, self.on_event)[0].decode()
        except NoNodeError:
            self.values.pop(name, None)


class Driver:
    """Executes requests, with separate sessions for data, locks and caches."""

    def __init__(self, connect: Callable[[], KazooClient], roots: list[str]) -> None:
        self.data = connect()
        self.lock_sessions = {"idle": connect(), "busy": connect()}
        watching = connect()
        self.caches = {root: Cache(watching, root) for root in roots}
        self.locks: dict[str, CuratorLock] = {}
        self.owners: dict[str, int] = {}
        self.output = threading.Lock()

    def serve(self, request_id: str, *request: str) -> None:
        try:
            status, result = "ok", self.execute(list(request))
        except (BadVersionError, NodeExistsError, NoNodeError, LockLostError) as error:
            status, result = "failed", [repr(error)]
        except Exception as error:  # noqa: BLE001 - every request needs a response
            status, result = "unknown", [repr(error)]
        with self.output:
            print(request_id, status, *result, flush=True)

    def execute(self, request: list[str]) -> list[str]:
        match request:
            case ["get", path]:
                try:
                    content, stat = self.data.get(path)
                except NoNodeError:
                    return ["missing", "-1"]
                return [content.decode(), str(stat.version)]
            case ["set", path, value, version]:
                return [str(self.data.set(path, value.encode(), int(version)).version)]
            case ["create", path, value, mode]:
                acl = CREATOR_ALL_ACL if mode == "protected" else None
                sequence = mode == "sequential"
                self.data.create(path, value.encode(), acl, sequence=sequence)
            case ["delete", path]:
                self.data.delete(path)
            case ["list", path]:
                return list(self.data.get_children(path))
            case ["cache", root]:
                return [f"{k}={v}" for k, v in self.caches[root].values.copy().items()]
            case ["acquire", handle, path, session]:
                return [str(self.acquire(handle, path, self.lock_sessions[session]))]
            case ["holds", handle]:
                self.confirm_lock(handle)
            case ["release", handle]:
                self.owners.pop(handle, None)
                lock = self.locks.pop(handle)
                lock.client.retry(lock.release)
            case ["reconnect"]:
                # Bypass SSLSocket.shutdown, which would continue in plain text.
                socket.socket.shutdown(self.data._connection._socket, socket.SHUT_RDWR)
            case _:
                raise ValueError(f"invalid request {request}")
        return []

    def acquire(self, handle: str, path: str, client: KazooClient) -> int:
        lock = CuratorLock(client, path, extra_lock_patterns=["-lock-"])
        self.locks[handle] = lock
        if not lock.acquire(timeout=ACQUIRE_TIMEOUT):
            raise TimeoutError(path)
        _, stat = client.get(f"{path}/{lock.node}")
        self.owners[handle] = stat.ephemeralOwner
        return int(stat.czxid)

    def confirm_lock(self, handle: str) -> None:
        client = self.locks[handle].client
        client.get("/config/heartbeat")
        session = client.client_id
        if session is None or client.client_state != KeeperState.CONNECTED:
            raise ConnectionError("session is suspended")
        if session[0] != self.owners.get(handle):
            raise LockLostError


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--certs", help="directory with TLS certificates")
    parser.add_argument("hosts")
    parser.add_argument("timeout", type=int, help="session timeout in milliseconds")
    parser.add_argument("digest", help="USER:PASSWORD, or empty")
    parser.add_argument("roots", nargs="*", help="znodes to cache")
    args = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(thread)x %(message)s")

    def connect() -> KazooClient:
        client = KazooClient(
            args.hosts,
            timeout=args.timeout / 1000,
            auth_data=[("digest", args.digest)] if args.digest else None,
            use_ssl=bool(args.certs),
            ca=f"{args.certs}/ca.pem",
            certfile=f"{args.certs}/cert.pem",
            keyfile=f"{args.certs}/key.pem",
        )
        client.start_async()
        return client

    driver = Driver(connect, args.roots)
    for line in sys.stdin:
        threading.Thread(target=driver.serve, args=line.split(), daemon=True).start()


if __name__ == "__main__":
    main()
