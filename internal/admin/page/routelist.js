// @ts-check
// The overview's list of routes, with each tier's purpose and the requests that currently work.
import {ask} from "./ask.js";
import {judgeRoute} from "./availability.js";
import {link, page, seldom} from "./page.js";
import {h, nothing, panel, soft, state} from "./parts.js";
import {bytes} from "./text.js";

/** @import {ChangeLog, Route, Status} from "./availability.js" */

const descriptions = new Map([
  ["strong", "For locks. Reads are never stale. All requests need a quorum."],
  ["readonly", "For configuration. Reads are local. Writes need a quorum."],
  ["eventual", "For service discovery. Writes spread by gossip, without a quorum."],
]);

/** @type {Route[]} The routes that an instance without a vote has last fetched from a voter. */
let instanceRoutes = [];
/** @type {ChangeLog[]} The change logs of those routes. */
let instanceLogs = [];
/** Whether a member that is not ready serves its eventual routes anyway. */
let servesDiscovery = false;

const loadInstanceRoutes = seldom(15000, async () => {
  try {
    ({routes: instanceRoutes, change_logs: instanceLogs = []} = await ask("/v1/routes"));
    page.draw();
  } catch {
    // Keep the known routes. The list already shows that no voter is reachable.
  }
});

/**
 * Fetches the facts that the status lacks.
 * @param {Status} status
 */
export async function loadRoutes(status) {
  if (status.instance) loadInstanceRoutes(); // not awaited, because it is slow during an outage
  if (status.ready || status.role === "agent") return;
  servesDiscovery = await ask("/readyz?for=discovery").then(
    () => true,
    () => false,
  );
}

/** @param {Route} route */
const formatOptions = (route) =>
  (route.max_staleness ? ", max-staleness " + route.max_staleness : "") +
  (route.allow_locks ? ", allow-locks" : "");

/**
 * @param {Status} status
 * @param {Route} route
 */
function renderChangeLog(status, {prefix}) {
  const log = (status.instance ? instanceLogs : status.change_logs)?.find((l) => l.prefix === prefix);
  return log ? nothing(`${prefix} change log: ${bytes(log.bytes)} of ${bytes(log.capacity)}`) : null;
}

/**
 * Groups the routes that behave alike, in the order of their tiers' descriptions.
 * @param {Route[]} routes
 */
function groupRoutes(routes) {
  /** @type {Map<string, Route[]>} */
  const groups = new Map();
  const tiers = [...descriptions.keys()];
  for (const route of routes.toSorted((a, b) => tiers.indexOf(a.tier) - tiers.indexOf(b.tier))) {
    const key = route.tier + formatOptions(route);
    groups.set(key, [...(groups.get(key) || []), route]);
  }
  return [...groups.values()];
}

/**
 * @param {Status} status
 * @param {Route[]} group
 */
function renderGroup(status, group) {
  const [route] = group;
  const verdicts = judgeRoute(status, route, status.ready || servesDiscovery);
  return h(
    "li",
    {key: route.tier + formatOptions(route)},
    h(
      "p",
      {class: "route-prefixes"},
      h("span", {}, h("strong", {}, route.tier), soft(formatOptions(route))),
      group.map(({prefix}) => prefix && h("a", {href: link("znodes", prefix)}, prefix)),
    ),
    verdicts &&
      h(
        "p",
        {class: "facts"},
        state(verdicts.reads.kind, "reads " + verdicts.reads.text),
        state(verdicts.writes.kind, "writes " + verdicts.writes.text),
      ),
    group.map((member) => renderChangeLog(status, member)),
    nothing(descriptions.get(route.tier) || "A custom tier, whose availability is unknown."),
  );
}

/** @param {Status} status */
export function renderRoutes(status) {
  const known = status.instance ? instanceRoutes : status.routes;
  const routes = known.length ? known : [...descriptions.keys()].map((tier) => ({prefix: "", tier}));
  return panel(
    "routes",
    ["Routes ", soft("the longest matching prefix sets a path's tier")],
    h(
      "ul",
      {class: "rows"},
      groupRoutes(routes).map((group) => renderGroup(status, group)),
    ),
    status.role === "agent" &&
      !known.length &&
      nothing(
        "Agents do not list the prefixes. Open the console of " +
          (status.member ? `member ${status.member}.` : "a member."),
      ),
  );
}
