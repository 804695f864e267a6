// @ts-check
// Distinguishes services from directories, such as "shop" in the nested service "shop/cart".

/**
 * @typedef {object} Count an entry of "counts" in /v1/services
 * @property {string} service
 * @property {number} instances
 * @property {boolean} [withheld]
 * @property {string} [error]
 */

/**
 * Returns the names that have nested services but no instances, and therefore no health. The
 * listing may be filtered, because a search that matches a name also matches the names below it.
 * @param {{services: string[], counts?: Count[]}} listing the response of /v1/services
 * @returns {Set<string>}
 */
export function findDirectories({services, counts = []}) {
  const parents = new Set(services.map((name) => name.split("/").slice(0, -1).join("/")));
  const empty = counts.filter((c) => !c.instances && !c.withheld && !c.error).map((c) => c.service);
  return new Set(empty.filter((name) => parents.has(name)));
}
