// The overview: the warnings, the state of the cluster, and the metrics of the serving process.
import {ask, askUntilDenied} from "./ask.js";
import {lacksQuorum, staleViewCause} from "./availability.js";
import {Checks} from "./checks.js";
import {renderHiddenEntries} from "./entries.js";
import {describeOutage, renderLongWaits, summarizeServices, summarizeShards} from "./findings.js";
import {isAgent, link, now, seldom} from "./page.js";
import {h, nothing, panel, soft, state} from "./parts.js";
import {loadRoutes, renderRoutes} from "./routelist.js";
import {age, bytes, count, few, number, span} from "./text.js";
import * as locks from "./locks.js";
import * as services from "./services.js";
import * as shards from "./shards.js";
import * as traffic from "./traffic.js";

export const title = "Overview";

let members = [];
let security = []; // the warnings of /v1/security
let paused = []; // the rollouts that wait for an operator

const checks = new Checks();

// Gossip reports a clean shutdown as "left", although the member still belongs to the cluster.
const stateText = (m) => (m.state === "left" ? "stopped" : m.state || "not seen by gossip");

const loadServices = seldom(5000, () => services.load());
const loadLocks = seldom(5000, () => locks.load());

// The tabs of these two lists may have left the results of a search.
addEventListener("hashchange", () => {
  loadServices.soon();
  loadLocks.soon();
});

// The check of the ACLs takes up to 200 reads, so it runs less often than the rest.
const loadSecurity = seldom(15000, async () => {
  security = (await askUntilDenied("/v1/security")).warnings;
});

const loadRollouts = seldom(5000, async () => {
  const {staged} = await askUntilDenied("/v1/config/releases?most=1");
  paused = staged.filter((r) => r.state === "paused");
});

async function loadMembers() {
  // An instance with Role Auto can become an agent while the page is open.
  members = isAgent() ? [] : await ask("/v1/members");
}

// failIf throws the cause, unless it is empty.
function failIf(cause) {
  if (cause) throw new Error(cause);
}

export const load = (place) =>
  checks.run({
    members: loadMembers,
    routes: () => loadRoutes(now.status),
    services: loadServices,
    locks: loadLocks,
    "shard groups": async () => failIf(await shards.settledDoubt()),
    // Without a quorum, the request would only time out.
    rollouts: () => {
      failIf(staleViewCause(now.status));
      return loadRollouts();
    },
    // A stalled process would block the security check, so "strata status" skips it too.
    security: () => {
      failIf(now.status.hangs?.length && "this server is stalled");
      return loadSecurity();
    },
    traffic: () => traffic.load(place),
  });

// ifRead returns a list, unless the latest request for it has failed.
const ifRead = (name, list) => (checks.hasFailed(name) ? [] : list);

const serviceCounts = () => ifRead("services", services.counts());
const hasTraffic = () => traffic.known() && !checks.hasFailed("traffic");

const lag = (m) =>
  m.behind === null
    ? state("bad", "not responding")
    : m.behind > 1000
      ? state("warn", number(m.behind) + " log entries behind")
      : soft(lacksQuorum(now.status) ? "responding" : "up to date");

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

// needs lists the warnings, the most severe first. The server words those that "strata status" also
// shows.
function needs() {
  const s = now.status,
    all = [];
  const add = (kind, text, href) =>
    all.push(
      h("li", {key: text}, h("span", {class: "state " + kind}, href ? h("a", {href}, text) : text)),
    );
  const outage = describeOutage(s, serviceCounts());
  if (outage) add("bad", outage);
  for (const text of [s.disk, ...(s.hangs || []), ...(s.notices || [])]) if (text) add("bad", text);
  for (const text of s.warnings || []) add("bad", text);
  for (const f of s.files || []) if (f.problem) add("warn", `${f.file} may be stale: ${f.problem}`);
  for (const m of ifRead("members", members))
    if (m.state !== "alive" && !unavailable(m))
      add("bad", `${m.name} is ${stateText(m)}`);
  const unserved = summarizeShards(shards.counts());
  if (unserved) add("bad", unserved.text, unserved.href);
  for (const {name, why} of ifRead("rollouts", paused))
    add("warn", `rollout ${name} waits to be resumed or rolled back: ${why}`, link("release", name));
  for (const text of s.notes || []) add("warn", text);
  for (const text of ifRead("security", security)) add("warn", text);
  for (const w of summarizeServices(serviceCounts())) add(w.kind, w.text, w.href);
  return [...all, ...ifRead("traffic", traffic.advice())];
}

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

