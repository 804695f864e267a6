#!/usr/bin/env python3
"""The console while two of three members are down, in a real browser."""
import json
import subprocess
import sys
from pathlib import Path
from urllib.request import Request, urlopen

import harness
from harness import Agent, Member, Process, binary, three, until
from page_cluster import connect
from page_values import Console, token_of, users_flag


def call(server: Member, method: str, path: str) -> bytes:
    headers = {"Authorization": "Bearer " + token_of("change")}
    with urlopen(Request(f"http://{server.admin}{path}", method=method, headers=headers), timeout=30) as response:
        return response.read()


def end_quorum(cluster: list[Member]) -> None:
    for member in cluster[1:]:
        member.process.kill()


def list_services(member: Member, *flags: str) -> str:
    return subprocess.check_output([binary(), "services", "--members", member.bind, *flags], text=True)


def a_fail_closed_service_is_not_shown_as_empty() -> None:
    cluster = three(users_flag())
    member = cluster[0]
    with connect(member) as client, Console(1280, 1000) as page:
        for path in "db/a:1", "db/b:1", "web/a:1":
            client.create("/services/" + path, b'{"addr": "127.0.0.1:9"}', makepath=True)
        client.create("/services/idle")
        call(member, "PUT", "/v1/services/db/-/policy?policy=fail-closed")
        page.connect(member, "change")
        page.driver.get(f"http://{member.admin}/#/services/db")
        page.shows("service", "2 instances", "Policy: fail-closed")

        end_quorum(cluster)
        cause = "get no instances, because the service fails closed"
        page.shows("service", "Callers " + cause)
        page.lacks("service", "0 instances", "No instances found", "Remove service", "127.0.0.1:9")
        page.shows("services", "db\ncallers " + cause, "idle\nno instances", "web\n1 of 1")
        page.check_layout()
        page.click("tabs", "Overview")
        page.shows("needs", "service db has no instances for callers, because it fails closed")
        page.shows("services", "db\ncallers " + cause)

        counts = json.loads(call(member, "GET", "/v1/services?counts=true"))["counts"]
        assert [c["service"] for c in counts if c.get("withheld")] == ["db"], counts
        service = json.loads(call(member, "GET", "/v1/services/db"))
        assert service["withheld"] and service["instances"] == [], service
        rows = [" ".join(line.split()) for line in list_services(member).splitlines()[1:]]
        assert rows == ["db ? 0 callers " + cause, "idle 0 0", "web 1 1"], rows
        listing = json.loads(list_services(member, "--below", "db", "-o", "json"))
        assert listing == {"services": ["db"], "withheld": ["db"]}, listing

        cluster[1].start()
        page.shows("services", "db\n2 of 2 instances ready")
        page.lacks("needs", "fails closed")
        assert not page.errors(), page.errors()


def changing_a_limit_reports_the_outage_promptly() -> None:
    cluster = three(users_flag())
    agent = Agent(cluster[:1], [users_flag()]).start().ready()
    call(cluster[0], "PUT", "/v1/limits?tag=batch&rate=1")
    with Console(1280, 1000) as page:

        def expect_outage(word: str) -> None:
            page.click("dialog", word)
            until("the dialog names the cause", lambda: "cannot reach a quorum" in page.text("dialog"), 8)
            page.click("dialog", "Cancel")

        page.connect(cluster[0], "change")
        page.click("tabs", "Traffic")
        with connect(cluster[0]) as client:
            client.add_auth("tag", "busy")
            until("the client is listed", lambda: client.exists("/") and "busy" in page.text("by-tags"))
            page.click("by-tags", "Limit", row="busy")
        end_quorum(cluster)  # the member notices this only during the request
        expect_outage("Set limit")

        page.click("limits", "Remove", row="batch")
        expect_outage("Remove limit")

        page.connect(agent, "change")
        page.click("tabs", "Traffic")
        cluster[0].process.kill()
        page.click("limits", "Remove", row="batch")
        expect_outage("Remove limit")


def join_group(cluster: list[Member], name: str) -> Process:
    def build(folder: str) -> None:
        subprocess.run(["go", "build", "-o", folder, "./e2e/shardgroup"], cwd=Path(harness.HERE).parent, check=True)

    program = Path(harness.built("shardgroup", build), "shardgroup")
    instance = Process([str(program), cluster[0].bind, "/locks/users", name],
                       stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    instance.said("joined")
    return instance


def count_primaries(instances: list[Process]) -> int:
    """Returns the number of shards that the instances really serve."""
    events = [line.split()[0] for instance in instances for line in instance.lines]
    return events.count("serving") - events.count("stopped")


def a_live_shard_group_is_unknown_until_the_quorum_returns() -> None:
    cluster = three()
    instances = [join_group(cluster, name) for name in ("users-1", "users-2")]
    with Console(1280, 1000) as page:
        page.driver.get(f"http://{cluster[0].admin}/#/shards")
        page.shows("shard-group", "8 of 8 shards served", "users-1", "users-2", "4 primary")

        end_quorum(cluster)
        until("the primaries have stopped", lambda: count_primaries(instances) == 0)
        for reloaded in False, True:
            if reloaded:
                page.driver.refresh()
            page.shows("shards", "unknown which shards are served", "quorum", "/locks/users\nstate unknown")
            page.shows("shard-group", "state unknown", "last known state", "users-1", "users-2")
            page.lacks("main", "shards served", "No shard group", "no running instance")
            assert not page.driver.execute_script("return document.querySelector('main .good')"), "a state is green"

        cluster[1].start()
        for part in "shards", "shard-group":
            page.shows(part, "8 of 8 shards served")
        until("the primaries serve again", lambda: count_primaries(instances) == 8)
        assert not page.errors(), page.errors()


if __name__ == "__main__":
    sys.exit(harness.run([
        a_fail_closed_service_is_not_shown_as_empty,
        changing_a_limit_reports_the_outage_promptly,
        a_live_shard_group_is_unknown_until_the_quorum_returns,
    ], sys.argv[1:]))
