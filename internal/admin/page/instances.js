// @ts-check
// Displays and searches the attributes of service instances. Both use the form NAME=VALUE, so any
// displayed attribute works as a search.
import {h, soft} from "./parts.js";

/**
 * @typedef {object} Instance an entry of "instances" in /v1/services/NAME
 * @property {string} id
 * @property {string} address
 * @property {string} state
 * @property {number} weight
 * @property {string} [version]
 * @property {string} [zone]
 * @property {Record<string, number>} [ports]
 * @property {Record<string, string>} [metadata]
 */

/** @param {Record<string, string | number | undefined>} [values] */
const formatPairs = (values = {}) =>
  Object.entries(values)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${value}`);

/** @param {Instance} instance */
const groupAttributes = ({version, zone, weight, ports, metadata}) => [
  {label: "", pairs: formatPairs({version, zone, weight})},
  {label: "Ports", pairs: formatPairs(ports)},
  {label: "Metadata", pairs: formatPairs(metadata)},
];

/**
 * Returns the instances that match every word of the search, ignoring case. NAME=VALUE must be the
 * beginning of an attribute, and must equal it if any instance has exactly that attribute, so that
 * weight=1 does not find weight=10. Other words can occur anywhere.
 * @param {Instance[]} instances
 * @param {string} search
 */
export function filterInstances(instances, search) {
  const words = search.toLowerCase().match(/\S+/g);
  if (!words) return instances;
  const terms = instances.map((i) => {
    const pairs = groupAttributes(i).flatMap((group) => group.pairs);
    return [i.id, i.address, i.state, ...pairs].join(" ").toLowerCase().split(/\s+/);
  });
  const known = new Set(terms.flat());

  /** @type {(term: string, word: string) => boolean} */
  const matches = (term, word) => {
    if (!word.includes("=")) return term.includes(word);
    return known.has(word) ? term === word : term.startsWith(word);
  };
  return instances.filter((_, n) =>
    words.every((word) => terms[n].some((term) => matches(term, word))),
  );
}

const lineStyle = {
  flexBasis: "100%",
  columnGap: "0.8rem",
  paddingLeft: "1rem",
  fontSize: "0.85rem",
  overflowWrap: "anywhere",
};

/**
 * Renders an instance's attributes as further lines of its row.
 * @param {Instance} instance
 */
export const renderAttributes = (instance) =>
  groupAttributes(instance)
    .filter(({pairs}) => pairs.length > 0)
    .map(({label, pairs}) =>
      h("div", {class: "facts", style: lineStyle}, [
        label && soft(label),
        pairs.map((pair) => h("span", {}, pair)),
      ]),
    );
