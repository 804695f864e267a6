// @ts-check
// A znode's tier, and its consequences for the editor.
import {Refusal, ask, query} from "./ask.js";
import {h} from "./parts.js";

/** @typedef {{tier: string, conditional: boolean}} Contract */

const summaries = new Map([
  ["strong", "Reads return the latest write. Reads and writes need a quorum."],
  ["readonly", "Reads are local and can be stale. Writes are allowed, and need a quorum."],
  ["eventual", "Reads and writes need no quorum. Members can briefly disagree."],
]);

/** @param {string} tier */
export const tierBadge = (tier) =>
  h("span", {class: "tier-badge", title: summaries.get(tier)}, tier);

/** @param {Contract} contract */
export const tierSummary = ({tier}) =>
  h("p", {id: "tier", class: "soft"}, tierBadge(tier + " tier"), " ", summaries.get(tier));

/**
 * Returns the reason why the console cannot save values on a tier, or "" if it can try.
 * @param {Contract | undefined} contract
 */
export function saveRestriction(contract) {
  if (!contract || contract.conditional) return "";
  return `The console cannot edit or create znodes on the ${contract.tier} tier, which does not compare versions: a save could overwrite a newer value, or permanently register an instance that has stopped. Make the change in the application that owns the znode.`;
}

/**
 * Returns the contract of the nearest existing znode at or above path, or undefined if that znode
 * is unreadable. Unlike the list of routes, this is also available on an agent.
 * @param {string} path
 * @returns {Promise<Contract | undefined>}
 */
export async function nearestContract(path) {
  try {
    return await ask(query("/v1/tree", {path, limit: 1}));
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    if (error.status !== 404 || path === "/") return undefined;
    return nearestContract(path.slice(0, path.lastIndexOf("/")) || "/");
  }
}
