// @ts-check
// Warnings about a change to a value: it rolls back a rollout, deletes a held lock or breaks JSON.
import {ask, query} from "./ask.js";
import {link, page, seldom} from "./page.js";
import {h} from "./parts.js";
import {jsonError} from "./valuetext.js";

/** @typedef {{name: string, state: string, paths: string[]}} Rollout */

const refreshMillis = 5000;

/** @type {Rollout[]} */
let unfinished = [];

/** @param {...unknown} content */
const warning = (...content) => h("p", {class: "caution"}, content);

async function readRollouts() {
  /** @type {{staged: Rollout[]}} */
  const {staged} = await ask("/v1/config/releases?most=1");
  unfinished = staged.filter((rollout) => rollout.state !== "back");
}

/**
 * Updates the rollouts in the background, because their listing needs a quorum and a value may not.
 * A failure keeps the previous listing; rolloutWarnings reports it before any change.
 */
export const refreshRollouts = seldom(refreshMillis, () => {
  readRollouts().then(page.draw, () => undefined);
});

/**
 * Names the unfinished rollouts that change path.
 * @param {string} path
 */
export const rolloutNotices = (path) =>
  unfinished
    .filter(({paths}) => paths.includes(path))
    .map(({name, state}) =>
      warning(
        "This value is part of the rollout ",
        h("a", {href: link("release", name)}, name),
        ` (${state}), so some hosts may use a newer value. Saving it rolls back the whole rollout.`,
      ),
    );

/**
 * Reads the current rollouts, and returns a warning for each that a change to path rolls back.
 * @param {string} path
 * @param {{recursive?: boolean}} options recursive includes the descendants of path
 */
export async function rolloutWarnings(path, {recursive} = {}) {
  try {
    await readRollouts();
  } catch (error) {
    const {message} = /** @type {Error} */ (error);
    return [warning(`Could not check whether this change affects a rollout: ${message}`)];
  }
  return unfinished
    .filter(({paths}) => paths.some((p) => p === path || (recursive && p.startsWith(path + "/"))))
    .map(({name}) => warning(`This change rolls back the rollout ${name} on all hosts.`));
}

/**
 * Warns if a recursive delete of path would remove a contender of a held lock.
 * @param {string} path
 * @param {boolean} ephemeral path may itself be a contender, whose parent is the lock
 */
export async function lockWarning(path, ephemeral) {
  const like = ephemeral ? path.slice(0, path.lastIndexOf("/")) : path;
  try {
    /** @type {{locks: {path: string}[]}} */
    const {locks} = await ask(query("/v1/locks", {like}));
    const held = locks.find((l) => l.path === like || l.path.startsWith(path + "/"));
    return (
      held &&
      warning(
        `The lock ${held.path} is held. Its holder may not notice a deletion, so the lock can then have two holders. To free it safely, use "End session" on the Locks page.`,
      )
    );
  } catch (error) {
    const {message} = /** @type {Error} */ (error);
    return warning(`Could not check whether this deletes a held lock: ${message}`);
  }
}

/**
 * Warns if valid JSON is replaced by anything else. An undefined value is not UTF-8.
 * @param {string | undefined} before
 * @param {string | undefined} after
 */
export function jsonWarning(before, after) {
  // A byte-order mark is valid only if the value's readers already accept one.
  const bom = "\uFEFF";
  if (before?.startsWith(bom)) {
    before = before.slice(1);
    if (after?.startsWith(bom)) after = after.slice(1);
  }
  const error = !jsonError(before) && jsonError(after);
  return error && warning(`This replaces valid JSON with invalid JSON: ${error}`);
}
