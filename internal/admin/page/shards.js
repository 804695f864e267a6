// The Shards tab: the groups, and the instances, errors, moves and owners of the selected one.
import {ask, isTransient, query} from "./ask.js";
import {staleViewCause} from "./availability.js";
import {shorten} from "./longlist.js";
import {link, now, page, seldom} from "./page.js";
import {finder, h, hidden, nothing, panel, soft, state} from "./parts.js";
import {count, number} from "./text.js";

export const title = "Shards";

const maxRows = 100;
const maxListedShards = 10;
const kinds = {
  active: "good",
  draining: "warn",
  drained: "warn",
  absent: "warn",
  superseded: "warn",
  unhealthy: "bad",
  stalled: "bad",
};

let groups; // the paths from /v1/shards, with the failing groups first
let omitted = {}; // its fields "hidden", "note" and "stale"
let stopped = []; // the groups that have no running instance
let health = []; // the counts of the first groups' shards
let listing = Promise.resolve(); // the latest request for the groups
let loaded; // the path and status of the group that was read last
let listError; // why the latest request for the groups failed
let groupError; // the same for the selected group
let filter = "";

// doubt returns the reason why it is unknown which shards are served, or "". A server without a
// quorum still has the last routing table, whose owners may have stopped long ago.
const doubt = () =>
  (now.silent && "the server is not responding") ||
  staleViewCause(now.status) ||
  listError?.message.replace(/\.$/, "") ||
  (omitted.stale ? "the last list was read without a quorum" : "");

const selected = (place) => (place.rest ? "/" + place.rest : groups?.[0]);

const healthOf = (path) => health.find((g) => g.path === path);

function severity(path) {
  if (stopped.includes(path) || healthOf(path)?.failed) return 2;
  return healthOf(path)?.underreplicated ? 1 : 0;
}

async function readGroups() {
  try {
    ({groups, stopped = [], health = [], ...omitted} = await ask("/v1/shards?health=true"));
    groups?.sort((a, b) => severity(b) - severity(a));
    listError = undefined;
  } catch (error) {
    listError = error;
    throw error;
  }
}

const listAgain = seldom(5000, () => {
  listing = readGroups();
  listing.then(page.draw, () => {}); // load reports a failure
});

// watch is called on every tab, for the header's warning. It does not delay the other requests.
export const watch = () => void listAgain();

// settledDoubt returns the result of doubt once the groups have been read.
export async function settledDoubt() {
  if (!staleViewCause(now.status)) await listing.catch(() => {});
  return doubt();
}

// A warning must not outlast its evidence.
export const counts = () => (doubt() ? [] : health);

const readStatus = seldom(3000, async (path) => {
  try {
    loaded = {path, status: await ask(query("/v1/shards", {path}))};
    groupError = undefined;
  } catch (error) {
    groupError = error;
    if (!isTransient(error)) loaded = undefined;
    throw error;
  }
});

export async function load(place) {
  watch();
  await listing;
  if (selected(place)) await readStatus(selected(place));
}

const row = (name, ...details) =>
  h("li", {class: "row"}, h("span", {class: "wide"}, name), ...details);

function list(heading, items, show) {
  const shown = shorten(`${heading} of ${loaded.path}`, items, maxRows, "row");
  return [
    h("h3", {}, heading),
    items.length ? h("ul", {class: "rows"}, shown.items.map(show)) : nothing("None."),
    shown.button,
  ];
}

const instance = (i) =>
  row(
    i.name,
    soft(
      [
        i.zone,
        `weight ${i.weight}`,
        `${i.primaries} primary`,
        `${i.secondaries} secondary`,
        i.max_copies && `at most ${i.max_copies} copies`,
      ]
        .filter(Boolean)
        .join(" · "),
    ),
    state(doubt() ? "" : kinds[i.state], i.state),
  );

const move = (m) =>
  row(
    `Shard ${m.shard}: ${m.role} ${m.from ? `from ${m.from} ` : ""}to ${m.to}`,
    soft(`${m.step} · ${m.reason}`),
  );