// scope is a titled group of tiles and panels that all describe the cluster, or all one process.
const scope = (id, title, note, tiles, ...panels) =>
  h(
    "section",
    {id, class: "column", "aria-labelledby": id + "-title"},
    h("div", {class: "scope"}, h("h2", {id: id + "-title"}, title), soft(note)),
    tiles.some(Boolean) && h("div", {class: "figures-row"}, tiles),
    ...panels,
  );

function cluster() {
  const s = now.status,
    list = serviceCounts();
  return scope(
    "cluster",
    "Cluster",
    isAgent() ? "as seen by this agent" : `as seen by member ${s.member}`,
    isAgent()
      ? []
      : [
          s.quorum && tolerance(s.quorum),
          tile("leader", "Leader", s.leader || "none", `term ${number(s.term)}`),
          tile(
            "data",
            "Znodes",
            number(s.znodes + s.eventual_znodes),
            bytes(s.data_bytes + s.eventual_data_bytes) + " of data",
          ),
        ],
    panel(
      "members",
      "Members",
      isAgent()
        ? nothing(
            "Agents do not list members. Open the console of " +
              (s.member ? `member ${s.member}.` : "a member."),
          )
        : h("ul", {class: "rows"}, ifRead("members", members).map(member)),
    ),
    renderRoutes(s),
    panel(
      "services",
      "Services",
      renderHiddenEntries(),
      list.length
        ? h("ul", {class: "rows"}, list.slice(0, 8).map(services.row))
        : checks.hasFailed("services")
          ? nothing("The services could not be read.")
          : services.absence(),
      services.unasked(),
      list.length > 8 &&
        h("p", {}, h("a", {href: link("services")}, `and ${number(list.length - 8)} more: All services`)),
    ),
    renderLongWaits(ifRead("locks", locks.waits())),
  );
}

// An agent's status has no counts of sessions and watches.
const clients = (s) =>
  tile(
    "clients",
    "Client connections",
    number(s.connections),
    isAgent()
      ? s.agents > 0 && count(s.agents, "relayed agent")
      : lines(count(s.sessions, "session"), count(s.watches, "watch", "watches")),
  );

const memory = (m) =>
  tile(
    "memory",
    "Memory for data",
    bytes(m.data_bytes),
    lines(
      m.budget_bytes ? `budget ${bytes(m.budget_bytes)}` : "no memory limit",
      `history ${bytes(m.history_bytes || 0)}`,
    ),
  );

function local() {
  const s = now.status,
    disk = s.storage;
  return scope(
    "local",
    isAgent() ? "This agent" : `This member: ${s.member}`,
    "only this process and its clients",
    [
      hasTraffic() && traffic.rate(),
      hasTraffic() && traffic.delay(),
      clients(s),
      disk?.reserve_bytes > 0 &&
        tile(
          "disk",
          "Free disk space",
          bytes(disk.free_bytes),
          lines(`fsync ${few(disk.fsync_recent_ms)} ms`, `max ${few(disk.fsync_max_ms)} ms`),
        ),
      s.memory_budget && memory(s.memory_budget),
      s.certificates && expiry(s.certificates),
    ],
    hasTraffic() && traffic.table("paths", 6),
    hasTraffic() && traffic.table("clients", 6),
  );
}

export function view() {
  const found = needs();
  return [
    panel(
      "needs",
      ["Warnings ", soft(isAgent() ? "from this agent" : `from member ${now.status.member}`)],
      found.length > 0 && h("ul", {class: "advice"}, found),
      checks.render(found.length === 0 && now.status.ready && !now.silent),
    ),
    h("div", {class: "grid"}, cluster(), local()),
  ];
}
