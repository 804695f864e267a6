#!/usr/bin/env python3
"""The console reports the cluster's state as it is, or as unknown, in a real browser."""
import subprocess
import sys
import threading
from pathlib import Path

import harness
from harness import Agent, Process, binary, scratch, stays, three, until
from page import run
from page_cluster import apply_release, connect
from page_proxy import proxy_to
from page_values import Console, console, users_flag


def shards_and_locks_are_unknown_without_a_quorum() -> None:
    cluster = three()
    with connect(cluster[0]) as client, Console(1280, 1000) as page:
        client.create("/group/shards", b'{"shards":8,"hash":"fnv1a64-xor32"}', makepath=True)
        for lock in [f"shards/{shard}" for shard in range(8)] + ["shard-coordinator"]:
            client.create(f"/group/{lock}/x__lock__", b'{"id":"a","name":"a"}', ephemeral=True, sequence=True, makepath=True)
        page.driver.get(f"http://{cluster[0].admin}/#/shards")
        for part in "shards", "shard-group":
            page.shows(part, "8 of 8 shards served")

        for member in cluster[1:]:
            member.process.kill()
        page.shows("shards", "unknown which shards are served", "quorum")
        page.shows("shard-group", "state unknown")
        page.lacks("main", "shards served")
        assert not page.driver.execute_script("return document.querySelector('main .good')"), "a state is still green"
        page.click("tabs", "Locks")
        page.shows("locks", "current holders are unknown")
        page.click("tabs", "Overview")
        page.shows("needs", "Not checked: rollouts, shard groups")
        page.lacks("members", "up to date")
        assert not page.errors(), page.errors()


def a_failed_request_is_not_shown_as_a_result() -> None:
    with console() as (member, client, page), proxy_to(member.admin) as proxy:
        client.create("/services/api/a", b'{"addr": "127.0.0.1:9"}', makepath=True)
        page.connect(proxy, "change")
        page.click("tabs", "Overview")
        page.shows("services", "1 of 1 instances ready")
        proxy.deliver = lambda _, path: not path.startswith("/v1/services")
        page.shows("needs", "Not checked: services")
        page.lacks("main", "instances ready", "No services", "No problems detected")

        page.click("tabs", "Services")
        page.shows("old", "may be out of date")
        proxy.deliver = lambda *_: True
        until("the page is current", lambda: "out of date" not in page.text("main"))

        page.driver.get(f"http://{proxy.admin}/#/constructor")
        page.shows("needs", "Warnings")


def an_overdue_status_marks_the_page() -> None:
    with console() as (member, _, page), proxy_to(member.admin) as proxy:
        page.connect(proxy, "change")
        released = threading.Event()

        def delay_status(seconds: float) -> None:
            def deliver(_: str, path: str) -> bool:
                if path == "/v1/status":
                    released.wait(seconds)
                return True

            proxy.deliver = deliver

        delay_status(3)
        stays("a slow server is not reported", lambda: "not responding" not in page.text("health"), 10)
        delay_status(0)
        stays("a fast server is not reported", lambda: "not responding" not in page.text("health"), 6)

        # The request times out only after 15 seconds.
        delay_status(60)
        until("the page is marked", lambda: "may be out of date" in page.text("main"), 12)
        page.shows("health", "not responding")
        released.set()
        until("the page is current", lambda: "out of date" not in page.text("main"))


def only_an_existing_service_can_be_removed() -> None:
    with console() as (member, client, page):
        client.create("/services/empty", makepath=True)
        page.driver.get(f"http://{member.admin}/#/services/empty")
        page.shows("service", "Remove service")
        page.driver.get(f"http://{member.admin}/#/services/unknown")
        page.shows("service", "unknown", "Policy")
        page.lacks("service", "Remove service")
        page.click("service", "Make fail-closed")
        page.click("dialog", "Set policy")
        page.shows("service", "Remove service")


