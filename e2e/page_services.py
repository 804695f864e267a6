#!/usr/bin/env python3
"""Tests the console's Services, Locks, Traffic and Shards tabs in a real browser."""

import contextlib
import json
import sys
import time
from pathlib import Path

import harness
from harness import Agent, scratch, single, until
from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError
from kazoo.security import make_digest_acl
from page import EVIL, TELEPHONE, Browser
from selenium.webdriver.common.keys import Keys

ROLES = ("read", "register", "backup", "change")
TOKEN_SUFFIX = "-secret-secret-secret"
PRIVATE = [make_digest_acl("ann", "secret", all=True)]


def user_flags():
    """Returns the flags for one admin user per role, who is named after that role."""
    users = Path(scratch("users"), "users.yaml")
    users.write_text("".join(f"{r}: {{role: {r}, token: {r}{TOKEN_SUFFIX}}}\n" for r in ROLES))
    users.chmod(0o600)
    return "--admin-users", str(users)


@contextlib.contextmanager
def connect(server, timeout=40):
    client = KazooClient(server.zk, timeout=timeout)
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()


def visit(page, server, place, role):
    """Loads a page of the console anew, and signs in."""
    page.driver.get(f"http://{server.admin}/#/{place}")
    page.driver.execute_script("sessionStorage.clear()")
    page.driver.refresh()
    page.write("token", role + TOKEN_SUFFIX + Keys.ENTER)
    page.shows("who", role)


def check_rendering(page):
    """Checks that markup is displayed as text, and that the page fits a narrow screen."""
    assert page.driver.execute_script("return document.images.length") == 0, "markup was parsed"
    errors = page.errors()
    assert not errors, errors
    page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
    width = page.driver.execute_script("return document.documentElement.scrollWidth")
    assert width <= TELEPHONE["width"], f"the page is {width} pixels wide"
    page.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def create_ephemerals(client, paths, **options):
    for result in [client.create_async(path, ephemeral=True, **options) for path in paths]:
        result.get()


def register(client, path, acl=None, **fields):
    client.create("/services/" + path, json.dumps(fields).encode(), acl=acl, makepath=True)


def instances_are_found_by_their_attributes():
    member = single(*user_flags())[0]
    agent = Agent([member], user_flags()).start().ready()
    with connect(member) as client, Browser(1280, 1000) as page:
        meta = {"version": "2.1", "weight": "0.25", "zone": "west", "track": "Canary"}
        register(client, "shop/cart/new", addr="127.0.0.1:81", meta=meta, ports={"admin": 9443})
        meta = {"version": EVIL, "zone": EVIL, EVIL: EVIL, "commit": "f" * 100}
        register(client, "shop/cart/" + EVIL, addr="127.0.0.1:82", meta=meta, ports={EVIL: 7})
        microseconds = time.time_ns() // 1000
        register(client, "shop/cart/old", address="::1", port=83, registrationTimeUTC=microseconds)
        register(client, "shop/cart/x", acl=PRIVATE, addr="127.0.0.1:84", meta={"k": "classified"})
        register(client, "shop/cart/eu/one", addr="127.0.0.1:85")
        client.create("/services/idle")

        for server, role in [(agent, "read")] + [(member, role) for role in ROLES]:
            visit(page, server, "services/shop/cart", role)
            page.shows("instances", "version=2.1", "weight=0.25", "admin=9443", "track=Canary")
            page.shows("instances", f"version={EVIL}", f"zone={EVIL}", f"{EVIL}={EVIL}")
            page.shows("instances", f"{EVIL}=7", "[::1]:83")
            text = page.text("service")
            assert ("Drain" in text) == (role == "change"), (role, text)
            assert ("the change role" in text) == (role != "change"), (role, text)
            assert role == "change" or "classified" not in text, (role, text)
        check_rendering(page)

        for search in "canary", "version=2.1", "weight=0.25", "9443", "WEST  passing":
            page.write("among", search)
            page.shows("service", "matches 1 of 4 instances", "127.0.0.1:81")
        page.write("among", "ersion=2.1")  # a name must be complete
        page.shows("service", "matches 0 of 4 instances")
        page.write("among", "canary onerror")
        page.shows("service", "matches 0 of 4 instances")

        # "shop" is only a directory, whereas "shop/cart" also has instances.
        for place in "overview", "services/shop":
            visit(page, member, place, "read")
            page.shows("services", "idle\nno instances", "shop/cart\n", "shop/cart/eu\n")
            assert "shop\nno instances" not in page.text("services"), page.text("services")
        page.shows("services", "shop\nonly nested services")
        page.shows("service", "This directory", "shop/cart/eu")
        check_rendering(page)


