"""The driver of kazoo's Lock. See ../library.go for the protocol."""

import sys
import time

from kazoo.client import KazooClient


def main(server: str, path: str) -> None:
    client = KazooClient(server, timeout=40)
    client.start()
    lock = client.Lock(path)
    for _ in sys.stdin:
        began = time.monotonic_ns()
        with lock:
            took = time.monotonic_ns() - began
        print(took, flush=True)
    client.stop()
    client.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
