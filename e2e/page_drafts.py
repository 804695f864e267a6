#!/usr/bin/env python3
"""The console loses neither a user's edit nor another client's write, in a real browser."""
import signal
import sys
import threading

import harness
from harness import Agent, until
from page_proxy import proxy_to
from page_values import Console, console, users_flag


def edit(page: Console, path: str, text: str) -> None:
    page.open(path)
    page.shows("znode-title", path)
    page.click("znode", "Edit")
    page.write("draft", text)


def save(page: Console) -> None:
    page.click("editor", "Review")
    page.click("dialog", "Save")


def expect_draft(page: Console, text: str) -> None:
    script = "return document.getElementById('draft')?.value"
    until(f"the editor has {text!r}", lambda: page.driver.execute_script(script) == text)


def reload_asks_first(page: Console) -> bool:
    """Reloads the page, and reports whether the browser asked for a confirmation, which the driver gives."""
    page.driver.get_log("performance")
    page.driver.refresh()
    page.field("tabs")
    return any('"beforeunload"' in event["message"] for event in page.driver.get_log("performance"))


def a_recreated_znode_is_a_conflict() -> None:
    with console() as (_, client, page):
        # Only the first route has a history. A binary value is replaced by a file.
        for path, old in ("/config/y", b"old"), ("/app/y", b"old"), ("/app/binary", b"\xff"):
            page.open(client.create(path, old, makepath=True))
            page.shows("znode-title", path)
            page.click("znode", "Edit")
            if old == b"old":
                page.write("draft", "mine")
            else:
                page.upload(b"mine")
            client.delete(path)
            client.create(path, b"theirs")

            save(page)
            page.shows("dialog", "since it was read", "Copy your changes")
            assert client.get(path)[0] == b"theirs", f"{path} = {client.get(path)[0]!r}, want the recreated value"
            page.click("dialog", "Cancel")
            page.click("editor", "Cancel")
            page.click("dialog", "Discard")


def drafts_end_only_with_a_question() -> None:
    with console() as (_, client, page):
        for path in "/first", "/second":
            client.create(path, b"old")
        edit(page, "/first", "first draft")
        page.lacks("tree", "Create child")
        edit(page, "/second", "second draft")
        page.shows("drafts", "/first")
        save(page)
        page.shows("value", "second draft")
        page.click("tree", "Create child")
        page.write("draft-path", "/second/child")

        page.click("drafts", "/first")
        expect_draft(page, "first draft")
        page.click("who", "Sign out")
        page.shows("dialog", "discard", "/first", "/second/child")
        page.click("dialog", "Cancel")
        expect_draft(page, "first draft")

        assert reload_asks_first(page), "a reload discarded the drafts without a question"
        page.click("znode", "Edit")
        expect_draft(page, "old")
        assert not reload_asks_first(page), "a reload asked about an editor without changes"


def cancel_and_upload_ask_before_they_drop_text() -> None:
    with console() as (_, client, page):
        edit(page, client.create("/app", b"old"), "typed")
        page.click("editor", "Cancel")
        page.shows("dialog", "Discard your edit of /app?")
        page.click("dialog", "Cancel")
        expect_draft(page, "typed")

        page.upload(b"declined")
        page.shows("dialog", "Replace the text")
        page.click("dialog", "Cancel")
        expect_draft(page, "typed")
        assert not page.field("draft-file").get_attribute("value"), "the input shows the declined file"

        page.upload(b"uploaded")
        page.click("dialog", "Replace")
        page.shows("editor", "The new value is the file")
        assert page.field("draft-file").get_attribute("value"), "the input does not show the accepted file"
        save(page)
        page.shows("value", "uploaded")

        page.click("znode", "Edit")
        page.click("editor", "Cancel")  # there is no input to lose
        page.shows("value", "uploaded")
        edit(page, "/app", "discarded")
        page.click("editor", "Cancel")
        page.click("dialog", "Discard")
        page.shows("value", "uploaded")


def the_dialog_and_the_editor_agree_about_a_failed_save() -> None:
    with console() as (member, client, page):
        page.connect(Agent([member], [users_flag()]).start().ready(), "change")
        edit(page, client.create("/app", b"old"), "new")
        page.click("editor", "Review")
        page.shows("dialog", "+new")
        member.process.p.send_signal(signal.SIGSTOP)
        try:
            page.click("dialog", "Save")
            page.shows("dialog", "The change may or may not have been applied")
            page.click("dialog", "Cancel")
            page.shows("editor", "may have been applied")
            page.shows("facts", "agent without a member")
        finally:
            member.process.p.send_signal(signal.SIGCONT)


def a_lost_response_may_have_saved() -> None:
    with console() as (member, client, page), proxy_to(member.admin) as proxy:
        page.connect(proxy, "change")
        edit(page, client.create("/app", b"old"), "new")
        proxy.deliver = lambda method, _: method == "GET" or method == "POST"
        save(page)
        page.shows("dialog", "may or may not have been applied")
        assert client.get("/app")[0] == b"new", client.get("/app")
        page.click("dialog", "Cancel")
        page.shows("editor", "may have been applied")
        expect_draft(page, "new")

        proxy.deliver = lambda *_: True
        save(page)
        page.shows("said", "/app already has this value")
        assert client.get("/app")[1].version == 1, client.get("/app")

        # Every other change reports a lost response in the same way.
        client.create("/services/api/a", b'{"addr": "127.0.0.1:9"}', makepath=True)
        page.click("tabs", "Services")
        page.click("services", "api")
        page.click("instances", "Drain")
        proxy.deliver = lambda method, _: method == "GET"
        page.click("dialog", "Drain")
        page.shows("dialog", "may or may not have been applied")


def a_slow_save_accepts_no_input_that_it_would_drop() -> None:
    with console() as (member, client, page), proxy_to(member.admin) as proxy:
        page.connect(proxy, "change")
        edit(page, client.create("/app", b"old"), "new")
        released = threading.Event()
        proxy.deliver = lambda method, _: method != "PUT" or released.wait(60)
        save(page)
        page.click("dialog", "Close")
        page.field("draft").send_keys(" and more")
        expect_draft(page, "new")
        released.set()
        page.shows("value", "new")


if __name__ == "__main__":
    sys.exit(harness.run([
        a_recreated_znode_is_a_conflict,
        drafts_end_only_with_a_question,
        cancel_and_upload_ask_before_they_drop_text,
        the_dialog_and_the_editor_agree_about_a_failed_save,
        a_lost_response_may_have_saved,
        a_slow_save_accepts_no_input_that_it_would_drop,
    ], sys.argv[1:]))
