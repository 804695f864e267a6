#!/usr/bin/env python3
"""Signing in to the console, and changes of identity, in a real browser."""
import shlex
import signal
import subprocess
import sys
import threading
from pathlib import Path

import harness
from harness import Agent, Member, binary, scratch, single, until
from kazoo.security import make_digest_acl
from page import Browser, local_token, run
from page_cluster import connect
from page_drafts import edit, expect_draft, save
from page_proxy import proxy_to
from page_values import Console, token_of
from selenium.webdriver.common.keys import Keys

MARK = "hunter2"
PROTECTED = [make_digest_acl("ann", "secret", all=True)]


class Users:
    """A member whose admin users can be replaced."""

    def __init__(self, **roles: str) -> None:
        self.file = Path(scratch("users"), "users.yaml")
        self.write(roles)
        self.member = single(f"--admin-users={self.file}")[0]

    def write(self, roles: dict[str, str]) -> None:
        new = self.file.with_suffix(".new")
        new.write_text("".join(f"{name}: {{role: {role}, token: {token_of(name)}}}\n" for name, role in roles.items()))
        new.chmod(0o600)
        new.replace(self.file)

    def replace(self, **roles: str) -> None:
        self.write(roles)
        self.member.process.p.send_signal(signal.SIGHUP)


def sign_in(page: Console, name: str) -> None:
    page.write("token", token_of(name) + Keys.ENTER)
    page.shows("who", name)


def expect_no_mark(page: Browser) -> None:
    """Checks the document, its fields, and everything that the browser stores for the page."""
    state = page.driver.execute_script("""return JSON.stringify([document.documentElement.outerHTML,
        [...document.querySelectorAll("input, textarea")].map((field) => field.value),
        {...sessionStorage}, {...localStorage}, history.state])""")
    assert MARK not in state, f"the page has the previous user's data: {state}"


def restart(member: Member) -> None:
    member.flags[member.flags.index("--admin-listen") + 1] = member.admin
    member.start().ready()


def the_next_user_sees_nothing_of_a_revoked_user() -> None:
    users = Users(alice="change", bob="backup", carol="change")
    with connect(users.member) as client, proxy_to(users.member.admin) as proxy, Console(1280, 1000) as page:
        client.create("/protected", MARK.encode(), acl=PROTECTED)
        page.address = proxy.admin
        page.open("/")
        sign_in(page, "alice")
        edit(page, "/protected", MARK + " edited")
        page.write("search", MARK)
        page.click("editor", "Review")
        page.shows("dialog", MARK)

        users.replace(bob="backup", carol="change")
        page.shows("sign-in", "no longer accepts", "unsaved edits")
        page.lacks("who", "alice")
        expect_no_mark(page)
        assert not page.driver.execute_script("return sessionStorage.length"), "the revoked token is still stored"

        # Another user with the same role may read the value, but not the draft.
        sign_in(page, "carol")
        page.shows("value", MARK)
        page.lacks("main", "edited", "Review")

        # The response that would open the editor arrives only after the next sign-in.
        requested, released = threading.Event(), threading.Event()

        def delay_value(_: str, path: str) -> bool:
            if path.startswith("/v1/tree/value"):
                requested.set()
                released.wait(60)
            return True

        proxy.deliver = delay_value
        page.write("search", MARK)
        page.click("tabs", "Locks")
        page.driver.back()
        page.click("znode", "Edit")
        until("the value is requested", requested.is_set)
        users.replace(bob="backup")
        page.field("sign-in")
        sign_in(page, "bob")
        released.set()
        page.shows("znode", "protected znode")
        expect_no_mark(page)
        assert not page.errors(), page.errors()


def a_change_of_role_or_user_clears_the_page() -> None:
    users = Users(alice="change", bob="backup")
    with connect(users.member) as client, Console(1280, 1000) as page:
        client.create("/protected", MARK.encode(), acl=PROTECTED)
        page.address = users.member.admin
        page.open("/")
        sign_in(page, "alice")
        page.write("search", MARK)
        edit(page, "/protected", MARK + " edited")

        users.replace(alice="backup", bob="backup")
        page.shows("sign-in", "role", "unsaved edits")
        expect_no_mark(page)
        users.replace(alice="change", bob="backup")

        def is_restored() -> bool:
            script = "return fetch('/v1/access', {headers: {Authorization: 'Bearer ' + arguments[0]}}).then((r) => r.json())"
            return bool(page.driver.execute_script(script, token_of("alice"))["role"] == "change")

        until("the role is restored", is_restored)
        sign_in(page, "alice")
        expect_draft(page, MARK + " edited")

        page.click("who", "Sign out")
        page.click("dialog", "Discard and sign out")
        sign_in(page, "bob")
        page.shows("znode", "protected znode")
        expect_no_mark(page)
        page.driver.back()
        page.shows("children", "protected")
        assert page.field("search").get_property("value") == "", "Back shows the previous user's search"

        # Without a draft, nothing is lost, so the page continues with the new role.
        page.open("/protected")
        users.replace(bob="change")
        page.shows("value", MARK)
        users.replace(bob="read")
        page.shows("who", "bob, read")
        expect_no_mark(page)


