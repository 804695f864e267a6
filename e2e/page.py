#!/usr/bin/env python3
"""The page of the admin listener in a real browser, by clicks."""
import contextlib
import os
import re
import shutil
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionClosedError
from selenium import webdriver
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

import harness
from harness import Agent, Process, binary, scratch, single, three, until

EVIL = "<img src=x onerror=\"document.title='broken'\">"
TELEPHONE = {"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": True}


class Browser:
    def __init__(self, width, height):
        options = webdriver.ChromeOptions()
        for flag in ("--headless=new", "--no-sandbox", "--disable-gpu", "--window-size=%d,%d" % (width, height),
                     "--user-data-dir=" + scratch("chromium")):
            options.add_argument(flag)
        options.binary_location = "/usr/bin/chromium"
        options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        options.add_experimental_option("perfLoggingPrefs", {"enableNetwork": False, "enablePage": True})
        # Without a path, Selenium would try to download a driver.
        self.driver = webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver")))
        self.messages = []
        self.expected_400s = []  # regular expressions for URLs

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        try:
            if not error:
                refused = [x["message"] for x in self.log() if "status of 400" in x["message"]
                           and not any(re.search(url, x["message"]) for url in self.expected_400s)]
                assert not refused, "the console sent invalid requests: %s" % refused
        finally:
            self.driver.quit()

    def log(self):
        """All messages of the browser so far."""
        self.messages += self.driver.get_log("browser")
        return self.messages

    def text(self, name):
        found = self.driver.find_elements(By.ID, name)
        assert found, "there is no %s" % name
        try:
            return found[0].text
        except WebDriverException as e:
            raise AssertionError("it is being drawn again") from e

    def shows(self, name, *texts):
        """Waits until a part of the page has all the texts."""

        def look():
            text = self.text(name)
            missing = [t for t in texts if t not in text]
            assert not missing, "%r lacks %r" % (text, missing)
            return True

        until("%s is shown" % name, look)

    def click(self, name, text, row=""):
        """Clicks what has this text in a part of the page, or in a row of it. That may have been drawn again meanwhile."""
        if row:
            row = "//li[contains(., '%s')]" % row

        def try_it():
            found = self.driver.find_elements(By.XPATH, "//*[@id='%s']%s//*[self::a or self::button][contains(., '%s')]" %
                                              (name, row, text))
            assert found, "no %r in %s" % (text, name)
            try:
                found[0].click()
            except WebDriverException as e:  # it is gone, or something is in front of it
                raise AssertionError(str(e)) from e
            return True

        until("a click on %s" % text, try_it)

    def write(self, name, text):
        """Replaces the text of a field."""
        until("a field %s" % name, lambda: self.driver.find_elements(By.ID, name))
        field = self.driver.find_element(By.ID, name)
        field.send_keys(Keys.CONTROL, "a")
        field.send_keys(text)

    def sign_in(self, name):
        self.write("token", tokens[name] + Keys.ENTER)
        self.shows("who", name)

    def open_as_admin(self, server, place=""):
        """Opens the console of a server without users, and signs in with its local token."""
        self.driver.get("http://%s/#/%s" % (server.admin, place))
        self.click("who", "Sign in")
        self.write("local-token", local_token(server) + Keys.ENTER)
        self.shows("who", "local-admin")

    def errors(self):
        """What the browser complains about, but for answers of the member."""
        return [x for x in self.log() if x["level"] == "SEVERE" and x["source"] != "network"]


def local_token(server):
    """The token in the file that the server names to a caller without one."""
    try:
        urllib.request.urlopen("http://%s/v1/access" % server.admin, timeout=30).close()
    except urllib.error.HTTPError as e:
        return Path(e.headers["Strata-Token-File"]).read_text().strip()
    raise AssertionError("%s requires no token" % server.name)


def run(*args):
    subprocess.run([binary(), *args], check=True, stdout=subprocess.DEVNULL)


