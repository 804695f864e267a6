// Releases: how far they are, what they have changed, and the way back.
import {Refusal, ask} from "./ask.js";
import {confirm} from "./dialog.js";
import {link, mayChange, seldom} from "./page.js";
import {button, diff, h, more, nothing, panel, problem, soft, state, when} from "./parts.js";
import {count, who} from "./text.js";

let known; // the answer of /v1/config/releases
let release; // the one that is looked at
let failed; // why nothing is known

const read = seldom(10000, async () => {
  try {
    [known, failed] = [await ask("/v1/config/releases?most=20"), undefined];
  } catch (why) {
    if (!(why instanceof Refusal)) throw why;
    failed = why;
  }
});

const at = (name) => "/v1/config/releases/" + encodeURIComponent(name);

// load reads them, and the one of that name.
export async function load(name) {
  await read();
  if (name) release = known?.staged.find((r) => r.name === name) || (await ask(at(name)));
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
  const list = paths || changes.map((c) => c.path);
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
      const done = await ask(at(name) + "/rollback", {method: "PUT"});
      read.soon();
      return "Rolled back " + name + (done.name === name ? "" : ` with release ${done.name}`);
    },
  });
}

const way = () => h("p", {class: "actions"}, button("Roll back", confirmRollback));

const head = (r, by) => [
  h("p", {class: "soft facts"}, standing(r), h("span", {}, when(r.time)), h("span", {}, by)),
  r.message && h("p", {}, r.message),
];

const staged = (r) => [
  head(r, r.by),
  h("p", {}, r.why),
  h("h3", {}, "Rollout stages"),
  h(
    "ol",
    {class: "rows"},
    [...r.stages, "all hosts"].map((name, i) =>
      h("li", {key: name, class: "row"}, i === r.stage ? state("good", name) : soft(name)),
    ),
  ),
  h("h3", {}, "Values"),
  h(
    "ul",
    {class: "rows"},
    r.paths.map((path) => h("li", {key: path}, h("a", {href: link("config", path)}, path))),
  ),
  h("h3", {}, "History"),
  h(
    "ul",
    {class: "rows"},
    r.log.map((s) =>
      h("li", {key: s.time, class: "row"}, h("span", {class: "wide"}, s.what), soft(when(s.time))),
    ),
  ),
  mayChange() && r.state !== "back" && way(),
];

const since = (s) =>
  `${s.path} was modified after this release: it is now ` +
  (s.version < 0 || s.deleted ? "deleted" : "at version " + s.version) +
  (s.who.length ? ", by " + who(s.who) : "") +
  (s.message ? `: ${s.message}` : "");

const applied = (r) => [
  head(r, who(r.who)),
  r.since.map((s) => h("p", {key: s.path, class: "problem"}, since(s))),
  r.diffs.map((d, i) =>
    h(
      "div",
      {key: d.path},
      h("h3", {}, h("a", {href: link("config", d.path)}, d.path), soft(changeOf(r.changes[i]))),
      diff(d.diff || "No differences.\n"),
    ),
  ),
  more(r.changes.length - r.diffs.length),
  mayChange() && !r.undone && !r.since.length && way(),
];

// details shows the one of that name, once it is read.
export const details = (name) =>
  release?.name === name &&
  panel("release", name, release.state ? staged(release) : applied(release));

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

export const list = () =>
  panel(
    "releases",
    "Releases",
    problem(failed),
    known && h("ul", {class: "rows"}, [...known.staged, ...known.releases].map(row)),
    known && more(known.count - known.releases.length),
    known &&
      !known.count &&
      !known.staged.length &&
      nothing("No releases yet. A release changes several values atomically."),
  );
