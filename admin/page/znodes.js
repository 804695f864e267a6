// The tree of all znodes, with search.
import {ask, query} from "./ask.js";
import {create} from "./edit.js";
import {link, mayChange, now, page, typing} from "./page.js";
import {button, finder, h, hidden, more, nothing, panel, when} from "./parts.js";
import * as value from "./value.js";

export const title = "Znodes";

const shownNames = 200;
let znode; // where one is
let cursors = []; // the last child name of each page before the current one
let wanted = ""; // what is searched below it
let found; // the answer of the search; undefined: there is none yet
let failed; // why there is none

const pathOf = (place) => "/" + place.rest;

export async function load(place) {
  const path = pathOf(place);
  if (znode?.path !== path) [znode, wanted, found, cursors] = [undefined, "", undefined, []];
  const pages = cursors;
  const read = await value.load(path, {limit: shownNames, after: pages.at(-1) ?? ""});
  if (pathOf(now.place) === path && pages === cursors) znode = read;
}

async function turnTo(pages) {
  cursors = pages;
  await load(now.place);
  page.draw();
}

function pager(z) {
  const before = z.child_offset ?? 0,
    last = before + z.children.length;
  if (!cursors.length && last === z.child_count) return undefined;
  const [from, to, all] = [before + 1, last, z.child_count].map((n) => n.toLocaleString("en"));
  const earlier = cursors;
  return h(
    "nav",
    {id: "pages", class: "row", "aria-label": "Pages of children"},
    h("span", {class: "soft wide"}, last > before ? `${from}–${to} of ${all}` : "No more children."),
    earlier.length > 0 && button("Previous", () => turnTo(earlier.slice(0, -1))),
    last < z.child_count && button("Next", () => turnTo([...earlier, z.children.at(-1)])),
  );
}

const search = typing(async () => {
  const like = wanted,
    below = pathOf(now.place);
  try {
    const answer = await ask(query("/v1/tree/find", {below, like}));
    if (like === wanted && below === pathOf(now.place)) [found, failed] = [answer, undefined];
  } catch (why) {
    failed = why;
  }
  page.draw();
});

function way(path) {
  const names = path.split("/").filter(Boolean);
  return h(
    "nav",
    {id: "way", "aria-label": "Path"},
    ["/", ...names].map((name, i) =>
      h(
        "a",
        {
          href: link("znodes", names.slice(0, i).join("/")),
          "aria-current": i === names.length ? "location" : undefined,
        },
        name,
      ),
    ),
  );
}

const join = (path, name) => (path === "/" ? "" : path) + "/" + name;

function results() {
  if (failed) return nothing(failed.message);
  if (!found) return nothing("Searching…");
  return [
    h(
      "ul",
      {id: "found", class: "rows"},
      found.znodes.map((z) =>
        h(
          "li",
          {key: z.path, class: "row"},
          h("a", {class: "wide", href: link("znodes", z.path)}, z.path),
          h("span", {class: "soft"}, new Date(z.changed) > 0 && when(z.changed)),
        ),
      ),
    ),
    more(found.count - found.znodes.length, "refine the search to find them"),
    hidden(found.hidden, "znode"),
    !found.whole && nothing("The search timed out, so the results are incomplete."),
    found.whole && !found.count && nothing("No znodes match the search."),
  ];
}

const children = (z) => [
  h(
    "ul",
    {id: "children", class: "rows"},
    z.children.map((name) =>
      h("li", {key: name}, h("a", {class: "row", href: link("znodes", join(z.path, name))}, name)),
    ),
  ),
  pager(z),
  !z.child_count && nothing("This znode has no children."),
];

export function view(place) {
  const path = pathOf(place);
  return h(
    "div",
    {class: "split"},
    panel(
      "tree",
      "Znodes",
      way(path),
      finder("search", "Search under " + path, wanted, (text) => {
        [wanted, found] = [text, undefined];
        page.draw();
        if (text) search();
      }),
      wanted ? results() : znode && children(znode),
      mayChange() && button("Create child znode", () => create(path)),
    ),
    panel("znode", path, value.view()),
  );
}
