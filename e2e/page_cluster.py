#!/usr/bin/env python3
"""The console's overview and rollouts, in a real browser."""
import contextlib
import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import harness
from harness import Agent, Process, binary, scratch, single, three, until
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from page import EVIL, TELEPHONE, Browser, run
from selenium.webdriver.common.keys import Keys

TAG = "<img>"  # markup for the names that cannot contain spaces or equals signs
TOKENS = {role: role + "-token-0123456789" for role in ("read", "register", "app", "backup", "change")}


def write_file(text):
    path = Path(scratch("file"), "file.yaml")
    path.write_text(text)
    path.chmod(0o600)
    return str(path)


def user_flags():
    """Returns the flags that define a user for each role."""
    users = {role + "-user": {"role": role, "token": token} for role, token in TOKENS.items()}
    return "--admin-users", write_file(json.dumps(users))


@contextlib.contextmanager
def signed_in(page, role):
    page.write("token", TOKENS[role] + Keys.ENTER)
    page.shows("who", role + "-user")
    yield
    page.click("who", "Sign out")


@contextlib.contextmanager
def connect(member):
    client = KazooClient(member.zk)
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()


def request(server, role, method, path):
    """Returns the status and body of a request below /v1/config/releases."""
    headers = {"Authorization": "Bearer " + TOKENS[role]}
    url = f"http://{server.admin}/v1/config/releases/{path}"
    try:
        with urllib.request.urlopen(urllib.request.Request(url, headers=headers, method=method), timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def service_rules(member):
    with urllib.request.urlopen(f"http://{member.admin}/v1/services?counts=true", timeout=30) as response:
        return {service["rule"] for service in json.load(response)["counts"]}


def check_rendering(page):
    """Checks that no markup was interpreted, and that the page fits a narrow screen."""
    assert page.driver.execute_script("return document.images.length") == 0, "markup was interpreted"
    page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
    width = page.driver.execute_script("return document.documentElement.scrollWidth")
    assert width <= TELEPHONE["width"], f"the page is {width} pixels wide"
    page.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    errors = page.errors()
    assert not errors, errors


def routes_show_what_works_during_an_outage():
    routes = ("/=strong", "/locks=strong", "/configs=readonly,changes=2MiB", "/services=eventual",
              f"/{TAG}=readonly,max-staleness=3s")
    cluster = three(*("--route=" + route for route in routes))
    member = cluster[0]
    agent = Agent([member]).start().ready()
    with connect(member) as client:
        for i in range(30):
            client.create(f"/services/shop-{i}/a", b'{"addr": "127.0.0.1:9"}', makepath=True)
    healthy = "\nreads work\nwrites work"
    strong_fails = "\nreads fail: no quorum\nwrites fail: no quorum"
    stale = "\nreads work, but may be stale\nwrites "

    with Browser(1280, 1000) as page:
        page.driver.get(f"http://{member.admin}/")
        page.shows("routes", "strong\n/\n/locks" + healthy, "eventual\n/services" + healthy,
                   f"readonly, max-staleness 3s\n/{TAG}{healthy}", "/configs change log: 0 B of 2")
        page.shows("services", "and 22 more")

        for other in cluster[1:]:
            other.process.kill()
        page.shows("health", "no quorum", "strong reads", "configuration writes")
        page.shows("routes", "/locks" + strong_fails, f"/configs{stale}fail", f"/services{stale}work",
                   f"{TAG}\nreads fail: the data is too stale")
        until("discovery notices the outage", lambda: service_rules(member) == {"kept-cut"})
        page.driver.refresh()
        page.shows("services", "shop-0")
        assert "partitioned" not in page.text("services"), page.text("services")
        warnings = page.text("needs")
        assert warnings.count("no quorum") == 1, warnings
        assert "shop-" not in warnings, warnings
        check_rendering(page)
        page.click("tabs", "Services")
        page.shows("services", "partitioned")
        assert page.text("services").count("partitioned") == 1, page.text("services")

        page.driver.get(f"http://{agent.admin}/")
        page.shows("routes", "strong" + strong_fails, f"eventual{stale}work", "Open the console of member one")
        page.shows("needs", "configuration writes")
        member.process.kill()
        page.shows("routes", "readonly\nreads work only from the cache\nwrites fail")
        check_rendering(page)

        # After a restart without a quorum, a member serves only its eventual routes.
        member.flags[member.flags.index("--admin-listen") + 1] = member.admin
        member.start()
        until("the member responds", member.status)
        page.driver.get(f"http://{member.admin}/")
        page.shows("routes", "/locks" + strong_fails, "/configs\nreads fail", f"/services{stale}work")
        member.process.kill()
        page.shows("health", "not responding")
        assert "writes work" not in page.text("routes"), page.text("routes")


def routes_reflect_the_faults_of_a_member():
    member = single()[0]
    quarantined = {"checksum": {"state": "diverged"}, "read_only": True}
    cases = [  # changes to a healthy status, a tier, and the expected reads and writes
        ({"leader": ""}, "strong", "wait for a leader", "wait for a leader"),
        ({"staleness_ms": 90000}, "readonly", "work", "work"),
        ({"staleness_ms": 90501}, "readonly", "fail", "work"),
        ({"lagging": True, "read_only": True, "ready": False}, "readonly", "work, but may be stale", "may fail"),
        ({**quarantined, "ready": False}, "readonly", "fail", "fail"),
        ({**quarantined, "ready": False}, "eventual", "work", "work"),
        (quarantined, "strong", "use another member", "use another member"),
        ({"disk": "full"}, "eventual", "work", "may fail"),
        ({"memory_budget": {"data_bytes": 99, "budget_bytes": 100}}, "strong", "work", "may fail"),
        ({"hangs": ["apply"]}, "strong", "may fail", "may fail"),
    ]
    with Browser(1280, 1000) as page:
        page.driver.get(f"http://{member.admin}/")
        for fault, tier, *want in cases:
            verdicts = page.driver.execute_script(
                "return import('/page/availability.js').then((m) => m.judgeRoute(...arguments))",
                member.status() | fault, {"tier": tier, "max_staleness": "1m30.5s"}, True)
            got = [verdicts[requests]["text"].split(":")[0] for requests in ("reads", "writes")]
            assert got == want, f"{tier} with {fault}: got {got}, want {want}"


def overview_warns_only_about_problems():
    member = single(*user_flags())[0]
    with connect(member) as client, Browser(1280, 1000) as page:
        client.create("/services/team/api/a", b'{"addr": "127.0.0.1:9"}', makepath=True)
        for i in range(7):
            client.create(f"/services/{TAG}{i}/a", b'{"addr": "127.0.0.1:9", "state": "critical"}', makepath=True)
            for _ in range(2):
                client.create(f"/locks/{EVIL}{i}/x__lock__", ephemeral=True, sequence=True, makepath=True)
        # Advance the server's clock as the page sees it, so that the waits are long.
        page.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": """{
            const get = Headers.prototype.get;
            Headers.prototype.get = function (name) {
                return name === "Date" ? new Date(Date.now() + 600000).toUTCString() : get.call(this, name);
            }}"""})
        page.driver.get(f"http://{member.admin}/")
        for role in TOKENS:
            with signed_in(page, role):
                page.shows("routes", "/services\nreads work")
                page.shows("waits", EVIL, "1 waiter, longest wait", "and 2 more")
                page.shows("needs", f"7 services have no ready instances: {TAG}0", "and 2 more")
                assert "waiter" not in page.text("needs"), page.text("needs")
                page.shows("services", "team/api")
                assert "team" not in page.text("services").splitlines(), page.text("services")
                check_rendering(page)


def apply_release(member, name, values, *flags):
    release = write_file(json.dumps({"name": name, "message": EVIL, "values": values}))
    run("config", "release", "apply", release, "--members", member.bind, *flags)


def rollout_is_shown_and_controlled_by_role():
    member = single(*user_flags())[0]
    agent = Agent([member], user_flags()).start().ready()
    path = "/config/" + TAG
    with connect(member) as client:
        client.create(path, b"limit: 10", makepath=True)
        for protected in "/config/key", "/config/password":
            client.create(protected, b"secret 1", acl=[make_digest_acl("ann", "pw", all=True)])
    Process([binary(), "config", "sync", f"{path}={scratch('sync')}/app", "--members", member.bind],
            env=os.environ | {"STRATA_HOST": "web-1", "STRATA_LABELS": "zone=" + TAG}, stderr=subprocess.DEVNULL)
    login = "--login", write_file("ann:pw")
    apply_release(member, "rotate", {"/config/password": "secret 3"}, *login)
    apply_release(member, "sale", {path: EVIL, "/config/key": "secret 2"}, *login,
                  "--stage", "zone=" + TAG, "--for", "1h", "--detach")

    with Browser(1280, 1000) as page:
        page.driver.get(f"http://{member.admin}/#/config")
        with signed_in(page, "change"):
            page.click("releases", "sale")
            page.shows("release", f"zone={TAG}\nrunning", path, "-limit: 10", "+" + EVIL, "-secret 1", "+secret 2")
            for word, event in ("Pause", "paused"), ("Resume", "resumed"):
                page.click("release", word)
                page.click("dialog", word)
                page.shows("release", event + " by change-user@127.0.0.1")
            check_rendering(page)
        assert "PUT /v1/config/releases/sale/pause" in Path(member.log).read_text(), "the pause was not audited"

        # The first of these users signs in on the page that has just shown the protected value.
        for server in member, agent:
            page.driver.get(f"http://{server.admin}/#/release/sale")
            for role in "app", "backup":
                with signed_in(page, role):
                    assert "secret" not in page.driver.page_source
                    page.shows("release", "+" + EVIL, "An ACL hides this value", "sign in with the change role")
                    assert "Pause" not in page.text("release")
                    check_rendering(page)
                assert "secret" not in request(server, role, "GET", "sale/diff")[1]
            for role in "read", "register":
                with signed_in(page, role):
                    page.shows("main", 'requires role "app" or "backup"')
                    assert "limit: 10" not in page.text("main")
            for role in "read", "register", "app", "backup":
                for action in "pause", "resume":
                    assert request(server, role, "PUT", "sale/" + action)[0] == 403, (role, action)

        # An agent's admin users have only the agent's ACL identities.
        with signed_in(page, "change"):
            page.shows("release", "An ACL hides this value", "a member's console")
            page.click("release", "Pause")
            page.click("dialog", "Pause")
            page.shows("dialog", "console of a member")
            page.click("dialog", "Cancel")

        page.driver.get(f"http://{member.admin}/#/release/sale")
        with signed_in(page, "change"):
            page.click("release", "Roll back")
            page.click("dialog", "Roll back")
            page.shows("release", "rolled back", "discarded the new values", path)
            page.click("releases", "rotate")
            page.shows("release", "+secret 3")
        with signed_in(page, "backup"):
            page.shows("releases", "rotate")
            assert "secret" not in page.driver.page_source


def long_releases_and_lists_report_their_ends():
    member = single()[0]
    for i in range(21):
        apply_release(member, f"release-{i:02}", {"/config/app": str(i)})
    values = {f"/config/v{i:03}": "v" for i in range(101)} | {"/config/v000": "x" * 70000}
    apply_release(member, "many", values, "--stage", "web-1", "--detach")
    with Browser(1280, 1000) as page:
        page.driver.get(f"http://{member.admin}/#/release/many")
        page.shows("release", "Only the first 100 diffs", "This diff is truncated", "/config/v100")
        page.click("releases", "1 older release")
        page.shows("releases", "release-00")
    run("config", "release", "diff", "many", "--members", member.bind)  # as the page advises


if __name__ == "__main__":
    sys.exit(harness.run([
        routes_show_what_works_during_an_outage,
        routes_reflect_the_faults_of_a_member,
        overview_warns_only_about_problems,
        rollout_is_shown_and_controlled_by_role,
        long_releases_and_lists_report_their_ends,
    ], sys.argv[1:]))
