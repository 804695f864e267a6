// Who holds which lock, and who waits since when.
import {ask, query} from "./ask.js";
import {staleViewCause} from "./availability.js";
import {Coverage} from "./coverage.js";
import {endSessionButton, endSessionHint} from "./endsession.js";
import {shorten} from "./longlist.js";
import {link, now, page, seldom, typing} from "./page.js";
import {finder, h, hidden, more, nothing, panel, state, when} from "./parts.js";
import {count, span, age} from "./text.js";

export const title = "Locks";

let wanted = "";
let answer; // that of /v1/locks

const read = seldom(1500, async (like) => {
  answer = await ask(query("/v1/locks", {like}));
});

export async function load() {
  await read(now.place.tab === "locks" ? wanted : "");
}

const search = typing(() => page.look());

// name says who somebody is, as well as is known.
const name = (c) => c.name || c.tag || c.identity || c.client || "session " + c.session;

// route describes how a client reaches the cluster.
const route = (c) => [
  c.agent && "via agent " + c.agent,
  c.agent_identity && "agent identity " + c.agent_identity,
  c.relay && "via relay " + c.relay,
  c.member && "via member " + c.member,
];

export function claimant(c, does) {
  const identities = [c.identity, ...(c.other_identities || [])];
  const known = ["session " + c.session, c.tag, ...identities, c.client, ...route(c)].filter(
    (x) => x && x !== name(c),
  );
  return h(
    "li",
    {key: c.znode, class: "row"},
    h("a", {class: "wide", href: link("znodes", c.znode)}, name(c)),
    h(
      "span",
      {class: "soft", style: {overflowWrap: "anywhere"}},
      [...known, does].join(" · ") + " ",
      when(c.since, does === "waiting for" ? "" : " ago"),
    ),
    c.ending ? state("warn", "ending") : does !== "waiting for" && endSessionButton(c.session),
  );
}

function lock(l) {
  const holders = shorten("holders of " + l.path, l.holders, 10, "holder");
  const waiters = shorten("waiters for " + l.path, l.waiting, 3, "waiter");
  const rest = 'list them with "strata sessions --path LOCK --limit 1000"';
  return h(
    "li",
    {key: l.path, class: "lock", style: {overflowWrap: "anywhere"}},
    h(
      "h3",
      {},
      h("a", {href: link("znodes", l.path)}, l.path),
      l.holder_count > 1 && h("span", {class: "soft", style: {marginLeft: "auto"}}, count(l.holder_count, "holder")),
      l.waiting_count > 0 &&
        h(
          "span",
          {class: "soft"},
          `${count(l.waiting_count, "waiter")}, longest wait ${span(age(l.waiting[0].since))}`,
        ),
    ),
    h(
      "ul",
      {class: "rows"},
      holders.items.map((c) => claimant(c, (c.reads ? "reader" : "holder") + ", requested")),
    ),
    holders.button || more(l.holder_count - l.holders.length, rest),
    h("ul", {class: "rows"}, waiters.items.map((c) => claimant(c, "waiting for"))),
    waiters.button || more(l.waiting_count - l.waiting.length, rest),
  );
}

export function view() {
  const stale = staleViewCause(now.status);
  return panel(
    "locks",
    "Locks",
    finder("lock-search", "Search locks", wanted, (text) => {
      wanted = text;
      search();
    }),
    stale && h("p", {class: "caution"}, `The current holders are unknown: ${stale}. This is the last known state.`),
    answer?.count > 0 && endSessionHint(),
    answer && h("ul", {class: "locks"}, answer.locks.map(lock)),
    answer && more(answer.count - answer.locks.length, "use the search box to find them"),
    answer &&
      !answer.count &&
      !answer.hidden &&
      !stale &&
      nothing(wanted ? "No locks match the search." : "No locks are held or requested."),
    hidden(answer?.hidden, "znode"),
    answer?.note && nothing(answer.note),
    answer?.coverage && h(Coverage, {of: answer.coverage}),
  );
}

// waits are the locks for which somebody has waited longer than a minute.
export const waits = () =>
  (answer?.locks || []).filter((l) => l.waiting_count && age(l.waiting[0].since) > 60);