def a_failing_service_entry_is_reported():
    markup = "<img src=x>"
    member = single(*user_flags())[0]
    check = Path(scratch("check"), "check")
    check.write_text(f"#!/bin/sh\necho '{markup}'\nexit 2\n")
    check.chmod(0o700)
    entry = {"name": "web", "address": "127.0.0.1:81", "id": "<img>", "check-command": str(check)}
    config = check.with_name("agent.yaml")
    config.write_text(json.dumps({"services": [entry]}))
    agent = Agent([member], [*user_flags(), "--config", str(config)]).start().ready()
    with Browser(1280, 1000) as page:
        visit(page, agent, "", "change")
        page.shows("needs", 'instance "<img>" of "/services/web" is failing', markup)
        check_rendering(page)


def ending_a_session_frees_its_lock():
    member = single(*user_flags())[0]
    agent = Agent([member], user_flags()).start().ready()
    with connect(member, timeout=10) as holder, Browser(1280, 1000) as page:
        holder.add_auth("digest", EVIL + ":secret")
        holder.add_auth("tag", "tag" + EVIL)
        holder.Lock("/locks/" + EVIL, "name" + EVIL).acquire()
        holder.create("/services/api/127.0.0.1:80", ephemeral=True, makepath=True)
        jobs = [f"/workers-{n:04}" for n in range(1100)]
        create_ephemerals(holder, jobs)
        session = hex(holder.client_id[0])

        for server, role in [(member, role) for role in ROLES[:-1]] + [(agent, "change")]:
            visit(page, server, "locks", role)
            page.shows("locks", "name" + EVIL, "the change role")
            assert "End session" not in page.text("locks"), role
        page.shows("locks", "the console of member one")

        visit(page, member, "znodes/locks", "change")
        page.click("znode", "Delete")
        page.shows("dialog", f"The lock /locks/{EVIL} is held", "two holders")
        page.click("dialog", "Cancel")

        visit(page, member, "locks", "change")
        page.click("locks", "End session")
        page.shows("dialog", f"End session {session}?", "1,102 ephemeral znodes")
        page.shows("session-client", "127.0.0.1:", "digest:" + EVIL, "tag" + EVIL)
        page.shows("session-znodes", "/locks/" + EVIL, "/services/api/127.0.0.1:80", *jobs)
        check_rendering(page)

        holder.exists("/")  # renews the lease, so that "ending" lasts long enough to be seen
        page.click("dialog", "End session")
        page.shows("locks", "ending")
        assert "End session" not in page.text("locks")
        page.shows("locks", "No locks are held")


def the_dialog_never_ends_the_next_holder():
    member = single(*user_flags())[0]
    with connect(member) as first, connect(member) as second, Browser(1280, 1000) as page:
        lock = first.Lock("/locks/db", "first")
        lock.acquire()
        second.create("/locks/db/x__lock__", b"second", ephemeral=True, sequence=True)
        session = hex(first.client_id[0])
        visit(page, member, "locks", "change")
        page.shows("locks", "1 waiter")
        check_rendering(page)
        page.click("locks", "End session", row="first")
        page.shows("dialog", session)

        lock.release()
        until("the next holder is shown", lambda: "first" not in page.text("locks"))
        page.click("dialog", "End session")
        page.shows("said", f"Session {session}")
        second.create("/still-writable")

        page.click("locks", "End session", row="second")
        page.shows("dialog", hex(second.client_id[0]))
        second.stop()
        page.click("dialog", "End session")
        page.shows("said", "has already ended")


