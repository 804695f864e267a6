// The cluster at a glance, with what needs somebody.
import {ask} from "./ask.js";
import {isAgent, link, now, seldom} from "./page.js";
import {h, nothing, panel, soft, state} from "./parts.js";
import {bytes, count, few, number} from "./text.js";
import * as locks from "./locks.js";
import * as services from "./services.js";
import * as traffic from "./traffic.js";

export const title = "Overview";

let members = [];
let disk; // that of this member; undefined: it is not known

const others = seldom(5000, async () => {
  // Who may not see one of them sees the rest.
  const all = [ask("/v1/disk"), services.load(), locks.load()];
  disk = (await Promise.allSettled(all))[0].value;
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
    ? state("bad", "does not answer")
    : m.behind > 1000
      ? state("warn", number(m.behind) + " entries behind")
      : soft("up to date");

const kinds = {alive: "good", suspect: "warn"};

const member = (m) =>
  h(
    "li",
    {key: m.name, class: "row"},
    h(
      "span",
      {class: "wide state " + (kinds[m.state] || "bad")},
      h("strong", {}, m.name),
      soft(` ${m.leader ? "leader" : m.role || "no vote yet"}, ${m.state || "not heard of"}`),
    ),
    lag(m),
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
  for (const f of s.files || []) if (f.problem) add("warn", `${f.file} may be old: ${f.problem}`);
  for (const m of members)
    if (m.state !== "alive") add("bad", `${m.name} is ${m.state || "not heard of"}`);
  for (const c of services.counts()) {
    if (c.instances && !c.ready)
      add("bad", `no instance of ${c.service} takes calls`, link("services", c.service));
    else if (c.rule && c.rule !== "live") {
      add(
        "warn",
        `${c.service}: ${services.ruleTexts[c.rule]?.short}`,
        link("services", c.service),
      );
    }
  }
  for (const l of locks.waits()) {
    add("warn", `${count(l.waiting_count, "waits", "wait")} for the lock ${l.path}`, link("locks"));
  }
  return [...all, ...traffic.advice()];
}

const column = (...inside) => h("div", {class: "column"}, inside);

const tile = (id, name, text, note) =>
  h(
    "section",
    {id, class: "panel figure"},
    h("h2", {}, name),
    h("strong", {}, text),
    h("p", {class: "soft"}, note),
  );

export function view() {
  const s = now.status,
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
        "Clients here",
        number(s.connections),
        `${count(s.sessions, "session")}, ${count(s.watches, "watch", "watches")}`,
      ),
      !isAgent() &&
        tile(
          "data",
          "Znodes",
          number(s.znodes + s.eventual_znodes),
          bytes(s.data_bytes + s.eventual_data_bytes) + " of data",
        ),
      disk?.free_bytes > 0 &&
        tile(
          "disk",
          "Free on disk",
          bytes(disk.free_bytes),
          `a write takes ${few(disk.fsync_mean_ms)} ms, the slowest ${few(disk.fsync_max_ms)} ms`,
        ),
    ),
    panel(
      "needs",
      "What needs attention",
      found.length ? h("ul", {class: "advice"}, found) : nothing("Nothing: all is well."),
    ),
    h(
      "div",
      {class: "grid"},
      column(
        panel(
          "members",
          "Members",
          isAgent()
            ? nothing(`This is an agent. The page of its member, ${s.member}, shows them.`)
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
            : nothing("No service is registered."),
          services.unasked(),
          list.length > 8 && h("p", {}, h("a", {href: link("services")}, "All services")),
        ),
        traffic.known() && traffic.table("clients", 6),
      ),
    ),
  ];
}
