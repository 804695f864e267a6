// Request statistics. The Traffic tab covers all members or this process. The overview uses the
// exported parts, and covers only this process.
import {askUntilDenied, query} from "./ask.js";
import {Coverage} from "./coverage.js";
import {isAgent, link, now, page} from "./page.js";
import * as limits from "./limits.js";
import {shorten} from "./longlist.js";
import {bars, chart, h, more, nothing, panel, when} from "./parts.js";
import {bytes, count, few, number} from "./text.js";

export const title = "Traffic";

const lasts = {"1m": "Last minute", "10m": "Last 10 minutes", "1h": "Last hour"};
let last = "1m";
let scope = "cluster"; // the selection on the Traffic tab: "cluster" or "local"
const reports = {}; // the responses of /v1/traffic/cluster and /v1/traffic, by scope
const periods = {}; // the period of each report
const clusterRates = []; // like now.rates; recorded only while the tab shows the cluster

// shown returns the scope that a page shows.
const shown = (place = now.place) => (place.tab === "traffic" ? scope : "local");
const current = () => (periods[shown()] === last ? reports[shown()] : undefined);
const rates = () => (shown() === "cluster" ? clusterRates : now.rates);

// A table has up to maxRows. One more is requested, to detect that it is incomplete.
const maxRows = 50;

export async function load(place, rows = maxRows + 1) {
  const of = shown(place),
    period = last,
    cluster = of === "cluster";
  [reports[of]] = await Promise.all([
    askUntilDenied(query(cluster ? "/v1/traffic/cluster" : "/v1/traffic", {last, rows})),
    limits.load(cluster),
    cluster && sample("/v1/traffic/cluster?last=10s&rows=0", clusterRates),
  ]);
  periods[of] = period;
}

const seconds = (r) => Math.max(1, (new Date(r.to) - new Date(r.from)) / 1000);

// sample appends the current request rate and latency to a series.
async function sample(path, series) {
  const r = await askUntilDenied(path),
    fresh = new Date(r.at) - new Date(r.to) < 15000;
  series.push([Date.now(), fresh ? r.total.requests / seconds(r) : 0, fresh ? r.total.p99_ms : 0]);
  if (series.length > 300) series.shift();
}

// watch samples this process. It is called on every tab, so that the chart has no gaps.
export const watch = () => sample("/v1/traffic?last=10s&rows=1", now.rates);

// Each way to add the requests up, with the addresses of what it names, and what a limit calls it.
const ways = {
  paths: {title: "Traffic by path", href: (name) => link("znodes", name)},
  clients: {title: "Traffic by client", whom: "client"},
  operations: {title: "Traffic by operation"},
  sessions: {title: "Traffic by session", whom: "session"},
  identities: {title: "Traffic by identity", whom: "identity"},
  tags: {title: "Traffic by tag", whom: "tag"},
  members: {title: "Traffic by member"},
  agents: {title: "Traffic by agent"},
};

// asks is how many requests a second come from a client; undefined: it is not known.
function asks(who) {
  const report = current();
  const [rows, name] = who.session
    ? [report.sessions, who.session]
    : who.tag
      ? [report.tags, who.tag]
      : [report.clients, who.client];
  const r = rows.find((r) => r.name === name);
  return r && r.requests / seconds(report);
}

const cell = (text) => h("span", {class: "cell"}, text);

// via names the members and agents that received the requests of a row.
function via({via = {}}) {
  const members = current().members?.length > 1 && via.members,
    agents = via.agents && [...via.agents, ...(via.more_agents ? ["and others"] : [])];
  const text = [members && "at " + members.join(", "), agents && "through " + agents.join("; ")];
  const style = {whiteSpace: "normal", overflowWrap: "anywhere"};
  return text.some(Boolean) && h("span", {style}, text.filter(Boolean).join(" "));
}

