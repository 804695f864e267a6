#!/usr/bin/env python3
"""Browsing, inspecting, editing and deleting znodes in the console, in a real browser."""
import contextlib
import json
import sys
from pathlib import Path
from urllib.parse import quote
from urllib.request import Request, urlopen

import harness
from harness import Agent, scratch, single, until
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from page import EVIL, TELEPHONE, Browser
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

ROUTES = ("/=strong", "/config=readonly,history=300", "/services=eventual", "/apps/shop/live=eventual")


def token_of(role):
    return role + "-secret-secret-secret"


def users_flag():
    """Returns the flag that defines one user for each role."""
    path = Path(scratch("users"), "users.yaml")
    path.write_text("".join(f"{role}-user: {{role: {role}, token: {token_of(role)}}}\n" for role in ("read", "backup", "change")))
    path.chmod(0o600)
    return f"--admin-users={path}"


class Console(Browser):
    def connect(self, server, role):
        self.address = server.admin
        self.open("/")
        self.enter_token(role)

    def enter_token(self, role):
        self.write("token", token_of(role) + Keys.ENTER)
        self.shows("who", role + "-user")

    def switch_to(self, role):
        self.click("who", "Sign out")
        self.enter_token(role)

    def open(self, path):
        self.driver.get(f"http://{self.address}/#/znodes{quote(path)}")

    def lacks(self, name, *texts):
        shown = self.text(name)
        assert not any(text in shown for text in texts), f"{name} = {shown!r}, want none of {texts}"

    def field(self, name):
        return until(f"the field {name} exists", lambda: self.driver.find_elements(By.ID, name))[0]

    def upload(self, content):
        path = Path(scratch("upload"), EVIL)
        path.write_bytes(content)
        self.field("draft-file").send_keys(str(path))

    def check_layout(self):
        """Checks that no markup was interpreted, and that the page fits a narrow screen."""
        assert not self.driver.find_elements(By.TAG_NAME, "img"), "markup became an element"
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
        width = self.driver.execute_script("return document.documentElement.scrollWidth")
        assert width <= TELEPHONE["width"], f"the page is {width} pixels wide"
        self.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


@contextlib.contextmanager
def console():
    """Yields a member, its ZooKeeper client, and its console with the role change."""
    member = single(users_flag(), *("--route=" + route for route in ROUTES))[0]
    client = KazooClient(member.zk, timeout=40)
    client.start()
    try:
        with Console(1280, 1000) as page:
            page.connect(member, "change")
            yield member, client, page
            errors = page.errors()
            assert not errors, errors
    finally:
        client.stop()
        client.close()


def members_and_agents_show_tiers_and_refuse_impossible_changes():
    with console() as (member, client, page):
        page.expected_400s.append(r"/v1/tree\?path=%2F(services|apps)&version=")
        kept = ("/services/" + EVIL, "/apps/other", "/apps/shop", "/config")
        for path in kept:
            client.create(path, EVIL.encode(), makepath=True)
        for server in member, Agent([member], [users_flag()]).start().ready():
            if server is not member:
                page.connect(server, "change")
            page.shows("children", "apps\nstrong", "config\nreadonly", "services\neventual")
            page.click("tree", "Create child")
            page.write("draft-path", "/services/new/" + EVIL)
            page.click("editor", "Review")
            page.shows("dialog", "Cannot create", EVIL, "eventual tier")
            page.click("dialog", "Close")
            page.click("editor", "Cancel")
            page.click("dialog", "Discard")

            page.write("search", "onerror")
            page.shows("found", EVIL, "eventual")
            page.click("found", "<img")
            page.shows("znode", "eventual tier", "does not compare versions")
            page.lacks("main", "Edit", "Create child")
            page.check_layout()

            for name in "services", "apps":
                page.open("/" + name)
                page.click("znode", "Delete")
                page.write("typed", name + Keys.ENTER)
                page.shows("dialog", "bad arguments", "route")
                page.click("dialog", "Cancel")
            assert all(client.exists(path) for path in kept), "a refused delete has deleted a znode"


