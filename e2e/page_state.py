#!/usr/bin/env python3
"""The console reports the cluster's state as it is, or as unknown, in a real browser."""
import json
import subprocess
import sys
import threading
from pathlib import Path
from urllib.request import Request, urlopen

import harness
from harness import Agent, Process, binary, scratch, stays, three, until
from page import EVIL, TELEPHONE, run
from page_cluster import apply_release, connect, write_file
from page_proxy import proxy_to
from page_values import Console, console, token_of, users_flag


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
        apply_release(member, "sale", {"/config/app": "new", "/config/added": "new"})
        page.driver.get(f"http://{member.admin}/#/release/sale")
        page.shows("release", "applied")
        page.click("release", "Roll back")
        page.shows("dialog", "/config/added (will be deleted)")
        page.lacks("dialog", "/config/app (will")
        page.click("dialog", "Roll back")
        page.shows("release", "rolled back", "rolled it back")
        page.lacks("release", "applied", "Roll back", "was modified")


def a_release_whose_rollback_was_rolled_back_is_applied() -> None:
    with console() as (member, client, page):
        client.create("/config/app", b"old", makepath=True)
        apply_release(member, "sale", {"/config/app": "new"})
        for target, value, standing in (
            ("sale", b"old", "rolled back"),
            ("sale-undone", b"new", "applied"),
            ("sale-undone-undone", b"old", "rolled back"),
        ):
            page.driver.get(f"http://{member.admin}/#/release/{target}")
            page.shows("release-title", target)
            page.click("release", "Roll back")
            page.click("dialog", "Roll back")
            page.shows("said", f"Rolled back {target} with")
            assert client.get("/config/app")[0] == value, client.get("/config/app")

            page.driver.get(f"http://{member.admin}/#/release/sale")
            page.shows("release", f"sale\n{standing}")
            page.shows("releases", f"\nsale {EVIL}\n{standing}")
            assert ("Roll back" in page.text("release")) == (standing == "applied"), page.text("release")


def failing_service_entries_are_listed_with_their_reasons() -> None:
    with console() as (member, client, page):
        client.create("/services/api/other", b'{"addr": "127.0.0.1:9"}', makepath=True)
        check = Path(scratch("check"), "check")
        check.write_text("#!/bin/sh\necho '<img src=x> is full'\nexit 2\n")
        check.chmod(0o700)
        entries = [{"name": name, "address": "127.0.0.1:81", "id": "local", "check-command": str(check)}
                   for name in ("api", "web", "/apps/shop/live/cart")]
        config = write_file(json.dumps({"services": entries}))
        agent = Agent([member], [users_flag(), "--config", config]).start().ready()
        failing = "1 entry in this server's services setting is failing"

        page.connect(agent, "change")
        for tab in "Overview", "Services":
            page.click("tabs", tab)
            page.shows("services", "1 of 1 instances ready, " + failing, "web\n", "/apps/shop/live/cart\n")
            until("each entry has its reason", lambda: page.text("services").count("<img src=x> is full") == 3)
            assert not page.driver.execute_script("return document.querySelector('#services .good')"), tab
            page.check_layout()
        page.click("services", "web")
        page.shows("service", failing, "local: ", "is full")
        page.write("service-search", "API")
        until("the search is applied", lambda: "web" not in page.text("services"))
        page.shows("services", failing)

        # Without a credential, the console shows only that entries are failing.
        agent.process.kill()
        agent = Agent([member], ["--config", config]).start().ready()
        for place in "overview", "services":
            page.driver.get(f"http://{agent.admin}/#/{place}")
            page.shows("services", "3 entries in this server's services setting are failing")
            page.lacks("main", "is full", "/apps/shop/live/cart")


def the_config_search_names_its_prefixes() -> None:
    with console() as (_, client, page):
        client.create("/config/app", b"1", makepath=True)
        client.create("/elsewhere", b"1")
        page.click("tabs", "Config")
        page.write("config-search", "elsewhere")
        page.shows("config", "No values under /config match the search")
        page.write("config-search", "app")
        page.shows("config", "/config/app", "covers the paths of the values under /config")


def draining_the_last_ready_instance_warns() -> None:
    with console() as (member, client, page):
        client.create("/services/api/down", b'{"addr": "127.0.0.1:9", "state": "critical"}', makepath=True)
        for name in "first", "second":
            client.create("/services/api/" + name, b'{"addr": "127.0.0.1:9"}', ephemeral=True)
        page.driver.get(f"http://{member.admin}/#/services/api")
        page.click("instances", "Drain", row="first")
        page.shows("dialog", "Drain first?")
        page.lacks("dialog", "last ready")
        client.delete("/services/api/second")
        page.shows("dialog", "last ready instance of api")
        page.click("dialog", "Cancel")
        page.click("instances", "Drain", row="down")
        page.shows("dialog", "Drain down?")
        page.lacks("dialog", "last ready")


def a_long_name_fits_the_drain_dialog_on_a_phone() -> None:
    with console() as (member, client, page):
        name = "checkout" * 12
        client.create(f"/services/{name}/a", b'{"addr": "127.0.0.1:9"}', makepath=True)
        page.driver.get(f"http://{member.admin}/#/services/{name}")
        page.click("instances", "Drain")
        page.shows("dialog", "Drain a?")
        page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
        content, visible = page.driver.execute_script(
            "const dialog = document.querySelector('dialog'); return [dialog.scrollWidth, dialog.clientWidth]")
        assert content <= visible <= TELEPHONE["width"], f"the dialog shows {visible} of {content} pixels"


def ages_use_the_clock_of_the_server() -> None:
    with console() as (member, client, page):
        client.create("/config/app", b"1", makepath=True)
        limit = Request(f"http://{member.admin}/v1/limits?tag=batch&rate=1&for=1h", method="PUT",
                        headers={"Authorization": "Bearer " + token_of("change")})
        urlopen(limit, timeout=30).close()
        for hours in 5, -5:
            page.driver.refresh()
            page.driver.execute_script(f"const now = Date.now; Date.now = () => now() + {hours} * 3600000")
            page.click("tabs", "Config")
            page.shows("config", "/config/app", " s ago")
            page.click("tabs", "Traffic")
            page.shows("limits", "expires in 60 min")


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
        a_release_whose_rollback_was_rolled_back_is_applied,
        failing_service_entries_are_listed_with_their_reasons,
        the_config_search_names_its_prefixes,
        draining_the_last_ready_instance_warns,
        a_long_name_fits_the_drain_dialog_on_a_phone,
        ages_use_the_clock_of_the_server,
        an_empty_value_is_listed,
        the_overview_shows_a_rollout_that_has_paused_itself,
        the_overview_has_no_advice_about_stratas_own_commands,
        a_console_at_an_agent_causes_no_advice,
    ], sys.argv[1:]))