export function table(of, rows) {
  const {title, href, whom} = ways[of],
    report = current(),
    s = seconds(report),
    all = report[of] || [],
    {items: list, button} = shorten(`${now.place.tab} by ${of}`, all.slice(0, maxRows), rows, "row");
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
            detail: via(r),
            notes: [
              r.errors > 0 && h("span", {class: "state bad"}, count(r.errors, "error")),
              whom && limits.way({[whom]: r.name}, r.requests / s),
            ],
            figures: [cell(few(r.requests / s)), cell(few(r.p99_ms) + " ms")],
          })),
        )
      : nothing("No requests in this period."),
    button || (all.length > maxRows && nothing(`Only the ${maxRows} busiest are listed.`)),
  );
}

// Each way to see how it goes: a number, and a picture of the last minutes.
function latest(column, unit = "") {
  const point = rates().at(-1);
  return point && Date.now() - point[0] < 30000 ? few(point[column] || 0) + unit : "unknown";
}
export const rate = () => known() && figure("rate", "Requests per second", latest(1), 1);
export const delay = () => known() && figure("delay", "p99 latency", latest(2, " ms"), 2);

const figure = (id, name, text, column) =>
  h(
    "section",
    {id, class: "panel figure"},
    h("h2", {}, name),
    h("strong", {}, text),
    chart(
      rates().map((r) => [r[0], r[column]]),
      name,
    ),
  );

const shownAlike = 3; // habits of one kind that are shown

// A rate limit is no remedy for these habits: they need another route, or have no single culprit.
const unlimitable = ["refused", "one-lock"];

// culprits offers a limit for each client that a habit names.
const culprits = (who) =>
  who.map((w, i) => [
    i ? " · " : " ",
    limits.way(w, asks(w), who.length > 1 ? w.session || w.tag || w.client : ""),
  ]);

// advice are habits of clients that cost more than they must, each with what to do about it.
export function advice() {
  const by = Object.groupBy(current()?.advice || [], (a) => a.advice);
  return Object.entries(by).map(([advice, found]) =>
    h(
      "li",
      {key: advice},
      found
        .slice(0, shownAlike)
        .map((f) =>
          h(
            "p",
            {key: f.member + f.what, class: "state warn"},
            f.what + ", last seen ",
            when(f.last),
            f.member ? ` at member ${f.member}.` : ".",
            !unlimitable.includes(f.habit) && culprits(f.who || []),
          ),
        ),
      more(found.length - shownAlike, "same pattern elsewhere"),
      h("p", {class: "soft"}, advice),
    ),
  );
}

export const known = () => current() !== undefined;

// choice is a group of buttons that select one of the given options.
const choice = (id, label, options, selected, select) =>
  h(
    "p",
    {id, class: "choice", role: "group", "aria-label": label},
    Object.entries(options).map(([value, name]) =>
      h(
        "button",
        {
          type: "button",
          "aria-pressed": String(value === selected),
          onClick: () => {
            select(value);
            page.look();
          },
        },
        name,
      ),
    ),
  );

function coverage(report) {
  if (report?.coverage) return h(Coverage, {of: report.coverage, notes: report.notes});
  const note = `Covers only ${isAgent() ? "this agent" : "member " + now.status.member}.`;
  return report && h(Coverage, {of: {scope: "local", missing: [], note}});
}

export function view() {
  const report = current(),
    t = report?.total,
    found = advice();
  if (!Object.keys(reports).length) return undefined; // still loading, or denied
  const scopes = {cluster: "All members", local: isAgent() ? "This agent" : "This member"};
  return [
    choice("period", "Time period", lasts, last, (value) => (last = value)),
    // An agent cannot query the members, unless it is an instance with Role Auto.
    (scope === "local" || report?.coverage.scope !== "local") &&
      choice("scope", "Scope", scopes, scope, (value) => (scope = value)),
    coverage(report),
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
          ["paths", "sessions", "members"],
          ["clients", "tags", "agents"],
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