def the_cluster_at_a_glance():
    cluster = three()
    members = ",".join(m.bind for m in cluster)
    release = os.path.join(scratch("release"), "sale.yaml")
    with open(release, "w") as f:
        f.write("name: sale\nvalues: {/config/app: 'limit: 30'}\n")
    for args in (("config", "set", "/config/app", "limit: 10", "-m", "the first"),
                 ("config", "set", "/config/app", "limit: 20", "-m", EVIL),
                 ("config", "release", "apply", release)):
        run(*args, "--members", members)
    Process([binary(), "services", "register", "api", "127.0.0.1:9090", "--members", members]).said("registered")
    client, other = KazooClient(cluster[0].zk), KazooClient(cluster[1].zk)
    client.start()
    other.start()
    client.create("/config/" + EVIL.replace("/", ""), EVIL.encode())
    client.Lock("/locks/orders", "nightly").acquire()

    def wait():
        with contextlib.suppress(ConnectionClosedError):
            other.Lock("/locks/orders", "import").acquire()

    threading.Thread(target=wait, daemon=True).start()
    for _ in range(20):
        client.get("/config/app")
    with Browser(1280, 1000) as page:
        page.open_as_admin(cluster[0])
        page.shows("health", "healthy")
        page.shows("members", "one", "two", "three", "leader", "up to date")
        page.shows("by-paths", "/config/app", "Requests/s", "p99 latency")
        page.click("tabs", "Traffic")
        page.shows("by-clients", "127.0.0.1")
        page.click("tabs", "Services")
        page.click("services", "api")
        page.shows("instances", "127.0.0.1:9090", "passing")
        page.click("tabs", "Locks")
        page.shows("locks", "/locks/orders", "nightly", "via member one · holder", "import",
                   "via member two · waiting for")
        page.click("tabs", "Config")
        page.click("releases", "sale")
        page.shows("release", "-limit: 20", "+limit: 30")
        page.click("config", "/config/app")
        page.shows("znode", "limit: 30", "the first", EVIL)
        page.shows("acl", "world:anyone", "create, delete, read, write, admin")
        page.click("versions", "version 1")
        page.shows("versions", "-limit: 10", "+limit: 20")
        page.click("tabs", "Znodes")
        page.write("search", "onerror")
        page.click("found", "<img")
        page.shows("znode", EVIL)
        assert page.driver.title == "Strata", page.driver.title
        page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
        for tab in "Znodes", "Locks", "Config", "Services", "Traffic", "Overview":
            page.click("tabs", tab)
            assert page.driver.execute_script("return document.documentElement.scrollWidth <= innerWidth"), tab
        assert not page.errors(), page.errors()
        page.driver.get("http://%s/#/locks" % Agent(cluster).start().ready().admin)
        page.shows("locks", "/locks/orders", "nightly", "import", "Members list all locks")
        page.driver.get("http://%s/" % cluster[0].admin)
        page.shows("health", "healthy")
        for c in client, other:
            c.stop()
            c.close()
        page.shows("tolerance", "1 voter", "3 of 3 voters available")
        page.shows("disk", "fsync", "max")
        cluster[2].process.kill()
        page.shows("health", "voter three is unavailable")
        page.shows("tolerance", "0 voters", "2 of 3 voters available")
        cluster[1].process.kill()
        page.shows("health", "no quorum")


def status_warnings(member):
    """The warnings that "strata status" prints."""
    text = subprocess.run([binary(), "status", "--admin", member.admin], stdout=subprocess.PIPE, text=True, check=True).stdout
    return [line.split(None, 1)[1] for line in text.splitlines() if line.startswith("warning ")]


def the_overview_separates_the_cluster_from_the_process():
    cluster = three("--memory-limit", "512MiB")
    client = KazooClient(cluster[1].zk)
    client.start()
    agent = Agent(cluster, ["--admin-open-discovery", "register"]).start().ready()
    with Browser(1280, 1000) as page:
        for member, connections in (cluster[0], 0), (cluster[1], 1):
            page.open_as_admin(member)
            page.shows("cluster", "as seen by member " + member.name, "Failure tolerance", "Leader", "Znodes", "Members", "Services")
            page.shows("local", "This member: " + member.name, "Requests per second", "Client connections\n%d\n" % connections,
                       "Free disk space", "budget 192 MiB", "Traffic by path")
            assert "connections" not in page.text("cluster"), page.text("cluster")
            assert "Znodes" not in page.text("local"), page.text("local")
        page.open_as_admin(agent)
        page.shows("cluster", "as seen by this agent", "Agents do not list members")
        page.shows("local", "This agent", "Client connections")
        assert "sessions" not in page.text("clients"), "an agent does not count its sessions"
        for process in agent, cluster[0]:
            page.driver.get("http://%s/" % process.admin)
            # A slow disk causes a warning that changes, so only the security warnings are compared.
            warnings = [w for w in status_warnings(process) if w.startswith(("every ", "clients without "))]
            assert warnings, "the process has no security warning"
            page.shows("needs", *warnings)
            page.shows("health", "healthy")
        page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
        assert page.driver.execute_script("return document.documentElement.scrollWidth <= innerWidth")
        assert not page.errors(), page.errors()
    client.stop()
    client.close()


