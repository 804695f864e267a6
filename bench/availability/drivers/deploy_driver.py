"""The rolling deploy's driver for kazoo. See ../driver.go for the protocol."""

import logging
import os
import sys
import threading
import time
from collections.abc import Callable

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KazooState


def report(*words: str) -> None:
    """Print a line with one write, because threads report concurrently."""
    os.write(sys.stdout.fileno(), (" ".join(words) + "\n").encode())


def spawn(target: Callable[..., object], *args: object) -> threading.Thread:
    thread = threading.Thread(target=target, args=args, daemon=True)
    thread.start()
    return thread


class Client:
    """An instance or a caller, with its own session."""

    def __init__(self, name: str, service: str, hosts: str) -> None:
        self.name = name
        self.service = service
        self.path = f"/services/{service}"
        self.expired = False
        self.new_session = threading.Event()
        self.interrupted = threading.Event()
        self.zk = KazooClient(hosts, logger=logging.getLogger(name))
        self.retry(self.zk.start)
        self.zk.add_listener(self.on_state)

    def on_state(self, state: str) -> None:
        report("lost" if state == KazooState.LOST else "state", self.name, state)
        if state == KazooState.LOST:
            self.expired = True
        if state != KazooState.CONNECTED:
            self.interrupted.set()
        elif self.expired:
            self.expired = False
            self.new_session.set()

    def retry(self, operation: Callable[[], object]) -> None:
        while True:
            try:
                operation()
                return
            except (KazooException, KazooTimeoutError) as error:
                report("error", self.name, repr(error))
                time.sleep(1)

    def register(self) -> None:
        """Create the znode, replacing one that a previous session owns."""
        path = f"{self.path}/{self.name}"
        try:
            self.zk.create(path, ephemeral=True, makepath=True)
        except NodeExistsError:
            owner = self.zk.get(path)[1].ephemeralOwner
            session = self.zk.client_id
            if session is None:
                raise
            if owner != session[0]:
                self.zk.delete(path)
                self.zk.create(path, ephemeral=True)
        report("registered", self.name)

    def run_instance(self, candidate: bool) -> None:
        self.retry(self.register)
        if candidate:
            spawn(self.campaign)
        while self.new_session.wait():
            self.new_session.clear()
            self.retry(self.register)

    def campaign(self) -> None:
        election = self.zk.Election(f"/locks/{self.service}")
        while True:
            self.retry(lambda: election.run(self.lead))

    def lead(self) -> None:
        self.interrupted.clear()
        self.interrupted.wait()

    def watch(self) -> None:
        self.zk.ensure_path(self.path)
        self.zk.ChildrenWatch(self.path, self.on_children)

    def on_children(self, names: list[str]) -> None:
        report("cache", self.name, *names)


def execute(clients: dict[str, Client], command: str, name: str, *args: str) -> None:
    if name not in clients:
        clients[name] = Client(name, *args)
    client = clients[name]
    try:
        match command:
            case "instance" | "candidate":
                client.run_instance(command == "candidate")
            case "caller":
                client.watch()
            case "lookup":
                client.zk.get_children(client.path)
                report("lookup", name)
            case _:
                raise ValueError(f"unknown command {command}")
    except KazooException as error:
        report("error", name, repr(error))


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s: %(message)s")
    clients: dict[str, Client] = {}
    for line in sys.stdin:
        spawn(execute, clients, *line.split())
    for thread in [spawn(client.zk.stop) for client in list(clients.values())]:
        thread.join()


if __name__ == "__main__":
    main()
