// Who asks what of this member.
import {ask, query} from "./ask.js";
import {link, now, page} from "./page.js";
import * as limits from "./limits.js";
import {bars, chart, h, more, nothing, panel, when} from "./parts.js";
import {bytes, count, few, number} from "./text.js";

export const title = "Traffic";

const lasts = {"1m": "Last minute", "10m": "Last 10 minutes", "1h": "Last hour"};
let last = "1m";
let report; // the answer of /v1/traffic

export async function load(place, rows = 10) {
  [report] = await Promise.all([ask(query("/v1/traffic", {last, rows})), limits.load()]);
}

const seconds = (r) => Math.max(1, (new Date(r.to) - new Date(r.from)) / 1000);

// watch notes the present rate. It is called all the time, so that the chart has no gaps.
export async function watch() {
  const r = await ask("/v1/traffic?last=10s&rows=1"),
    at = Date.now();
  const fresh = at - new Date(r.to) < 15000;
  now.rates.push([at, fresh ? r.total.requests / seconds(r) : 0, fresh ? r.total.p99_ms : 0]);
  if (now.rates.length > 300) now.rates.shift();
}

// Each way to add the requests up, with the addresses of what it names, and what a limit calls it.
const ways = {
  paths: {title: "Traffic by path", href: (name) => link("znodes", name)},
  clients: {title: "Traffic by client", whom: "client"},
  operations: {title: "Traffic by operation"},
  sessions: {title: "Traffic by session", whom: "session"},
  identities: {title: "Traffic by identity", whom: "identity"},
  tags: {title: "Traffic by tag", whom: "tag"},
};

// asks is how many requests a second come from a client; undefined: it is not known.
function asks(who) {
  const r = who.tag
    ? report.tags.find((r) => r.name === who.tag)
    : report.clients.find((r) => r.name === who.client);
  return r && r.requests / seconds(report);
}

const cell = (text) => h("span", {class: "cell"}, text);

export function table(of, rows) {
  const {title, href, whom} = ways[of],
    s = seconds(report),
    list = (report[of] || []).slice(0, rows);
  return panel(
    "by-" + of,
    title,
    list.length
      ? bars(
          [cell("Requests/s"), cell("p99 latency")],
          list.map((r) => ({
            name: [r.name, r.tag || r.client].filter(Boolean).join(" "), // whose session it is
            part: r.requests,
            href: href?.(r.name),
            figures: [
              r.errors > 0 && h("span", {class: "state bad"}, count(r.errors, "error")),
              whom && limits.way({[whom]: r.name}, r.requests / s),
              cell(few(r.requests / s)),
              cell(few(r.p99_ms) + " ms"),
            ],
          })),
        )
      : nothing("No requests in this period."),
  );
}

// Each way to see how it goes: a number, and a picture of the last minutes.
export const rate = () => figure("rate", "Requests per second", few(now.rates.at(-1)?.[1] || 0), 1);
export const delay = () =>
  figure("delay", "p99 latency", few(now.rates.at(-1)?.[2] || 0) + " ms", 2);

const figure = (id, name, text, column) =>
  h(
    "section",
    {id, class: "panel figure"},
    h("h2", {}, name),
    h("strong", {}, text),
    chart(
      now.rates.map((r) => [r[0], r[column]]),
      name,
    ),
  );

const shownAlike = 3; // habits of one kind that are shown

// culprits offers a limit for each client that a habit names.
const culprits = (who) =>
  who.map((w, i) => [
    i ? " · " : " ",
    limits.way(w, asks(w), who.length > 1 ? w.tag || w.client : ""),
  ]);

// advice are habits of clients that cost more than they must, each with what to do about it.
export function advice() {
  const by = Object.groupBy(report?.advice || [], (a) => a.advice);
  return Object.entries(by).map(([advice, found]) =>
    h(
      "li",
      {key: advice},
      found
        .slice(0, shownAlike)
        .map((f) =>
          h(
            "p",
            {key: f.what, class: "state warn"},
            f.what + ", last seen ",
            when(f.last),
            ".",
            culprits(f.who || []),
          ),
        ),
      more(found.length - shownAlike, "same pattern on other paths"),
      h("p", {class: "soft"}, advice),
    ),
  );
}

export const known = () => report !== undefined;

export function view() {
  const t = report?.total,
    found = advice();
  return [
    h(
      "p",
      {class: "choice", role: "group", "aria-label": "Time period"},
      Object.entries(lasts).map(([value, name]) =>
        h(
          "button",
          {
            type: "button",
            "aria-pressed": String(value === last),
            onClick: () => {
              last = value;
              page.look();
            },
          },
          name,
        ),
      ),
    ),
    h(
      "div",
      {class: "figures-row"},
      rate(),
      delay(),
      t &&
        h(
          "section",
          {id: "total", class: "panel figure"},
          h("h2", {}, "Total requests"),
          h("strong", {}, number(t.requests)),
          h(
            "p",
            {class: "soft"},
            `${count(t.errors, "error")}, ${bytes(t.bytes_in)} in, ${bytes(t.bytes_out)} out, ` +
              `${count(t.watches, "watch", "watches")} set, ${count(t.events, "watch event")}`,
          ),
        ),
    ),
    found.length > 0 &&
      panel("advice", "Inefficient access patterns", h("ul", {class: "advice"}, found)),
    limits.list(),
    report &&
      h(
        "div",
        {class: "grid three"},
        [
          ["paths", "sessions"],
          ["clients", "tags"],
          ["operations", "identities"],
        ].map((column) =>
          h(
            "div",
            {class: "column"},
            column.filter((of, i) => !i || report[of]?.length).map((of) => table(of, 10)),
          ),
        ),
      ),
  ];
}
