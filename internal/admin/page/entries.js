// @ts-check
// The failing entries of this server's services setting. An entry that has never passed its check
// has no znode, so /v1/services does not know it. Only the server's status does.
import {now} from "./page.js";
import {h, state} from "./parts.js";
import {count} from "./text.js";

/** @typedef {{service: string, id: string, reason: string}} Entry Its service is a path. */

/**
 * @typedef {object} Status The fields of /v1/status that describe the entries.
 * @property {Entry[]} [failing_registrations]
 * @property {number} [failing_registrations_hidden]
 */

const status = () => /** @type {Status | undefined} */ (now.status) ?? {};

/**
 * Returns the failing entries by the name of their service. The name of a service outside
 * /services is its path.
 */
export function failingEntries() {
  /** @type {Map<string, Entry[]>} */
  const services = new Map();
  for (const entry of status().failing_registrations ?? []) {
    const name = entry.service.replace(/^\/services\//, "");
    services.set(name, [...(services.get(name) ?? []), entry]);
  }
  return services;
}

/** @param {number} n */
export const describeEntries = (n) =>
  `${count(n, "entry", "entries")} in this server's services setting ${n === 1 ? "is" : "are"} failing`;

/** @param {Entry[]} entries */
export const renderReasons = (entries) =>
  entries.map((e) => h("div", {class: "soft"}, `${e.id}: ${e.reason}`));

/** Reports the failing entries that the user may not see. */
export function renderHiddenEntries() {
  const n = status().failing_registrations_hidden;
  if (!n) return null;
  return h("p", {}, state("bad", `${describeEntries(n)}. The details need an operator's credential.`));
}