def an_expiring_client_certificate_is_shown_while_it_is_in_use():
    folder = harness.certificates()

    def file(name):
        return os.path.join(folder, name)

    def in_days(n):
        return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + n * 86400))

    # The certificate is valid for 100 days, of which one is left.
    Path(file("index")).touch()
    Path(file("ca.cnf")).write_text("[any]\ndatabase = index\nnew_certs_dir = .\nserial = ca.srl\npolicy = names\n"
                                    "[names]\ncommonName = supplied\n")
    subprocess.run(["openssl", "ca", "-batch", "-config", "ca.cnf", "-name", "any", "-md", "sha256", "-notext", "-cert", "ca.pem",
                    "-keyfile", "ca.key", "-startdate", in_days(-99), "-enddate", in_days(1), "-in", "joe.csr", "-out", "joe-old.pem"],
                   cwd=folder, check=True, capture_output=True)
    member = single("--zk-tls-listen", "127.0.0.1:0", "--tls-cert", file("server.pem"), "--tls-key", file("server.key"),
                    "--tls-ca", file("ca.pem"))[0]

    def connect(certificate):
        client = KazooClient(member.tls, use_ssl=True, ca=file("ca.pem"), certfile=file(certificate), keyfile=file("joe.key"))
        client.start()
        return client

    warning = 'the certificate of ZooKeeper client "CN=joe" (127.0.0.1:'
    with Browser(1280, 1000) as page:
        page.driver.get("http://%s/" % member.admin)
        client = connect("joe-old.pem")
        page.shows("needs", warning)
        assert any(w.startswith(warning) for w in status_warnings(member)), status_warnings(member)
        assert "CN=joe" in Path(member.log).read_text(), "the log does not name the client"
        client.stop()
        client.close()
        client = connect("joe.pem")
        until("the warning clears", lambda: warning not in page.text("needs"))
        client.stop()
        client.close()


def locks_name_the_clients_of_other_members_and_agents():
    cluster = three()
    agent = Agent(cluster[:2]).start().ready()
    holder, waiter = KazooClient(cluster[2].zk, timeout=40), KazooClient(agent.zk)
    for client, user in (holder, "ann"), (waiter, "bob"):
        client.start()
        client.add_auth("digest", user + ":secret")
    holder.add_auth("tag", EVIL)
    holder.Lock("/locks/orders", "nightly").acquire()
    waiter.create("/locks/orders/x__lock__", b"import", ephemeral=True, sequence=True)
    session = "session 0x%x" % holder.client_id[0]
    with Browser(1280, 1000) as page:
        page.driver.get("http://%s/#/locks" % cluster[0].admin)
        page.shows("locks", session, EVIL, "digest:ann · 127.0.0.1:", "via member three · holder",
                   "digest:bob · 127.0.0.1:", "via agent 127.0.0.1:", "strata sessions end")
        assert page.driver.title == "Strata", page.driver.title
        page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
        assert page.driver.execute_script("return document.documentElement.scrollWidth <= innerWidth")
        assert not page.errors(), page.errors()
        cluster[2].process.kill()
        page.shows("locks", "did not respond", session, "digest:ann · 127.0.0.1:")
    for client in holder, waiter:
        client.stop()
        client.close()


tokens = {name: name + "-secret-secret-secret" for name in ("alice", "bob")}


