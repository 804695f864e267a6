// @ts-check
// The position in a list of children. The browser's history entry stores it, so that Back, Forward
// and a reload return to the same page and search.
import {identityOf, now} from "./page.js";
import {h} from "./parts.js";
import {number} from "./text.js";

/**
 * @typedef {object} Position
 * @property {string[]} cursors the last child name of each page before the current one
 * @property {string} search
 */

/**
 * Returns the position of this history entry, unless another identity has saved it.
 * @returns {Position}
 */
export const savedPosition = () =>
  history.state?.owner === identityOf(now.access) ? history.state.children : {cursors: [], search: ""};

/** @param {Position} position */
export const savePosition = (position) =>
  history.replaceState({owner: identityOf(now.access), children: position}, "");

/**
 * Returns the paging controls, unless all children fit on one page.
 * @param {string} id
 * @param {{children: string[], child_count: number, child_offset?: number}} znode
 * @param {string[]} cursors those with which znode was read
 * @param {(cursors: string[]) => void} turnTo
 */
export function pager(id, znode, cursors, turnTo) {
  const {children, child_count: total, child_offset: offset = 0} = znode;
  const end = offset + children.length;
  if (!cursors.length && end === total) return undefined;

  /** @type {(label: string, enabled: boolean, target: string[]) => unknown} */
  const control = (label, enabled, target) =>
    h("button", {disabled: !enabled, onClick: () => turnTo(target)}, label);
  const range = `${number(offset + 1)}–${number(end)} of ${number(total)}`;
  return h("nav", {id, class: "row", "aria-label": "Pages of children"}, [
    h("span", {class: "soft wide"}, children.length ? range : "No more children."),
    h("span", {class: "actions"}, [
      control("First", cursors.length > 0, []),
      control("Previous", cursors.length > 0, cursors.slice(0, -1)),
      control("Next", end < total, [...cursors, ...children.slice(-1)]),
    ]),
  ]);
}
