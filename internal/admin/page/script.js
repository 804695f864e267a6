// The page as a whole: its head, its parts, and the loop that keeps it up to date.
import {render} from "./preact.js";
import {NoResponse, Refusal, isTransient} from "./ask.js";
import {dialogs, say} from "./dialog.js";
import {renderOtherDrafts} from "./drafts.js";
import {summarizeShards} from "./findings.js";
import {pageState, pollStatus} from "./identity.js";
import {isAgent, link, now, page, readPlace} from "./page.js";
import {h, problem, readFailure} from "./parts.js";
import {openSignIn, renderSignInForm, renderUser} from "./signin.js";
import * as overview from "./overview.js";
import * as traffic from "./traffic.js";
import * as services from "./services.js";
import * as config from "./config.js";
import * as locks from "./locks.js";
import * as shards from "./shards.js";
import * as znodes from "./znodes.js";

const tabs = {overview, traffic, services, config, locks, shards, znodes};
const every = 2000; // ms
const minOverdue = 5000; // ms

const tabOf = (place) =>
  place.tab === "release" ? "config" : Object.hasOwn(tabs, place.tab) ? place.tab : "overview";

let failed; // why the present part has not been read
let moved; // somebody has gone elsewhere, and has not been shown yet what is there
let lastPollTime = 0; // how long the last successful request for the status took, in ms

// oneAtATime returns f, which then runs once more instead of concurrently.
function oneAtATime(f) {
  let running, again;
  return async () => {
    again = true;
    if (running) return;
    running = true;
    try {
      while (again) {
        again = false;
        await f();
      }
    } finally {
      running = false;
    }
  };
}

const loadTab = oneAtATime(async () => {
  const place = now.place;
  shards.watch();
  const [, part] = await Promise.allSettled([traffic.watch(), tabs[tabOf(place)].load(place)]);
  if (place === now.place) failed = part.reason;
  draw();
});

// look does not wait for the tab, whose requests are slow during an outage. The header and the
// identity must be current even then.
//
// A paused server accepts requests, which then time out late. So the page is marked as out of date
// as soon as the status is overdue: after minOverdue, or after twice the time of the last request if
// the server is that slow. The request continues, and its response removes the mark.
const look = oneAtATime(async () => {
  const start = performance.now();
  const overdue = setTimeout(
    () => {
      now.silent ??= new NoResponse();
      draw();
    },
    Math.max(minOverdue, 2 * lastPollTime),
  );
  try {
    const status = await pollStatus();
    lastPollTime = performance.now() - start;
    now.silent = undefined;
    if (status) {
      now.status = status;
      loadTab();
    }
  } catch (why) {
    now.silent = why;
  }
  clearTimeout(overdue);
  draw();
});

function health() {
  const {status: s, silent} = now;
  if (silent) {
    return ["bad", silent instanceof Refusal ? silent.message : "the server is not responding"];
  }
  if (pageState() === "locked") return ["", "sign-in required"];
  if (!s) return ["", "loading…"];
  if (!s.ready) return ["bad", s.reason];
  // An instance with Role Auto can be ready in these two states, through another member.
  if (s.checksum?.state === "diverged") return ["bad", "this member is quarantined"];
  if (s.lagging) return ["bad", "this member is lagging"];
  if (s.disk) return ["bad", s.disk];
  if (s.read_only || (!isAgent() && !s.leader))
    return ["bad", "no quorum: strong reads, strong writes and configuration writes fail"];
  const problem = s.hangs?.[0] || s.warnings?.[0] || summarizeShards(shards.counts())?.text;
  if (problem) return ["warn", problem];
  return ["good", "healthy"];
}

const leader = (s) =>
  s.leader === s.member ? "leader" : s.leader ? `following leader ${s.leader}` : "no leader";

function describeServer(s) {
  if (!isAgent()) return `member ${s.member} (${leader(s)})`;
  return s.member ? "agent of member " + s.member : "agent without a member";
}

function head() {
  const [kind, text] = health(),
    open = pageState() === "open",
    s = open && !now.silent && now.status;
  return h(
    "header",
    {},
    h("h1", {}, "Strata"),
    h("p", {id: "health", class: "pill " + kind, role: "status"}, text),
    s && h("p", {id: "facts", class: "soft"}, describeServer(s)),
    h("p", {id: "who"}, open && renderUser()),
  );
}

const menu = (tab) =>
  h(
    "nav",
    {id: "tabs", "aria-label": "Console sections"},
    Object.entries(tabs).map(([name, {title}]) =>
      h("a", {href: link(name), "aria-current": name === tab ? "page" : undefined}, title),
    ),
  );

// view keeps a fault in one tab from freezing the page with its last state.
function view(tab) {
  try {
    return tabs[tab].view(now.place);
  } catch (error) {
    console.error(error);
    return problem(new Error("The console cannot show this page: " + error.message));
  }
}

function content() {
  const tab = tabOf(now.place),
    old = now.silent || (failed && isTransient(failed));
  return [
    menu(tab),
    h(
      "main",
      {key: tab, id: "main", class: old ? "old" : ""},
      old && h("p", {id: "old", class: "caution"}, "This page could not be updated, and may be out of date."),
      !now.silent && readFailure(failed),
      renderOtherDrafts(now.place),
      view(tab),
    ),
  ];
}

function draw() {
  const parts = {
    open: () => [head(), now.status && content(), dialogs()],
    locked: () => [head(), h("main", {key: "locked"}, renderSignInForm())],
    leaving: () => [],
  };
  render(parts[pageState()](), document.body);
  // On a telephone, what was chosen in a list is shown above it.
  const detail = moved && document.querySelector(".split > .panel:last-child:not(:only-child)");
  if (!detail) return;
  moved = false;
  if (detail.getBoundingClientRect().top < 0) detail.scrollIntoView();
}

async function follow() {
  if (!document.hidden) await look();
  setTimeout(follow, every);
}

page.draw = draw;
page.look = look;
page.say = say;
page.signIn = openSignIn;
addEventListener("hashchange", () => {
  const before = tabOf(now.place);
  readPlace();
  failed = undefined;
  moved = true;
  draw();
  if (tabOf(now.place) !== before) scrollTo(0, 0);
  document
    .querySelector("#tabs [aria-current]")
    ?.scrollIntoView({block: "nearest", inline: "center"});
  look();
});
document.addEventListener("visibilitychange", () => document.hidden || look());
readPlace();
draw();
follow();
