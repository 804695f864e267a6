// @ts-check
// Shortens long lists, with a button that counts the omitted items and reveals them.
import {page} from "./page.js";
import {button} from "./parts.js";
import {count, number} from "./text.js";

/** The number of items that one click reveals. It keeps redrawing fast. */
const step = 500;

/**
 * The lengths to which the user has expanded lists, by key.
 * @type {Map<string, number>}
 */
const lengths = new Map();

/**
 * Returns the items to display, and a button if there are more.
 * @template T
 * @param {string} key identifies the list across redraws
 * @param {T[]} items
 * @param {number} initial the length before the first click
 * @param {string} noun names one item
 */
export function shorten(key, items, initial, noun) {
  const length = lengths.get(key) ?? initial;
  const omitted = items.length - length;
  const label = `Show ${omitted > step ? number(step) + " of " : ""}${count(omitted, "more " + noun)}`;
  const expand = () => {
    lengths.set(key, length + step);
    page.draw();
  };
  return {items: items.slice(0, length), button: omitted > 0 && button(label, expand, "quiet")};
}