def a_release_that_was_rolled_back_says_so() -> None:
    with console() as (member, client, page):
        client.create("/config/app", b"old", makepath=True)
        apply_release(member, "sale", {"/config/app": "new"})
        page.driver.get(f"http://{member.admin}/#/release/sale")
        page.shows("release", "applied")
        page.click("release", "Roll back")
        page.click("dialog", "Roll back")
        page.shows("release", "rolled back", "rolled it back")
        page.lacks("release", "applied", "Roll back")


def an_empty_value_is_listed() -> None:
    with console() as (_, client, page):
        client.create("/config/shop/emptied", b"old", makepath=True)
        client.set("/config/shop/emptied", b"")
        client.create("/config/shop/blank")
        page.click("tabs", "Config")
        page.shows("config", "/config/shop/emptied", "/config/shop/blank")
        assert "/config/shop" not in page.text("config").splitlines(), "a directory is listed as a value"
        page.write("config-search", "emptied")
        until("the search is applied", lambda: "blank" not in page.text("config"))
        page.click("config", "/config/shop/emptied")
        page.shows("znode", "The value is empty")


def the_overview_shows_a_rollout_that_has_paused_itself() -> None:
    with console() as (member, client, page):
        client.create("/config/app", b"old", makepath=True)
        apply_release(member, "sale", {"/config/app": "new"}, "--stage", "zone=nowhere", "--detach")
        page.click("tabs", "Overview")
        # A stage waits a minute for its first host.
        until("the rollout has paused", lambda: "rollout sale" in page.text("needs"), 120)
        page.click("needs", "rollout sale")
        page.shows("release", "paused")
        page.click("release", "Roll back")
        page.click("dialog", "Roll back")
        page.shows("release", "rolled back")
        page.click("tabs", "Overview")
        until("the warning clears", lambda: "rollout sale" not in page.text("needs"))


def the_overview_has_no_advice_about_stratas_own_commands() -> None:
    with console() as (member, client, page):
        file = Path(scratch("sync"), "app")
        client.create("/config/app", b"first", makepath=True)
        Process([binary(), "config", "sync", f"/config/app={file}", "--members", member.bind], stderr=subprocess.DEVNULL)
        for i in range(30):
            client.set("/config/app", b"%d" % i)
            until("the file has the value", lambda i=i: file.read_text() == str(i))
            run("lock", "--no-wait", "/locks/job", "--members", member.bind, "--", "true")

        # The advice about this client shows that the earlier requests have been analyzed.
        client.add_auth("tag", "poller")
        for _ in range(60):
            client.exists("/polled")
        page.click("tabs", "Overview")
        page.shows("needs", "poller", "/polled")
        page.lacks("needs", "/config/app", "/locks/job", "/zookeeper")


def a_console_at_an_agent_causes_no_advice() -> None:
    with console() as (member, client, page):
        client.create("/app/y", b"value", makepath=True)
        page.connect(Agent([member], [users_flag()]).start().ready(), "change")
        page.open("/app/y")
        page.shows("value", "value")
        page.driver.execute_script("""return import("./page/ask.js").then(async ({ask}) => {
            for (let i = 0; i < 60; i++) await ask("/v1/tree?path=/app/y");
        })""")

        # The advice about this client shows that the earlier requests have been analyzed.
        client.add_auth("tag", "poller")
        for _ in range(60):
            client.exists("/polled")
        page.driver.get(f"http://{member.admin}/#/overview")
        page.shows("needs", "poller", "/polled")
        page.lacks("needs", "/app/y")


if __name__ == "__main__":
    sys.exit(harness.run([
        shards_and_locks_are_unknown_without_a_quorum,
        a_failed_request_is_not_shown_as_a_result,
        an_overdue_status_marks_the_page,
        only_an_existing_service_can_be_removed,
        a_release_that_was_rolled_back_says_so,
        an_empty_value_is_listed,
        the_overview_shows_a_rollout_that_has_paused_itself,
        the_overview_has_no_advice_about_stratas_own_commands,
        a_console_at_an_agent_causes_no_advice,
    ], sys.argv[1:]))
