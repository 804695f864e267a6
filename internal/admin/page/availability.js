// @ts-check
// Derives from a server's status which requests work on a route. It sends no test requests, because
// a write would change the cluster, and a read would wait for its timeout during an outage.

/**
 * @typedef {object} Route An element of /v1/routes.
 * @property {string} prefix
 * @property {string} tier
 * @property {string} [max_staleness] A Go duration, such as "1m30s".
 * @property {boolean} [allow_locks]
 */

/**
 * @typedef {object} ChangeLog
 * @property {string} prefix
 * @property {number} bytes
 * @property {number} capacity
 */

/**
 * @typedef {object} Status The fields of /v1/status that determine availability.
 * @property {string} role
 * @property {string} member
 * @property {string} [instance]
 * @property {string} leader
 * @property {boolean} ready
 * @property {boolean} read_only
 * @property {boolean} lagging
 * @property {string} [disk]
 * @property {string[]} [hangs]
 * @property {number | null} staleness_ms
 * @property {{state: string}} [checksum]
 * @property {{data_bytes: number, budget_bytes: number, exempt?: boolean}} [memory_budget]
 * @property {Route[]} routes
 * @property {ChangeLog[]} [change_logs]
 */

/**
 * @typedef {object} Verdict
 * @property {"good" | "warn" | "bad"} kind
 * @property {string} text The rest of a sentence that starts with "reads" or "writes".
 */

/** @type {Verdict} */
const work = {kind: "good", text: "work"};
/** @type {(text: string) => Verdict} */
const degraded = (text) => ({kind: "warn", text});
/** @type {(cause: string) => Verdict} */
const fail = (cause) => ({kind: "bad", text: "fail: " + cause});
/** @param {Verdict} verdict */
const both = (verdict) => ({reads: verdict, writes: verdict});

/** @type {Record<string, number>} */
const unitMillis = {h: 3600000, m: 60000, s: 1000, ms: 1, µs: 1e-3, ns: 1e-6};

/** @param {string} duration A Go duration. */
const parseMillis = (duration) =>
  [...duration.matchAll(/([\d.]+)([^\d.]+)/g)].reduce(
    (sum, [, amount, unit]) => sum + Number(amount) * unitMillis[unit],
    0,
  );

/** @param {Status} status */
const isQuarantined = (status) => status.checksum?.state === "diverged";

/**
 * Reports whether the member, or an agent's member, has no quorum. A lagging or quarantined member
 * is read-only even if it has one.
 * @param {Status} status
 */
export function lacksQuorum(status) {
  if (status.role === "agent") return status.ready && status.read_only;
  return !status.leader || (status.read_only && !status.lagging && !isQuarantined(status));
}

/**
 * Returns the reason why the server's view of sessions, and so of locks and shards, may be out of
 * date, or "" if there is none.
 * @param {Status} status
 */
export function staleViewCause(status) {
  if (status.hangs?.length) return "this server is stalled";
  if (lacksQuorum(status)) return "this server cannot reach a quorum";
  if (status.lagging) return "this member is lagging";
  if (isQuarantined(status)) return "this member is quarantined";
  return status.ready ? "" : "this server is not ready";
}

/**
 * Judges the requests that need the leader: strong reads, and writes to the replicated tree.
 * @param {Status} status
 */
function judgeQuorumRequests(status) {
  if (lacksQuorum(status)) {
    return status.ready && !status.read_only ? degraded("wait for a leader") : fail("no quorum");
  }
  if (status.lagging) return degraded("may fail: this member lags");
  return status.ready ? work : degraded("may fail: this member is not ready");
}

/**
 * Judges the reads on a readonly route.
 * @param {Status} status
 * @param {Route} route
 */
function judgeLocalReads(status, route) {
  // An agent's staleness describes its cache, and not the reads that it forwards.
  if (status.role === "agent") {
    return status.read_only ? degraded("may be stale, and fail beyond any max-staleness") : work;
  }
  if (status.staleness_ms === null) return fail("this member has not caught up");
  if (route.max_staleness && status.staleness_ms > parseMillis(route.max_staleness)) {
    return fail("the data is too stale");
  }
  return judgeQuorumRequests(status) === work ? work : degraded("work, but may be stale");
}

/**
 * Judges the writes that can reach their tier.
 * @param {Status} status
 */
function judgeCapacity(status) {
  const memory = status.memory_budget;
  if (status.disk) return degraded("may fail: disk problem");
  // A write is rejected if it would exceed the budget, so the data can stay just below that.
  if (memory?.budget_bytes && !memory.exempt && memory.data_bytes >= 0.95 * memory.budget_bytes) {
    return degraded("may fail: little memory is left");
  }
  return work;
}

/**
 * Returns what currently works on a route, for the clients of the server that reported the status.
 * @param {Status} status
 * @param {Route} route
 * @param {boolean} servesDiscovery Whether the server passes /readyz?for=discovery.
 * @returns {{reads: Verdict, writes: Verdict} | undefined} Undefined for a custom tier.
 */
export function judgeRoute(status, route, servesDiscovery) {
  if (!["strong", "readonly", "eventual"].includes(route.tier)) return undefined;
  if (status.hangs?.length) return both(degraded("may fail: this server is stalled"));
  if (status.role === "agent" && !status.ready) {
    const writes = fail("no member is reachable");
    return {reads: route.tier === "strong" ? writes : degraded("work only from the cache"), writes};
  }

  if (route.tier === "eventual") {
    if (!servesDiscovery) return both(degraded("may fail: this member is not ready"));
    const reads = lacksQuorum(status) ? degraded("work, but may be stale") : work;
    return {reads, writes: judgeCapacity(status)};
  }

  // Only an instance with Role Auto can be ready in these states.
  if (status.ready && (isQuarantined(status) || status.lagging)) {
    return both(degraded("use another member"));
  }
  if (isQuarantined(status)) return both(fail("this member is quarantined"));

  const quorum = judgeQuorumRequests(status);
  return {
    reads: route.tier === "strong" ? quorum : judgeLocalReads(status, route),
    writes: quorum === work ? judgeCapacity(status) : quorum,
  };
}
