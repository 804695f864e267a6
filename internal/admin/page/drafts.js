// @ts-check
// The open editors. Each znode has its own, so that starting an edit never discards another.
import {link} from "./page.js";
import {h} from "./parts.js";

/**
 * @typedef {object} Draft
 * @property {string} path
 * @property {string} [below] For a new znode, the znode on whose page the editor was opened.
 * @property {string} [text] Undefined if the value can be replaced only by a file.
 * @property {string} [was] The text when the editor was opened.
 * @property {File} [file]
 * @property {string} message
 */

/**
 * The drafts, by the path of the page that shows them.
 * @type {Map<string, Draft>}
 */
export const drafts = new Map();

/** @param {Draft} draft */
export const hasInput = ({path, below, text, was, file, message}) =>
  text !== was || Boolean(file || message) || Boolean(below && path !== below.replace(/\/?$/, "/"));

export const unsavedDrafts = () => [...drafts.values()].filter(hasInput);

/**
 * Links to the unsaved drafts that the current page does not show.
 * @param {{tab: string, rest: string}} place
 */
export function renderOtherDrafts({tab, rest}) {
  const shown = tab === "znodes" || (tab === "config" && rest) ? "/" + rest : undefined;
  const links = unsavedDrafts()
    .filter(({path, below}) => (below ?? path) !== shown)
    .map(({path, below}) => [" ", h("a", {href: link("znodes", below ?? path)}, path)]);
  return links.length > 0 && h("p", {id: "drafts", class: "caution"}, ["Unsaved edits:", links]);
}