def a_restart_asks_for_a_token_and_keeps_the_draft() -> None:
    member = single()[0]
    run("set", "/app", "old", "--members", member.bind)
    with Console(1280, 1000) as page:
        page.address = member.admin
        page.open_as_admin(member)
        edit(page, "/app", MARK)
        member.process.stop()
        page.shows("health", "not responding")
        page.shows("old", "may be out of date")

        restart(member)
        page.shows("health", "sign-in required")
        page.shows("sign-in", "strata token " + member.dir)
        expect_no_mark(page)
        page.write("token", local_token(member) + Keys.ENTER)
        expect_draft(page, MARK)
        save(page)
        page.shows("value", MARK)

        member.process.stop()
        restart(member)
        page.click("sign-in", "Continue without a token")
        page.shows("who", "Read-only")
        page.shows("value", MARK)


def a_malformed_token_is_refused() -> None:
    users = Users(alice="change")
    with Console(1280, 1000) as page:
        page.address = users.member.admin
        page.open("/")
        good = token_of("alice")
        for token, message in ((f"“{good}”", "not printable ASCII"), (good + "x", "no user has this token"),
                               (good + "é", "not printable ASCII")):
            page.write("token", token + Keys.ENTER)
            page.shows("sign-in", message)
        assert not page.driver.execute_script("return sessionStorage.length"), "a refused token was stored"

        page.driver.execute_script("sessionStorage.token = arguments[0]", f"“{good}”")
        page.driver.refresh()
        sign_in(page, "alice")


def a_caller_without_a_token_is_told_how_to_sign_in() -> None:
    member = single()[0]
    run("config", "set", "/config/app", "limit: 10", "--members", member.bind)
    with Console(1280, 1000) as page:
        for server in member, Agent([member]).start().ready():
            page.driver.get(f"http://{server.admin}/")
            page.shows("health", "healthy")
            page.shows("needs", "Not checked: security, traffic (this requires a token)")
            page.lacks("main", "No problems detected", "Requests per second", "authentication")
            page.click("tabs", "Config")
            page.click("config", "/config/app")
            page.shows("znode", "limit: 10", "Version history")
            for tab, text in ("Services", "No services"), ("Locks", "No locks"), ("Shards", "No shard group"):
                page.click("tabs", tab)
                page.shows("main", text)

            page.click("tabs", "Traffic")
            page.shows("main", "This requires a token")
            page.lacks("main", "No rate limits", "Requests per second")
            page.click("main", "Sign in")
            page.shows("dialog", "strata token")
            command = next(line for line in page.text("dialog").splitlines() if line.startswith("strata token"))
            token = subprocess.check_output([binary(), *shlex.split(command)[1:]], text=True)
            page.write("local-token", token.strip() + Keys.ENTER)
            page.shows("main", "No rate limits", "Requests per second")
        assert not page.errors(), page.errors()

        member.process.stop()
        member.flags.append("--trust-loopback")
        page.driver.get(f"http://{member.start().ready().admin}/")
        page.shows("local", "Requests per second")
        page.click("who", "Sign in")
        page.shows("dialog", "--trust-loopback", "has no token")


def application_roles_see_what_they_lack() -> None:
    users = Users(ann="register", bob="app")
    with Console(1280, 1000) as page:
        page.driver.get(f"http://{users.member.admin}/")
        for name in "ann", "bob":
            sign_in(page, name)
            page.click("tabs", "Overview")
            page.shows("needs", "Not checked:", "security, traffic", "requires role")
            page.shows("members", "one")
            page.lacks("main", "No problems detected", "Requests per second")
            page.click("tabs", "Traffic")
            page.shows("main", "requires role")
            page.lacks("main", "No rate limits", "Requests per second")
            page.click("who", "Sign out")
        assert not page.errors(), page.errors()


if __name__ == "__main__":
    sys.exit(harness.run([
        the_next_user_sees_nothing_of_a_revoked_user,
        a_change_of_role_or_user_clears_the_page,
        a_restart_asks_for_a_token_and_keeps_the_draft,
        a_malformed_token_is_refused,
        a_caller_without_a_token_is_told_how_to_sign_in,
        application_roles_see_what_they_lack,
    ], sys.argv[1:]))