def the_delete_dialog_promises_a_restore_only_for_leaves():
    with console() as (_, client, page):
        leaf = "/config/shop/" + EVIL
        client.create(leaf, b"limit: 1", makepath=True)
        page.open(leaf)
        page.click("znode", "Delete")
        page.shows("dialog", EVIL, "You can restore it")
        page.click("dialog", "Delete")
        page.shows("versions", "deleted")
        page.click("versions", "version 0")
        page.click("versions", "Roll back")
        page.click("dialog", "Roll back")
        page.shows("value", "limit: 1")

        page.open("/config/shop")
        page.click("znode", "Delete")
        page.shows("dialog", "cannot be undone")
        page.check_layout()
        page.write("typed", "shop" + Keys.ENTER)
        page.shows("znode", "does not exist")


def a_ttl_znode_is_marked_and_can_only_be_deleted():
    with console() as (member, client, page):
        url = f"http://{member.admin}/v1/config/value?path=/config/flag&ttl=1h"
        for value in b"first", b"second":
            urlopen(Request(url, value, {"Authorization": "Bearer " + token_of("change")}, method="PUT"), timeout=30).close()
        page.open("/config/flag")
        page.shows("znode", "has a TTL", "delete the znode first")
        page.click("versions", "version 0")
        page.shows("versions", "oldest retained version")
        page.lacks("main", "Edit", "Roll back")
        page.check_layout()

        page.click("znode", "Delete")
        page.click("dialog", "Delete")
        page.shows("versions", "deleted")
        client.create("/config/flag", b"permanent")
        page.shows("znode", "permanent", "Edit")
        page.lacks("znode", "TTL")


def the_editor_preserves_bytes_and_json():
    with console() as (_, client, page):
        for i, value in enumerate((b"\x08\x0d\x12" + EVIL.encode(), b"a\r\nb\n", b"a\r\r\n", b"\xff")):
            page.open(client.create(f"/altered{i}", value))
            page.click("znode", "Edit")
            page.shows("editor", "would alter this value")
            assert not page.driver.find_elements(By.ID, "draft"), f"{value} has a text editor"
            page.click("editor", "Cancel")
        for i, value in enumerate((b"a\r\nb\r\n", b"\xef\xbb\xbf\n\x00a")):
            path = client.create(f"/exact{i}", value)
            page.open(path)
            page.click("znode", "Edit")
            page.field("draft").send_keys(Keys.CONTROL, Keys.END, Keys.NULL, "!")
            page.click("editor", "Review")
            page.click("dialog", "Save")
            page.shows("said", "Saved " + path)
            assert client.get(path)[0] == value + b"!", client.get(path)

        string = json.dumps(EVIL + " {a,  b}:\\")
        stored = '{"2":9223372036854775807,"1":[1.0e2,{ },[]],"1":' + string + "}"
        formatted = '{\n  "2": 9223372036854775807,\n  "1": [\n    1.0e2,\n    {},\n    []\n  ],\n  "1": ' + string + "\n}"
        page.open(client.create("/json", stored.encode()))
        page.shows("value", formatted)
        page.check_layout()
        page.click("formats", "Text")
        page.shows("value", stored)
        page.click("znode", "Edit")
        page.click("editor", "Format JSON")
        page.click("editor", "Review")
        page.shows("dialog", "Update /json")
        page.lacks("dialog", "invalid JSON")
        page.click("dialog", "Save")
        page.shows("said", "Saved /json")
        assert client.get("/json")[0].decode() == formatted, client.get("/json")

        page.click("znode", "Edit")
        page.write("draft", EVIL)
        page.click("editor", "Review")
        page.shows("dialog", "valid JSON with invalid JSON")
        page.check_layout()
        page.click("dialog", "Cancel")
        page.upload(b"\xff")
        page.click("dialog", "Replace")
        page.click("editor", "Review")
        page.shows("dialog", EVIL, "invalid JSON: it is not UTF-8")


def binary_values_have_a_hex_view():
    with console() as (_, client, page):
        page.open(client.create("/binary", b"\x08\x0d" + EVIL.encode()))
        page.shows("hex", "0000  08 0d 3c 69", "..<img src=x")
        page.click("znode", "Edit")
        page.upload(bytes(range(256)) * 8192)  # large enough to be stored in chunks
        page.click("editor", "Review")
        page.click("dialog", "Save")
        page.shows("znode", "0000  00 01 02", "01f0  f0 f1", "first 512 B of 2.0 MiB")
        page.check_layout()


