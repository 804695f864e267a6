// The cluster at a glance, with what needs somebody.
import {ask} from "./ask.js";
import {isAgent, link, now, seldom} from "./page.js";
import {h, nothing, panel, soft, state} from "./parts.js";
import {age, bytes, count, few, number, span} from "./text.js";
import * as locks from "./locks.js";
import * as services from "./services.js";
import * as traffic from "./traffic.js";

export const title = "Overview";

let members = [];

// Gossip reports a clean shutdown as "left", although the member still belongs to the cluster.
const stateText = (m) => (m.state === "left" ? "stopped" : m.state || "not seen by gossip");

const others = seldom(5000, async () => {
  // Who may not see one of them sees the rest.
  await Promise.allSettled([services.load(), locks.load()]);
});

export async function load(place) {
  await Promise.all([
    isAgent() ||
      ask("/v1/members").then((list) => {
        members = list;
      }),
    traffic.load(place),
    others(),
  ]);
}

const lag = (m) =>
  m.behind === null
    ? state("bad", "not responding")
    : m.behind > 1000
      ? state("warn", number(m.behind) + " log entries behind")
      : soft("up to date");

const kinds = {alive: "good", suspect: "warn"};

// unavailable returns the reason why a member is out of service, if any.
const unavailable = (m) =>
  now.status.quorum?.unavailable?.find((v) => v.name === m.name)?.problem ||
  (m.quarantined && "quarantined") ||
  (m.name === now.status.member && now.status.lagging && "lagging");

const member = (m) =>
  h(
    "li",
    {key: m.name, class: "row"},
    h(
      "span",
      {class: "wide state " + ((!unavailable(m) && kinds[m.state]) || "bad")},
      h("strong", {}, m.name),
      soft(` ${m.leader ? "leader" : m.role || "joining"}, ${stateText(m)}`),
    ),
    unavailable(m) ? state("bad", unavailable(m)) : lag(m),
    soft(m.address),
  );

// needs are what somebody should look at, the worst first.
function needs() {
  const s = now.status,
    all = [];
  const add = (kind, text, href) =>
    all.push(
      h("li", {key: text}, h("span", {class: "state " + kind}, href ? h("a", {href}, text) : text)),
    );
  for (const text of [s.disk, ...(s.hangs || []), ...(s.notices || [])]) if (text) add("bad", text);
  for (const text of s.warnings || []) add("bad", text);
  for (const f of s.files || []) if (f.problem) add("warn", `${f.file} may be stale: ${f.problem}`);
  for (const m of members)
    if (m.state !== "alive" && !unavailable(m))
      add("bad", `${m.name} is ${stateText(m)}`);
  for (const c of services.counts()) {
    if (c.instances && !c.ready)
      add("bad", `service ${c.service} has no ready instances`, link("services", c.service));
    else if (c.rule && c.rule !== "live") {
      add(
        "warn",
        `${c.service}: ${services.ruleTexts[c.rule]?.short}`,
        link("services", c.service),
      );
    }
  }
  for (const l of locks.waits()) {
    add("warn", `lock ${l.path} has ${count(l.waiting_count, "waiter")}`, link("locks"));
  }
  return [...all, ...traffic.advice()];
}

const column = (...inside) => h("div", {class: "column"}, inside);

const lines = (first, second) => [first, h("br", {}), second];

const tile = (id, name, text, note) =>
  h(
    "section",
    {id, class: "panel figure"},
    h("h2", {}, name),
    h("strong", {}, text),
    h("p", {class: "soft"}, note),
  );

// A quarantined voter still votes, but does not add to the failure tolerance.
function tolerance(q) {
  const quarantined = q.unavailable?.filter((v) => v.problem === "quarantined").length || 0,
    voting = q.available + (now.status.leader ? quarantined : 0);
  return tile(
    "tolerance",
    "Failure tolerance",
    2 * voting > q.voters ? count(q.failure_tolerance, "voter") : "no quorum",
    `${q.available} of ${count(q.voters, "voter")} available` +
      (quarantined ? `, ${quarantined} quarantined` : ""),
  );
}

// expiry shows the certificate that expires first.
function expiry(certificates) {
  const first = certificates.reduce((a, b) => (new Date(b.expires) < new Date(a.expires) ? b : a)),
    left = -age(first.expires);
  return tile(
    "expiry",
    "Certificate expiry",
    left > 0 ? span(left) : "expired",
    `${first.use.replace("_ca", " CA")}, ${new Date(first.expires).toLocaleDateString()}`,
  );
}

export function view() {
  const s = now.status,
    disk = s.storage,
    found = needs(),
    list = services.counts();
  return [
    h(
      "div",
      {class: "figures-row"},
      traffic.rate(),
      traffic.delay(),
      tile(
        "clients",
        "Client connections",
        number(s.connections),
        lines(count(s.sessions, "session"), count(s.watches, "watch", "watches")),
      ),
      !isAgent() &&
        tile(
          "data",
          "Znodes",
          number(s.znodes + s.eventual_znodes),
          bytes(s.data_bytes + s.eventual_data_bytes) + " of data",
        ),
      s.quorum && tolerance(s.quorum),
      disk?.reserve_bytes > 0 &&
        tile(
          "disk",
          "Free disk space",
          bytes(disk.free_bytes),
          lines(`fsync ${few(disk.fsync_recent_ms)} ms`, `max ${few(disk.fsync_max_ms)} ms`),
        ),
      s.certificates && expiry(s.certificates),
    ),
    panel(
      "needs",
      "Warnings",
      found.length ? h("ul", {class: "advice"}, found) : nothing("No problems detected."),
    ),
    h(
      "div",
      {class: "grid"},
      column(
        panel(
          "members",
          "Members",
          isAgent()
            ? nothing(`Agents do not list members. Open the console of member ${s.member}.`)
            : h("ul", {class: "rows"}, members.map(member)),
        ),
        traffic.known() && traffic.table("paths", 6),
      ),
      column(
        panel(
          "services",
          "Services",
          list.length
            ? h("ul", {class: "rows"}, list.slice(0, 8).map(services.row))
            : nothing("No services are registered."),
          services.unasked(),
          list.length > 8 && h("p", {}, h("a", {href: link("services")}, "All services")),
        ),
        traffic.known() && traffic.table("clients", 6),
      ),
    ),
  ];
}
