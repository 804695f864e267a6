// The tree of all znodes, with search.
import {ask, query} from "./ask.js";
import {create} from "./edit.js";
import {link, now, page, typing} from "./page.js";
import {pager, savePosition, savedPosition} from "./paging.js";
import {button, finder, h, hidden, more, nothing, panel, when} from "./parts.js";
import * as value from "./value.js";
import {tierBadge} from "./znodetier.js";

export const title = "Znodes";

const shownNames = 200;
let visited; // the place to which the following state belongs
let znode; // where one is
let cursors = []; // the last child name of each page before the current one
let wanted = ""; // what is searched below it
let found; // the answer of the search; undefined: there is none yet
let failed; // why there is none

const pathOf = (place) => "/" + place.rest;

// enter restores the page and the search after a navigation.
function enter(place) {
  if (place === visited) return;
  visited = place;
  znode = found = failed = undefined;
  ({cursors, search: wanted} = savedPosition());
  if (wanted) search();
}

export async function load(place) {
  if (place !== now.place) return;
  enter(place);
  const pages = cursors;
  const read = await value.load(pathOf(place), {limit: shownNames, after: pages.at(-1) ?? ""});
  if (place === now.place && pages === cursors) znode = read && {...read, cursors};
}

function turnTo(pages) {
  cursors = pages;
  savePosition({cursors, search: wanted});
  document.getElementById("pages").scrollIntoView({block: "nearest"});
  page.look();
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
          tierBadge(z.tier),
        ),
      ),
    ),
    more(found.count - found.znodes.length, "refine the search to find them"),
    hidden(found.hidden, "znode"),
    !found.whole && nothing("The search timed out, so the results are incomplete."),
    found.whole && !found.count && nothing("No znodes match the search."),
  ];
}

const child = ({path, tier, child_tiers: others = {}}, name) =>
  h(
    "a",
    {class: "row", href: link("znodes", join(path, name))},
    h("span", {class: "wide"}, name),
    tierBadge(Object.hasOwn(others, name) ? others[name] : tier),
  );

const children = (z) => [
  pager("pages", z, z.cursors, turnTo),
  h(
    "ul",
    {id: "children", class: "rows"},
    z.children.map((name) => h("li", {key: name}, child(z, name))),
  ),
  pager("pages-bottom", z, z.cursors, turnTo),
  !z.child_count && nothing("This znode has no children."),
];

export function view(place) {
  enter(place);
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
        savePosition({cursors, search: wanted});
        page.draw();
        if (text) search();
      }),
      value.maySave(path) && !znode?.owner && button("Create child znode", () => create(path)),
      wanted ? results() : znode && children(znode),
    ),
    panel("znode", path, value.view(path)),
  );
}
