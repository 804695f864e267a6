// @ts-check
// The diff of a rollout, and the controls that pause and resume it.
import {Refusal, ask} from "./ask.js";
import {confirm} from "./dialog.js";
import {isAgent, link, page} from "./page.js";
import {button, diff, h, nothing, problem, soft} from "./parts.js";

/** @typedef {{name: string, state: string, time: string, paths: string[]}} Rollout */

/**
 * @typedef {object} Change An element of a rollout's diff.
 * @property {string} path
 * @property {string} diff
 * @property {boolean} [created]
 * @property {boolean} [deleted]
 * @property {boolean} [denied]
 */

/**
 * How long to wait before fetching an incomplete diff again, in milliseconds. A protected value is
 * unreadable until the leader has copied its ACL. A complete diff does not change, because a
 * write to one of its paths ends the rollout.
 */
const retryDelay = 5000;

/** @type {{key: string, retryAt: number, changes?: Change[], error?: unknown} | undefined} */
let loaded;

/** @param {Rollout} rollout */
const keyOf = (rollout) => rollout.name + " " + rollout.time;

/** @type {(rollout: Rollout, action: string) => string} */
const urlOf = (rollout, action) =>
  `/v1/config/releases/${encodeURIComponent(rollout.name)}/${action}`;

/** @param {{state?: string} | undefined} release A rollout or an applied release. */
export const isUnfinished = (release) => Boolean(release?.state) && release?.state !== "back";

/**
 * Fetches an unfinished rollout's diff if necessary, and redraws the page. It never rejects.
 * @param {Rollout} rollout
 */
export async function loadDiff(rollout) {
  if (loaded?.key !== keyOf(rollout)) loaded = {key: keyOf(rollout), retryAt: 0};
  const entry = loaded; // a late response must not reach another rollout
  if (Date.now() < entry.retryAt) return;

  entry.retryAt = Infinity;
  try {
    entry.changes = (await ask(urlOf(rollout, "diff"))).diffs;
    entry.error = undefined;
  } catch (error) {
    entry.error = error;
  }
  if (entry.error || entry.changes?.some((c) => c.denied)) entry.retryAt = Date.now() + retryDelay;
  page.draw();
}

/** @param {string} name The name of a release. */
export const fullDiffHint = (name) => `run "strata config release diff ${name}"`;

/**
 * Renders the diff of one value, and reports if the server has truncated it.
 * @param {string} name The name of the release.
 * @param {string} text
 */
export const renderValueDiff = (name, text) => [
  diff(text || "No differences.\n"),
  text.endsWith("\n...\n") && nothing(`This diff is truncated: ${fullDiffHint(name)}.`),
];

/** @param {string} path */
const renderPath = (path) => h("a", {class: "wide", href: link("config", path)}, path);

/**
 * @param {string} name The name of the release.
 * @param {Change} change
 */
const renderChange = (name, change) =>
  h(
    "li",
    {key: change.path},
    h(
      "p",
      {class: "row"},
      renderPath(change.path),
      soft(change.deleted ? "deleted" : change.created ? "created" : ""),
    ),
    change.denied
      ? nothing(
          "An ACL hides this value from you. To see it, sign in to a member's console with the change role.",
        )
      : renderValueDiff(name, change.diff),
  );

/**
 * Renders every path of a rollout, with its diff if that is available.
 * @param {Rollout} rollout
 */
export function renderChanges(rollout) {
  const entry = isUnfinished(rollout) && loaded?.key === keyOf(rollout) ? loaded : undefined;
  const changes = entry?.changes || [];
  const rest = rollout.paths.slice(changes.length);
  return [
    problem(entry?.error),
    !isUnfinished(rollout) && nothing("There is no diff: the rollback discarded the new values."),
    entry?.changes &&
      rest.length > 0 &&
      nothing(`Only the first ${changes.length} diffs are shown: ${fullDiffHint(rollout.name)}.`),
    h(
      "ul",
      {id: "changes"},
      changes.map((change) => renderChange(rollout.name, change)),
      rest.map((path) => h("li", {key: path, class: "row"}, renderPath(path))),
    ),
  ];
}

/**
 * Rethrows the error of a change, and adds the remedy if an ACL has denied it to an agent.
 * @param {unknown} error
 * @returns {never}
 */
export function explainDenial(error) {
  if (error instanceof Refusal && error.status === 403 && isAgent()) {
    error.message += ". This console has only the agent's permissions: use the console of a member.";
  }
  throw error;
}

const pause = {
  action: "pause",
  word: "Pause",
  done: "Paused",
  effect:
    "Hosts that have the new values keep them, and no further hosts receive them. Their health is not checked until you resume the rollout.",
};

const resume = {
  action: "resume",
  word: "Resume",
  done: "Resumed",
  effect:
    "The current stage starts again. If its hosts stay healthy, the rollout continues until all hosts have the new values.",
};

/**
 * Renders the button that pauses an unfinished rollout, or resumes a paused one.
 * @param {Rollout} rollout
 * @param {() => void} onChange Called after the rollout's state has changed.
 */
export function renderPauseButton(rollout, onChange) {
  const {action, word, done, effect} = rollout.state === "paused" ? resume : pause;
  return button(word, () =>
    confirm({
      title: `${word} the rollout of ${rollout.name}?`,
      word,
      body: () => h("p", {}, effect),
      act: async () => {
        await ask(urlOf(rollout, action), {method: "PUT"}).catch(explainDenial);
        onChange();
        return `${done} the rollout of ${rollout.name}`;
      },
    }),
  );
}