// byCause groups the shards of shortages, because a group that lacks capacity can have thousands.
function byCause(shortages) {
  const causes = new Map();
  for (const s of shortages) {
    const cause = s.reason + (s.from ? ` of ${s.from}` : "");
    if (!causes.has(cause)) causes.set(cause, []);
    causes.get(cause).push(s.shard);
  }
  return [...causes.keys()].sort().map((cause) => ({cause, shards: causes.get(cause)}));
}

function shortage({cause, shards}) {
  const more = shards.length - maxListedShards;
  const listed = shards.slice(0, maxListedShards).join(", ");
  const rest = more > 0 ? ` and ${number(more)} more` : "";
  return row(`${shards.length === 1 ? "Shard" : "Shards"} ${listed}${rest}`, soft(cause));
}

const failure = (e) => row(`Shard ${e.shard}: ${e.message}`, soft(`${e.instance} · ${e.callback}`));

const secondaries = (r) => (r.secondaries || []).map((s) => s.name);

const route = (r, served) =>
  row(
    `Shard ${r.shard}`,
    r.token > 0 && !served && state("warn", "not ready"),
    r.token ? h("span", {title: "token " + r.token}, r.primary?.name) : state("bad", "no primary"),
    r.secondaries && soft("secondaries: " + secondaries(r).join(", ")),
  );

const matches = (r) =>
  !filter ||
  String(r.shard) === filter ||
  [r.primary?.name || "", ...secondaries(r)].some((name) => name.includes(filter));

// servedCount is red only for failed shards, because every move interrupts its shard for a moment.
const servedCount = ({served, shards, failed}) =>
  state(
    served === shards ? "good" : failed ? "bad" : "warn",
    `${number(served)} of ${count(shards, "shard")} served`,
  );

const unknownCount = () => state("warn", "state unknown");

function missingSecondaries(path) {
  const n = !doubt() && healthOf(path)?.underreplicated;
  return n > 0 && state("warn", `${count(n, "shard lacks", "shards lack")} a secondary`);
}

function groupRow(path) {
  const counted = healthOf(path);
  return row(
    h("a", {href: link("shards", path)}, path),
    !doubt() && stopped.includes(path) && state("bad", "no running instance"),
    missingSecondaries(path),
    doubt() ? unknownCount() : counted && servedCount(counted),
  );
}

function group({path, status}) {
  const starting = new Set(status.moves.filter((m) => m.step === "starting").map((m) => m.shard));
  const isServed = (r) => r.token > 0 && !starting.has(r.shard);
  const served = status.routes.filter(isServed),
    unserved = status.routes.filter((r) => !isServed(r)),
    failed = healthOf(path)?.failed,
    unknown = doubt() || groupError || status.stale;
  return panel(
    "shard-group",
    path,
    h(
      "p",
      {},
      unknown ? unknownCount() : servedCount({served: served.length, shards: status.routes.length, failed}),
      " ",
      missingSecondaries(path),
    ),
    unknown && nothing("The lists below show the last known state."),
    !unknown &&
      stopped.includes(path) &&
      nothing(
        'This group has no running instance. Start one. If the group is no longer needed, retire it by deleting its znodes with "strata rm -r PATH".',
      ),
    list("Instances", status.instances, instance),
    status.errors && list("Errors", status.errors, failure),
    status.errors && nothing("Each instance reports only its recent errors."),
    status.shortages && list("Blocked by MaxCopies", byCause(status.shortages), shortage),
    list("Pending moves", status.moves, move),
    list("Owners", [...unserved, ...served].filter(matches), (r) => route(r, isServed(r))),
  );
}

export function view(place) {
  return [
    panel(
      "shards",
      "Shard groups",
      doubt() && h("p", {class: "caution"}, `It is unknown which shards are served: ${doubt()}.`),
      h("ul", {class: "rows"}, groups?.map(groupRow)),
      groups?.length === 0 && !doubt() && nothing("No shard group was found."),
      hidden(omitted.hidden, "znode"),
      omitted.note && nothing(omitted.note),
      loaded &&
        finder("shard-search", "Find a shard by number or owner", filter, (text) => {
          filter = text;
          page.draw();
        }),
    ),
    loaded && loaded.path === selected(place) && group(loaded),
  ];
}