def long_lists_are_complete_and_back_keeps_the_position():
    with console() as (_, client, page):
        client.create("/config/many", makepath=True)
        writes = [client.create_async(f"/config/many/n{i:03}{EVIL}") for i in range(450)]
        writes += [client.set_async("/config/many", b"%d" % i) for i in range(210)]
        for write in writes:
            write.get()
        page.open("/config/many")
        page.click("znode", "Show older versions (11 more)")
        page.click("versions", "version 0")
        page.shows("versions", "oldest retained version")

        page.click("pages", "Next")
        page.click("children", "n201")
        page.shows("tree", "no children")
        page.driver.back()
        page.shows("pages", "201–400 of 450")
        assert page.field("pages").location["y"] < page.field("children").location["y"], "the controls follow the list"
        page.check_layout()

        page.write("search", "n44")
        page.click("found", "n449")
        page.shows("tree", "no children")
        page.driver.back()
        page.shows("found", "n440", EVIL)
        page.write("search", Keys.BACKSPACE)
        page.shows("pages", "201–400 of 450")
        page.click("pages-bottom", "First")
        page.shows("pages", "1–200 of 450")


def changes_warn_about_a_rollout():
    with console() as (member, client, page):
        path = client.create("/config/shop/" + EVIL, b"old", makepath=True)
        release = Path(scratch("release"), "sale.json")
        release.write_text(json.dumps({"name": "sale", "values": {path: "new"}}))
        harness.Process([harness.binary(), "config", "release", "apply", str(release), "--stage", "50%", "--members", member.bind])
        page.open(path)
        page.shows("znode", "part of the rollout sale")
        page.check_layout()

        page.open("/config/shop")
        page.click("znode", "Delete")
        page.shows("dialog", "rolls back the rollout sale")
        page.click("dialog", "Cancel")

        page.open(path)
        page.click("znode", "Edit")
        page.write("draft", "urgent")
        page.click("editor", "Review")
        page.shows("dialog", "rolls back the rollout sale")
        page.click("dialog", "Save")
        page.shows("value", "urgent")
        until("the rollout is rolled back", lambda: "rollout" not in page.text("znode"))


def an_offline_agent_shows_values_read_only():
    with console() as (member, client, page):
        path = client.create("/config/app", b"limit: 1", makepath=True)
        agent = Agent([member], [users_flag(), "--mirror", "/config"]).start().ready()
        page.connect(agent, "change")
        page.open(path)
        page.shows("znode", "limit: 1", "version 0", "Edit")

        client.stop()
        member.process.kill()
        page.shows("znode", "limit: 1", "version unknown", "read-only")
        page.lacks("main", "Edit", "Delete", "Create child")
        page.check_layout()

        member.start().ready()
        page.shows("znode", "limit: 1", "version 0", "Edit")


def other_roles_see_the_required_role_and_no_protected_value():
    with console() as (_, client, page):
        client.create("/public", EVIL.encode())
        page.open(client.create("/protected", b"hunter2", acl=[make_digest_acl("ann", "secret", all=True)]))
        page.click("znode", "Edit")
        page.field("draft")

        page.switch_to("backup")
        page.shows("znode", "protected znode", "member's console")
        page.lacks("main", "hunter2", "Review", "Hex")
        page.open("/public")
        page.click("formats", "Hex")
        page.shows("znode", "3c 69 6d 67", "strong tier", '"change" role')
        page.lacks("main", "Edit", "Delete", "Create child")

        page.switch_to("read")
        page.shows("znode", "backup")
        page.lacks("main", EVIL)
        page.check_layout()


if __name__ == "__main__":
    sys.exit(harness.run([
        members_and_agents_show_tiers_and_refuse_impossible_changes,
        the_delete_dialog_promises_a_restore_only_for_leaves,
        a_ttl_znode_is_marked_and_can_only_be_deleted,
        the_editor_preserves_bytes_and_json,
        binary_values_have_a_hex_view,
        long_lists_are_complete_and_back_keeps_the_position,
        changes_warn_about_a_rollout,
        an_offline_agent_shows_values_read_only,
        other_roles_see_the_required_role_and_no_protected_value,
    ], sys.argv[1:]))
