// @ts-check
// Summarizes the state of services, shards and locks for the overview. Each cause gets one line,
// however many services it affects, so that an outage does not bury the other warnings.
import {lacksQuorum} from "./availability.js";
import {link} from "./page.js";
import {h, more, nothing, panel, soft} from "./parts.js";
import {age, count, number, span} from "./text.js";

/** @import {Status} from "./availability.js" */
/**
 * @typedef {{service: string, instances: number, ready: number, rule: string, withheld?: boolean}}
 *   ServiceCount
 */
/** @typedef {{path: string, waiting_count: number, waiting: {since: string}[]}} Lock */
/** @typedef {{path: string, shards: number, served: number, failed: number}} ShardHealth */

/** The number of services, groups or locks that a summary names. */
const maxNames = 5;

/**
 * Returns the warning for a lost quorum or a partition, or "" if there is neither.
 * @param {Status} status
 * @param {ServiceCount[]} services
 */
export function describeOutage(status, services) {
  if (lacksQuorum(status)) {
    if (status.role === "agent") return ""; // its status already has this warning
    return "no quorum: strong reads and writes, locks and configuration writes fail until a majority of the voters is reachable; lists of service instances may be stale";
  }
  return services.some((s) => s.rule === "kept-cut")
    ? "this server is partitioned from the cluster: lists of service instances may be stale"
    : "";
}

/**
 * Returns a warning for each kind of problem that services have.
 * @param {ServiceCount[]} services
 */
export function summarizeServices(services) {
  /** @param {ServiceCount} s */
  const isDown = (s) => s.instances > 0 && !s.ready;
  const retaining = services.filter((s) => !isDown(s) && s.rule === "kept-lost");
  const withheld = services.filter((s) => s.withheld);
  const cause = withheld.length === 1 ? "it fails closed" : "they fail closed";
  return [
    ...summarize("bad", `no instances for callers, because ${cause}`, withheld),
    ...summarize("bad", "no ready instances", services.filter(isDown)),
    ...summarize("warn", "retained unreachable instances", retaining),
  ];
}

/**
 * @param {string} kind
 * @param {string} problem
 * @param {ServiceCount[]} services
 * @returns {{kind: string, text: string, href: string}[]} At most one warning.
 */
function summarize(kind, problem, services) {
  const names = services.map((s) => s.service);
  if (names.length === 0) return [];
  if (names.length === 1) {
    return [{kind, text: `service ${names[0]} has ${problem}`, href: link("services", names[0])}];
  }
  const text =
    `${number(names.length)} services have ${problem}: ${names.slice(0, maxNames).join(", ")}` +
    (names.length > maxNames ? ` and ${number(names.length - maxNames)} more` : "");
  return [{kind, text, href: link("services")}];
}

/**
 * Returns one warning for all groups with failed shards, or undefined if there are none.
 * @param {ShardHealth[]} groups
 */
export function summarizeShards(groups) {
  const failing = groups.filter((g) => g.failed > 0);
  if (failing.length === 0) return undefined;
  const href = link("shards", failing[0].path);
  /** @param {ShardHealth} g */
  const share = (g) => `${number(g.shards - g.served)} of ${count(g.shards, "shard")}`;
  if (failing.length === 1) {
    return {text: `shard group ${failing[0].path} has no primary for ${share(failing[0])}`, href};
  }
  const names = failing.slice(0, maxNames).map((g) => `${g.path} (${share(g)})`);
  const text =
    `${number(failing.length)} shard groups have shards with no primary: ${names.join(", ")}` +
    (failing.length > maxNames ? ` and ${number(failing.length - maxNames)} more` : "");
  return {text, href};
}

/**
 * Renders the locks that have long waits. These are not warnings, because every election has them.
 * @param {Lock[]} locks
 */
export function renderLongWaits(locks) {
  if (!locks.length) return null;
  const rows = locks.slice(0, maxNames).map((lock) => {
    const longest = span(age(lock.waiting[0].since));
    return h(
      "li",
      {key: lock.path},
      h(
        "a",
        {class: "row", href: link("locks")},
        h("span", {class: "wide"}, lock.path),
        soft(`${count(lock.waiting_count, "waiter")}, longest wait ${longest}`),
      ),
    );
  });
  return panel(
    "waits",
    "Long waits for locks",
    nothing("These are normal in a leader election, where the standby candidates wait."),
    h("ul", {class: "rows"}, rows),
    more(locks.length - maxNames, "see the Locks page"),
  );
}