def no_list_ends_silently():
    member = single(*user_flags())[0]
    agent = Agent([member], user_flags()).start().ready()
    with connect(member) as client, Browser(1280, 1000) as page:
        client.ensure_path("/locks/db")
        create_ephemerals(client, ["/locks/db/x__rlock__"] * 105, sequence=True)
        create_ephemerals(client, ["/locks/db/x__lock__"] * 107, sequence=True)
        visit(page, member, "locks", "read")
        page.shows("locks", "105 holders", "107 waiters")
        check_rendering(page)
        page.click("locks", "Show 90 more holders")
        page.click("locks", "Show 97 more waiters")
        page.shows("locks", "and 5 more", "and 7 more")
        assert page.text("locks").count("reader, requested") == 100

        client.ensure_path("/services/api")
        create_ephemerals(client, [f"/services/api/127.0.0.1:{n}" for n in range(100, 202)])
        visit(page, member, "services/api", "read")
        page.click("service", "Show 2 more instances")
        page.shows("instances", "127.0.0.1:201")

        create_ephemerals(client, [f"/path-{n}" for n in range(60)])
        visit(page, member, "traffic", "backup")
        page.shows("limits", "the change role")
        page.shows("by-paths", "Show 40 more rows")
        check_rendering(page)
        page.click("by-paths", "Show 40 more rows")
        page.shows("by-paths", "Only the 50 busiest")

        client.ensure_path("/group/shard-coordinator")
        create_ephemerals(client, ["/group/shard-coordinator/x__lock__"], sequence=True)
        client.set_acls("/group", PRIVATE)
        visit(page, member, "shards", "backup")
        page.shows("shards", "1 znode hidden by ACLs")
        assert "cannot search" not in page.text("shards")
        visit(page, agent, "shards", "read")
        page.shows("shards", "A member that has a quorum lists all groups")
        check_rendering(page)


def unserved_shards_are_reported():
    member = single(*user_flags())[0]
    with connect(member) as client, Browser(1280, 1000) as page:
        client.create("/group/shards", b'{"shards":3,"hash":"fnv1a64-xor32"}', makepath=True)
        for shard in "01":
            client.create(f"/group/shards/{shard}/x__lock__", b'{"id":"a","name":"a"}',
                          ephemeral=True, sequence=True, makepath=True)
        client.create("/group/shard-coordinator/x__lock__", ephemeral=True, sequence=True, makepath=True)
        visit(page, member, "overview", "read")
        for part in ("needs", "health"):
            page.shows(part, "shard group /group has no primary for 1 of 3 shards")
        page.click("needs", "shard group")
        page.shows("shard-group", "2 of 3 shards served", "Owners\nShard 2")
        check_rendering(page)

        client.delete("/group/shard-coordinator", recursive=True)
        page.shows("shards", "no running instance")
        page.expected_400s.append(r"/v1/shards\?path=%2Fgroup ")
        client.delete("/group", recursive=True)
        page.shows("health", "healthy")
        until("the deleted group is no longer shown", lambda: "shards served" not in page.text("main"))


def missing_secondaries_are_reported():
    member = single(*user_flags())[0]
    with connect(member) as client, Browser(1280, 1000) as page:
        for group, secondaries, served in (("/a-fine", 0, "01"), ("/b-short", 1, "01"), ("/c-failed", 0, "0")):
            spec = {"shards": 2, "secondaries": secondaries, "hash": "fnv1a64-xor32"}
            client.create(f"{group}/shards", json.dumps(spec).encode(), makepath=True)
            for lock in [f"shards/{shard}" for shard in served] + ["shard-coordinator"]:
                client.create(f"{group}/{lock}/x__lock__", b'{"id":"a","name":"a"}',
                              ephemeral=True, sequence=True, makepath=True)
        visit(page, member, "shards", "read")
        page.shows("shards", "2 shards lack a secondary")
        page.shows("shard-group", "/c-failed")
        text = page.text("shards")
        assert text.index("/c-failed") < text.index("/b-short") < text.index("/a-fine"), text
        assert text.count("a secondary") == 1, text
        page.click("shards", "/b-short")
        page.shows("shard-group", "2 of 2 shards served", "2 shards lack a secondary")
        check_rendering(page)


def rates_stay_under_their_heading():
    member = single(*user_flags())[0]
    agent = Agent([member], user_flags()).start().ready()
    with connect(agent) as client, Browser(1280, 1000) as page:
        for _ in range(2):
            with contextlib.suppress(NodeExistsError):
                client.create("/a-path-that-is-longer-than-its-column-of-the-table")
        client.exists("/short")
        visit(page, member, "traffic", "change")
        page.shows("by-paths", "1 error", "/short", "through agent")
        edges = page.driver.execute_script("""
            return [...document.querySelectorAll(".bars")].map((table) => [...table.children].map((row) =>
                [...row.querySelectorAll(".cell")].map((c) => Math.round(c.getBoundingClientRect().right))))""")
        assert all(row == table[0] for table in edges for row in table), edges


if __name__ == "__main__":
    cases = [
        instances_are_found_by_their_attributes,
        a_failing_service_entry_is_reported,
        ending_a_session_frees_its_lock,
        the_dialog_never_ends_the_next_holder,
        no_list_ends_silently,
        unserved_shards_are_reported,
        missing_secondaries_are_reported,
        rates_stay_under_their_heading,
    ]
    sys.exit(harness.run(cases, sys.argv[1:]))
