#!/usr/bin/env python3
"""The suites of kazoo, the Java client and Curator behind `strata agent`.   agent.py [CASE...]

Meanwhile the member that serves the agent is killed, again and again. Only clients with persistent
watches notice. It needs what jvm.py needs.
"""
import concurrent.futures
import contextlib
import sys
import threading

import harness
import jvm
import kazoo_jobs
import kazoo_recipes
from harness import Agent, program, three

PAUSE = 3  # seconds between the start of a member and the end of the next


@contextlib.contextmanager
def killing(agent, cluster):
    """Gives what begins to kill the agent's member, and start it again: once, or until the block ends."""
    begun, over, killed = threading.Event(), threading.Event(), []

    def begin(once=False):
        if once:
            kill()
        else:
            begun.set()

    def kill():
        at = harness.until("the agent has a member", lambda: agent.status()["member"])
        for member in cluster:
            if member.name == at:
                member.process.kill()
                killed.append(at)
                member.start().ready()

    def work():
        begun.wait()
        while not over.wait(PAUSE):
            kill()

    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        done = thread.submit(work)
        try:
            yield begin
        finally:
            over.set()
            begun.set()
        done.result()
    print("     killed meanwhile: %d members" % len(killed))
    assert killed


def behind(suite, *flags, agent_flags=(), prepare=lambda: None):
    """The case that a suite is well behind an agent. It takes a cluster, and what begins to kill."""
    def run():
        prepare()
        cluster = three(*flags)
        agent = Agent(cluster, agent_flags)
        harness.members.append(agent)
        agent.start().ready()
        with killing(agent, cluster) as kill:
            suite([agent], kill)

    run.__name__ = suite.__name__
    return run


def jobs_of_kazoo(cluster, kill):
    kill()
    kazoo_jobs.discovery(cluster)
    kazoo_jobs.locks(cluster, 20, 5)
    kazoo_jobs.configuration(cluster)


def recipes_of_kazoo(cluster, kill):
    kill()
    states = kazoo_recipes.finished(program("recipes.py", harness.hosts(cluster)))
    assert states == [["CONNECTED"]] * 3, states


def java_clients(cluster, kill):
    def halfway(running):
        """Between the cases that compare all events: steps may be left out when a member is lost."""
        for p in running:
            p.said("ok own event before own reply")
        kill(once=True)

    jvm.java(cluster, meanwhile=halfway)


def recipes_of_curator(cluster, kill):
    kill()
    jvm.recipes(cluster, failovers=True)


def mutex_of_curator(cluster, kill):
    def begin():
        kill(once=True)
        kill()

    jvm.mutex(cluster, 60, meanwhile=begin)


CASES = [
    behind(jobs_of_kazoo),
    behind(recipes_of_kazoo, *kazoo_recipes.TICK),
    behind(java_clients, *jvm.REAPING, prepare=jvm.programs),
    behind(recipes_of_curator, *jvm.REAPING, prepare=jvm.programs),
    behind(mutex_of_curator, prepare=jvm.programs),
]

if __name__ == "__main__":
    sys.exit(harness.run(CASES, sys.argv[1:]))
