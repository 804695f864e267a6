// The Shards tab: the groups, and the instances, errors, moves and owners of the selected one.
import {ask, query} from "./ask.js";
import {shorten} from "./longlist.js";
import {link, page, seldom} from "./page.js";
import {finder, h, hidden, nothing, panel, soft, state} from "./parts.js";

export const title = "Shards";

const maxRows = 100;
const kinds = {
  active: "good",
  draining: "warn",
  drained: "warn",
  absent: "warn",
  superseded: "warn",
  unhealthy: "bad",
  stalled: "bad",
};

let groups; // the paths from /v1/shards
let omitted = {}; // its fields "hidden" and "note"
let loaded; // the path and status of the group that was read last
let filter = "";

const selected = (place) => (place.rest ? "/" + place.rest : groups?.[0]);

const readGroups = seldom(5000, async () => {
  ({groups, ...omitted} = await ask("/v1/shards"));
});

const readStatus = seldom(3000, async (path) => {
  loaded = {path, status: await ask(query("/v1/shards", {path}))};
});

export async function load(place) {
  await readGroups();
  if (selected(place)) await readStatus(selected(place));
}

const row = (name, ...details) =>
  h("li", {class: "row"}, h("span", {class: "wide"}, name), ...details);

function list(heading, items, show) {
  const shown = shorten(`${heading} of ${loaded.path}`, items, maxRows, "row");
  return [
    h("h3", {}, heading),
    items.length ? h("ul", {class: "rows"}, shown.items.map(show)) : nothing("None."),
    shown.button,
  ];
}

const instance = (i) =>
  row(
    i.name,
    soft(
      [
        i.zone,
        `weight ${i.weight}`,
        `${i.primaries} primary`,
        `${i.secondaries} secondary`,
        i.max_copies && `at most ${i.max_copies} copies`,
      ]
        .filter(Boolean)
        .join(" · "),
    ),
    state(kinds[i.state], i.state),
  );

const move = (m) =>
  row(
    `Shard ${m.shard}: ${m.role} ${m.from ? `from ${m.from} ` : ""}to ${m.to}`,
    soft(`${m.step} · ${m.reason}`),
  );

const shortage = (s) => row(`Shard ${s.shard}`, soft(s.reason + (s.from ? ` of ${s.from}` : "")));

const failure = (e) => row(`Shard ${e.shard}: ${e.message}`, soft(`${e.instance} · ${e.callback}`));

const secondaries = (r) => (r.secondaries || []).map((s) => s.name);

const route = (r) =>
  row(
    `Shard ${r.shard}`,
    r.token ? h("span", {title: "token " + r.token}, r.primary?.name) : state("bad", "no primary"),
    r.secondaries && soft("secondaries: " + secondaries(r).join(", ")),
  );

const matches = (r) =>
  !filter ||
  String(r.shard) === filter ||
  [r.primary?.name || "", ...secondaries(r)].some((name) => name.includes(filter));

function group({path, status}) {
  return panel(
    "shard-group",
    path,
    list("Instances", status.instances, instance),
    status.errors && list("Errors", status.errors, failure),
    status.errors && nothing("Each instance reports only its recent errors."),
    status.shortages && list("Blocked by MaxCopies", status.shortages, shortage),
    list("Pending moves", status.moves, move),
    list("Owners", status.routes.filter(matches), route),
  );
}

export function view(place) {
  return [
    panel(
      "shards",
      "Shard groups",
      h(
        "ul",
        {class: "rows"},
        groups?.map((path) => row(h("a", {href: link("shards", path)}, path))),
      ),
      groups?.length === 0 && nothing("No shard group with running instances was found."),
      hidden(omitted.hidden, "znode"),
      omitted.note && nothing(omitted.note),
      loaded &&
        finder("shard-search", "Find a shard by number or owner", filter, (text) => {
          filter = text;
          page.draw();
        }),
    ),
    loaded && loaded.path === selected(place) && group(loaded),
  ];
}