def traffic_covers_every_member():
    cluster = three()
    agent = Agent(cluster[1:2]).start().ready()
    direct, forwarded = KazooClient(cluster[2].zk), KazooClient(agent.zk)
    for client, tag in (direct, EVIL), (forwarded, "import"):
        client.start()
        client.add_auth("tag", tag)
    for _ in range(40):
        direct.exists("/jobs/direct")
        forwarded.exists("/jobs/forwarded")
    run("limit", "--path", "/slow", "--rate", "5", "--admin", cluster[0].admin)
    with Browser(1280, 1000) as page:
        page.open_as_admin(cluster[0], "traffic")
        page.click("period", "Last hour")
        page.shows("coverage", "Covers all 3 members: one, three, two.")
        page.shows("by-paths", "/jobs/direct", "at three", "/jobs/forwarded", "at two through agent at 127.0.0.1")
        page.shows("by-members", "one", "two", "three")
        page.shows("by-agents", "agent at 127.0.0.1")
        page.shows("advice", EVIL, "at member three")
        until("throttled requests", lambda: [direct.exists("/slow") for _ in range(10)] and "(three: " in page.text("limits"))
        page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", TELEPHONE)
        assert page.driver.execute_script("return document.documentElement.scrollWidth <= innerWidth")
        page.click("scope", "This member")
        page.shows("coverage", "Covers only member one.")
        page.shows("limits", "no requests throttled here")
        assert "/jobs/direct" not in page.text("by-paths")
        direct.stop()
        direct.close()
        cluster[2].process.kill()
        page.click("scope", "All members")
        page.shows("coverage", "Covers 2 of 3 members", "Member three did not respond (down)")
        page.shows("limits", "Member three did not respond")
        assert page.driver.execute_script("return document.documentElement.scrollWidth <= innerWidth")
        page.open_as_admin(agent, "traffic")
        page.shows("coverage", "Covers only the clients of this agent")
        assert page.driver.title == "Strata", page.driver.title
        assert not page.errors(), page.errors()
    forwarded.stop()
    forwarded.close()


def with_users():
    """A member that knows alice, who may change everything, and bob, who may look at it."""
    users = os.path.join(scratch("users"), "users.yaml")
    with open(users, "w") as f:
        f.write("alice: {role: change, token: %(alice)s}\nbob: {role: backup, token: %(bob)s}\n" % tokens)
    os.chmod(users, 0o600)
    return single("--admin-users", users)[0]


def audited(member, *changes):
    with open(member.log) as f:
        log = f.read()
    for what in changes:
        assert any("who=alice" in line and what in line for line in log.splitlines()), "the audit lacks %s" % what


def changes_are_asked_for_twice_and_audited():
    member = with_users()

    def strata(*args):
        run(*args, "--members", member.bind)

    strata("config", "set", "/config/app", "limit: 10")
    Process([binary(), "services", "register", "api", "127.0.0.1:9090", "--members", member.bind]).said("registered")
    with Browser(1280, 1000) as page:

        page.driver.get("http://%s/#/config/config/app" % member.admin)
        page.sign_in("bob")
        page.shows("value", "limit: 10")
        assert "Edit" not in page.text("znode"), "who only looks is offered changes"
        page.click("who", "Sign out")
        page.sign_in("alice")

        page.click("znode", "Edit")
        page.write("draft", "limit: 11")
        strata("config", "set", "/config/app", "limit: 99")
        page.click("editor", "Review")
        page.shows("dialog", "-limit: 10", "+limit: 11")
        page.click("dialog", "Save")
        page.shows("dialog", "has changed, or was deleted and recreated, since it was read")
        page.driver.switch_to.active_element.send_keys(Keys.ESCAPE)
        page.click("editor", "Cancel")
        page.click("dialog", "Discard")
        page.shows("value", "limit: 99")

        page.click("znode", "Edit")
        page.write("draft", "limit: 12")
        page.write("draft-message", "for the sale")
        page.click("editor", "Review")
        page.shows("dialog", "-limit: 99", "+limit: 12")
        page.click("dialog", "Save")
        page.shows("value", "limit: 12")
        page.shows("versions", "for the sale", "alice@127.0.0.1")

        page.click("versions", "version 0")
        page.click("versions", "Roll back")
        page.click("dialog", "Roll back")
        page.shows("value", "limit: 10")

        page.click("tabs", "Services")
        page.click("services", "api")
        page.click("instances", "Drain")
        page.write("why", "a new disk")
        page.click("dialog", "Drain")
        page.shows("instances", "draining", "a new disk (alice@127.0.0.1)")
        page.click("instances", "Undrain")
        page.click("dialog", "Undrain")
        page.shows("instances", "passing")

        page.driver.get("http://%s/#/znodes/config/app" % member.admin)
        page.click("znode", "Delete")
        page.click("dialog", "Cancel")
        page.shows("value", "limit: 10")
        page.click("znode", "Delete")
        page.click("dialog", "Delete")
        page.shows("znode", "does not exist")
        page.shows("versions", "deleted")
    audited(member, "PUT /v1/config/value?path=%2Fconfig%2Fapp&message=for+the+sale&changed_zxid=0x", "PUT /v1/config/rollback",
            "PUT /v1/services/api/127.0.0.1%3A9090/drain?why=a+new+disk", "DELETE /v1/tree?path=%2Fconfig%2Fapp")


