#!/usr/bin/env python3
"""Writes and contends for locks with kazoo until it is killed.   load.py HOSTS

Load.java does the same with Curator, and migration_test.go describes the output.
"""
import itertools
import os
import sys
import threading
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException


def say(*words):
    os.write(1, (" ".join(words) + "\n").encode())


def connect():
    client = KazooClient(hosts=sys.argv[1])
    client.start(timeout=60)
    client.add_listener(lambda state: state == KazooState.LOST and say("lost"))
    return client


def repeat(step):
    def run():
        for n in itertools.count():
            try:
                step(n)
            except KazooException:
                pass  # the outcome is unknown, so nothing was acknowledged
            time.sleep(0.02)
    threading.Thread(target=run, daemon=True).start()


def contend(client, inside):
    lock = client.Lock("/kazoo-lock")

    def step(_):
        if not lock.is_acquired:
            lock.acquire()
        if inside.acquire(blocking=False):
            time.sleep(0.02)
            inside.release()
            say("locked")
        else:
            say("violation")
        lock.release()
    repeat(step)


def main():
    first, second, inside = connect(), connect(), threading.Lock()
    first.ensure_path("/kazoo")
    first.Lock("/kazoo-held").acquire()
    repeat(lambda _: second.Lock("/kazoo-held").acquire() and say("violation"))
    contend(first, inside)
    contend(second, inside)
    repeat(lambda n: say("acked", first.create(f"/kazoo/{n}-", sequence=True)))
    threading.Event().wait()


main()
