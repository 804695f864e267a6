// Releases: how far they are, what they have changed, and the way back.
import {Refusal, ask, askUntilDenied, isTransient} from "./ask.js";
import {confirm} from "./dialog.js";
import {link, mayChange, page, seldom} from "./page.js";
import {button, h, more, nothing, panel, readFailure, soft, state, when} from "./parts.js";
import * as rollout from "./rolloutview.js";
import {count, who} from "./text.js";

let known; // the answer of /v1/config/releases
let release; // the one that is looked at
let failed; // why nothing is known
let limit = 20; // the number of applied releases, and of rolled-back rollouts, in the list

const read = seldom(10000, async () => {
  try {
    [known, failed] = [await askUntilDenied("/v1/config/releases?most=" + limit), undefined];
  } catch (why) {
    if (!(why instanceof Refusal)) throw why;
    [known, failed] = [undefined, why];
  }
});

const at = (name) => "/v1/config/releases/" + encodeURIComponent(name);

// load reads them, and the one of that name.
export async function load(name) {
  if ((failed && isTransient(failed)) || (name && rollout.isUnfinished(release))) read.soon();
  await read(name); // a new name forces a request, because its rollout may have just started
  if (!name) return;
  // Only the list has the rollouts, so without it, a rollout would appear not to exist.
  if (failed && isTransient(failed)) throw failed;
  // A rollout that has completed must not appear to run, even if the user may not read its release.
  if (release?.state && !known?.staged.some((r) => r.name === release.name)) release = undefined;
  try {
    release = known?.staged.find((r) => r.name === name) || (await ask(at(name)));
  } catch (error) {
    if (!isTransient(error)) release = undefined;
    throw error;
  }
  if (rollout.isUnfinished(release)) rollout.loadDiff(release);
}

const kinds = {paused: "warn", back: "warn"};

const standing = (r) =>
  r.state
    ? state(kinds[r.state] || "good", r.state === "back" ? "rolled back" : r.state)
    : r.undone
      ? state("warn", "rolled back")
      : r.undid
        ? soft("rollback of " + r.undid)
        : state("good", "applied");

const changeOf = (c) => (c.deleted ? "deleted" : c.created ? "created" : "version " + c.after);

function confirmRollback() {
  const {name, state, paths, changes} = release;
  const list = paths || changes.map((c) => c.path + (c.created ? " (will be deleted)" : ""));
  confirm({
    title: `Roll back release ${name}?`,
    word: "Roll back",
    body: () => [
      h(
        "p",
        {},
        state
          ? "The rollout stops, and the hosts that received it revert these values:"
          : `${count(list.length, "value")} will revert to the state before this release:`,
      ),
      h(
        "ul",
        {},
        list.map((path) => h("li", {}, path)),
      ),
    ],
    act: async () => {
      const done = await ask(at(name) + "/rollback", {method: "PUT"}).catch(rollout.explainDenial);
      read.soon();
      return "Rolled back " + name + (done.name === name ? "" : ` with release ${done.name}`);
    },
  });
}

const way = (...others) =>
  mayChange()
    ? h("p", {class: "actions"}, ...others, button("Roll back", confirmRollback))
    : nothing(
        `To ${others.length ? "pause, resume or " : ""}roll back this release, sign in with the change role.`,
      );

const head = (r, by) => [
  h("p", {class: "soft facts"}, standing(r), h("span", {}, when(r.time)), h("span", {}, by)),
  r.message && h("p", {}, r.message),
];

const staged = (r) => [
  head(r, r.by),
  h("p", {}, r.why),
  rollout.isUnfinished(r) && way(rollout.renderPauseButton(r, read.soon)),
  h("h3", {}, "Rollout stages"),
  h(
    "ol",
    {class: "rows"},
    [...r.stages, "all hosts"].map((name, i) =>
      h(
        "li",
        {key: name, class: "row"},
        h("span", {class: "wide"}, name),
        i === r.stage ? standing(r) : soft(i < r.stage ? "passed" : "not started"),
      ),
    ),
  ),
  h("h3", {}, "Changes"),
  rollout.renderChanges(r),
  h("h3", {}, "History"),
  h(
    "ul",
    {class: "rows"},
    r.log.map((s) =>
      h("li", {key: s.time, class: "row"}, h("span", {class: "wide"}, s.what), soft(when(s.time))),
    ),
  ),
  r.log.length >= 50 && nothing("The history keeps only its first and last 25 events."),
];

const since = (s) =>
  `${s.path} was modified after this release: it is now ` +
  (s.version < 0 || s.deleted ? "deleted" : "at version " + s.version) +
  (s.who.length ? ", by " + who(s.who) : "") +
  (s.message ? `: ${s.message}` : "");

const applied = (r) => [
  head(r, who(r.who)),
  r.undone && h("p", {}, "The release ", h("a", {href: link("release", r.undone)}, r.undone), " rolled it back."),
  // The values of a rolled-back release are expected to differ.
  !r.undone && r.since.map((s) => h("p", {key: s.path, class: "problem"}, since(s))),
  r.diffs.map((d, i) =>
    h(
      "div",
      {key: d.path},
      h("h3", {}, h("a", {href: link("config", d.path)}, d.path), soft(changeOf(r.changes[i]))),
      rollout.renderValueDiff(r.name, d.diff),
    ),
  ),
  more(r.changes.length - r.diffs.length, rollout.fullDiffHint(r.name)),
  !r.undone && !r.since.length && way(),
];

// details shows the one of that name, once it is read.
export function details(name) {
  return (
    release?.name === name &&
    panel("release", name, release.state ? staged(release) : applied(release))
  );
}

const row = (r) =>
  h(
    "li",
    {key: r.name},
    h(
      "a",
      {class: "row", href: link("release", r.name)},
      h("span", {class: "wide"}, r.name, r.message && soft(" " + r.message)),
      standing(r),
      soft(when(r.time)),
    ),
  );

function showMore() {
  limit += 100;
  read.soon();
  page.look();
}

// Unfinished rollouts come first, and are never omitted.
function renderRows() {
  const shown = [
    ...known.staged.filter(rollout.isUnfinished),
    ...known.staged.filter((r) => !rollout.isUnfinished(r)).slice(0, limit),
    ...known.releases,
  ];
  const omitted = known.staged.length + known.count - shown.length;
  return [
    h("ul", {class: "rows"}, shown.map(row)),
    omitted > 0 && button(`Show more (${count(omitted, "older release")})`, showMore, "quiet"),
  ];
}

export const list = () =>
  panel(
    "releases",
    "Releases",
    readFailure(failed),
    known && renderRows(),
    known &&
      !known.count &&
      !known.staged.length &&
      nothing("No releases yet. A release changes several values atomically."),
  );
