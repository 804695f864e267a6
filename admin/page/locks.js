// Who holds which lock, and who waits since when.
import {ask, query} from "./ask.js";
import {link, page, seldom, typing} from "./page.js";
import {finder, h, hidden, more, nothing, panel, soft, when} from "./parts.js";
import {count, span, age} from "./text.js";

export const title = "Locks";

let wanted = "";
let answer; // that of /v1/locks
const open = new Set(); // locks of which all who wait are shown

const read = seldom(1500, async (like) => {
  answer = await ask(query("/v1/locks", {like}));
});

export async function load() {
  await read(wanted);
}

const search = typing(() => page.look());

// name says who somebody is, as well as is known.
const name = (c) => c.name || c.tag || c.identity || c.client || "session " + c.session;

export function claimant(c, does) {
  const known = [c.identity, c.client, c.member && "via member " + c.member].filter(
    (x) => x && x !== name(c),
  );
  return h(
    "li",
    {key: c.znode, class: "row"},
    h("a", {class: "wide", href: link("znodes", c.znode), title: "session " + c.session}, name(c)),
    soft([...known, does].join(" · "), " ", when(c.since, does === "waiting for" ? "" : " ago")),
  );
}

function lock(l) {
  const few = open.has(l.path) ? l.waiting.length : 3;
  return h(
    "li",
    {key: l.path, class: "lock"},
    h(
      "h3",
      {},
      h("a", {href: link("znodes", l.path)}, l.path),
      l.waiting_count > 0 &&
        h(
          "span",
          {class: age(l.waiting[0].since) > 60 ? "state warn" : "soft"},
          `${count(l.waiting_count, "waiter")}, longest wait ${span(age(l.waiting[0].since))}`,
        ),
    ),
    h(
      "ul",
      {class: "rows"},
      l.holders.slice(0, few).map((c) => claimant(c, (c.reads ? "reader" : "holder") + ", requested")),
      l.waiting.slice(0, few).map((c) => claimant(c, "waiting for")),
    ),
    l.waiting_count > few &&
      h(
        "button",
        {
          type: "button",
          class: "quiet",
          onClick: () => {
            open.add(l.path);
            page.draw();
          },
        },
        `Show ${count(l.waiting_count - few, "more waiter")}`,
      ),
  );
}

export function view() {
  return panel(
    "locks",
    "Locks",
    finder("lock-search", "Search locks", wanted, (text) => {
      wanted = text;
      search();
    }),
    answer && h("ul", {class: "locks"}, answer.locks.map(lock)),
    answer && more(answer.count - answer.locks.length, "use the search box to find them"),
    answer &&
      !answer.count &&
      !answer.hidden &&
      nothing(wanted ? "No locks match the search." : "No locks are held or requested."),
    hidden(answer?.hidden, "znode"),
    answer?.note && nothing(answer.note),
  );
}

// waits are the locks for which somebody has waited longer than a minute.
export const waits = () =>
  (answer?.locks || []).filter((l) => l.waiting_count && age(l.waiting[0].since) > 60);
