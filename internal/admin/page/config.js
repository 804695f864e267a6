// Configuration: which values have changed last, and releases.
import {ask, query} from "./ask.js";
import {isAgent, link, now, page, seldom, typing} from "./page.js";
import {finder, h, hidden, more, nothing, panel, soft, when} from "./parts.js";
import * as releases from "./releases.js";
import * as value from "./value.js";

export const title = "Config";

const shownValues = 15;

let wanted = "";
let values; // those that have changed last; undefined: not known yet

// Values are below the routes that keep versions. An agent does not know them.
const places = () =>
  isAgent()
    ? ["/config"]
    : (now.status?.routes || []).filter((r) => r.history > 0).map((r) => r.prefix);

const readValues = seldom(3000, async (below, like) => {
  const all = await Promise.all(
    below.map((b) => ask(query("/v1/tree/find", {below: b, like, values: true}))),
  );
  values = {
    znodes: all
      .flatMap((a) => a.znodes)
      .toSorted((a, b) => (a.changed < b.changed ? 1 : -1))
      .slice(0, shownValues),
    count: all.reduce((n, a) => n + a.count, 0),
    hidden: all.reduce((n, a) => n + (a.hidden ?? 0), 0),
    whole: all.every((a) => a.whole),
  };
});

export async function load(place) {
  const one = place.tab === "release";
  await Promise.all([
    readValues(places(), wanted),
    releases.load(one && place.rest),
    !one && place.rest && value.load("/" + place.rest),
  ]);
}

const scope = () => places().join(" or ") || "routes that keep version history";

const search = typing(() => page.look());

export function view(place) {
  return h(
    "div",
    {class: "split"},
    h(
      "div",
      {class: "column"},
      panel(
        "config",
        "Recently changed",
        finder("config-search", "Search values", wanted, (text) => {
          wanted = text;
          search();
        }),
        h(
          "ul",
          {class: "rows"},
          values?.znodes.map((z) =>
            h(
              "li",
              {key: z.path},
              h(
                "a",
                {
                  class: "row",
                  href: link("config", z.path),
                  "aria-current": z.path === "/" + place.rest ? "true" : undefined,
                },
                h("span", {class: "wide"}, z.path),
                soft(when(z.changed)),
              ),
            ),
          ),
        ),
        values && more(values.count - values.znodes.length, "use the search box to find them"),
        hidden(values?.hidden, "znode"),
        values?.whole === false && nothing("The search timed out, so the list is incomplete."),
        isAgent() && nothing("An agent lists only /config. Open a member's console for all routes."),
        values?.whole &&
          !values.count &&
          nothing(`No values under ${scope()}${wanted && " match the search"}.`),
        wanted &&
          h(
            "p",
            {class: "soft"},
            `The search covers the paths of the values under ${scope()}, and not their contents. For other paths, use `,
            h("a", {href: link("znodes")}, "Znodes"),
            ".",
          ),
      ),
      releases.list(),
    ),
    place.tab === "release"
      ? releases.details(place.rest)
      : place.rest && panel("znode", "/" + place.rest, value.view("/" + place.rest)),
  );
}