def large_directories_are_paged() -> None:
    member = three()[0]
    client = KazooClient(member.zk)
    client.start()
    client.create("/many")
    for result in [client.create_async("/many/n%03d" % i) for i in range(450)]:
        result.get()
    client.stop()
    client.close()
    with Browser(1280, 1000) as page:
        page.driver.get("http://%s/#/znodes/many" % member.admin)
        for button, shown, name in (("Next", "201–400", "n200"), ("Next", "401–450", "n449"),
                                    ("Previous", "201–400", "n399"), ("Previous", "1–200", "n000")):
            page.click("pages", button)
            page.shows("pages", shown + " of 450")
            page.shows("children", name)
        assert not page.errors(), page.errors()


def long_values_go_by_file():
    member = with_users()
    files = scratch("files")
    prices = ["%d: %d" % (i, i % 97) for i in range(9000)]

    def change(line, price):
        prices[line] = "%d: %s" % (line, price)
        return "\n".join(prices)

    run("set", "/config/prices", change(0, "free"), "--members", member.bind)
    with Browser(1280, 1000) as page:
        page.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": files})

        def downloaded():
            """Downloads the value, and waits until the file has it."""
            page.click("znode", "Download")
            path = os.path.join(files, "prices")

            def look():
                with open(path) as f:
                    return f.read() == "\n".join(prices)

            until("the file has the value", look)
            os.remove(path)

        def upload(text):
            path = os.path.join(files, "new.yaml")
            with open(path, "w") as f:
                f.write(text)
            page.click("znode", "Edit")
            until("a file chooser", lambda: page.driver.find_elements(By.ID, "draft-file"))
            page.driver.find_element(By.ID, "draft-file").send_keys(path)
            page.click("editor", "Review")

        page.driver.get("http://%s/#/config/config/prices" % member.admin)
        page.sign_in("alice")
        page.shows("znode", "0: free", "Showing the first 64 KiB of")
        downloaded()
        run("set", "/config/prices", change(4000, EVIL), "--members", member.bind)
        page.shows("znode", "version 1")
        upload("\n".join(prices[1:]))
        page.shows("dialog", "-0: free", "new.yaml")
        page.click("dialog", "Save")
        page.shows("dialog", "has changed, or was deleted and recreated, since it was read")
        page.driver.switch_to.active_element.send_keys(Keys.ESCAPE)
        page.click("editor", "Cancel")
        page.click("dialog", "Discard")
        downloaded()
        upload(change(8999, "dear"))
        page.shows("dialog", "-8999: 75", "+8999: dear")
        page.click("dialog", "Save")
        page.shows("znode", "version 2")
        downloaded()
        assert not page.errors(), page.errors()


def who_asks_too_much_is_held_back():
    member = with_users()
    client = KazooClient(member.zk)
    client.start()
    client.add_auth("tag", "price-list")

    def ask():
        return [client.exists("/config") for _ in range(60)]

    with Browser(1280, 1000) as page:
        ask()
        page.driver.get("http://%s/" % member.admin)
        page.sign_in("alice")
        page.shows("needs", "last seen")
        page.click("needs", "Limit", row="price-list")
        page.shows("dialog", "Set a rate limit for client 127.0.0.1, tag price-list?")
        page.click("dialog", "Cancel")
        ask()
        page.click("tabs", "Traffic")
        page.shows("by-sessions", "price-list")
        page.click("by-tags", "Limit", row="price-list")
        page.write("limit-rate", "50")
        page.click("dialog", "Set limit")
        page.shows("limits", "tag price-list", "50 requests/s, expires in", "no requests throttled")
        page.shows("by-tags", "rate-limited")
        until("requests wait", lambda: ask() and "no requests throttled" not in page.text("limits"))
        page.click("limits", "Remove")
        page.click("dialog", "Remove limit")
        page.shows("limits", "No rate limits are set")
    client.stop()
    client.close()
    audited(member, "PUT /v1/limits?tag=price-list&rate=50&for=1h", "DELETE /v1/limits?tag=price-list")


if __name__ == "__main__":
    sys.exit(harness.run([the_cluster_at_a_glance, traffic_covers_every_member,
                          changes_are_asked_for_twice_and_audited, long_values_go_by_file,
                          who_asks_too_much_is_held_back, large_directories_are_paged,
                          the_overview_separates_the_cluster_from_the_process,
                          an_expiring_client_certificate_is_shown_while_it_is_in_use,
                          locks_name_the_clients_of_other_members_and_agents], sys.argv[1:]))
