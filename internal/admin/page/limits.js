// Limits: which clients are held back, and the way to set and remove limits.
import {ask, askUntilDenied, query} from "./ask.js";
import {Coverage} from "./coverage.js";
import {confirm} from "./dialog.js";
import {mayChange, seldom} from "./page.js";
import {button, h, nothing, panel, soft} from "./parts.js";
import {age, bytes, count, few, number, span} from "./text.js";

let limits; // from /v1/limits or /v1/limits/cluster; undefined if they are unknown
let coverage; // undefined if the statistics are those of this process

const read = seldom(1500, async (cluster) => {
  try {
    if (cluster) ({limits, coverage} = await askUntilDenied("/v1/limits/cluster"));
    else [limits, coverage] = [await askUntilDenied("/v1/limits"), undefined];
  } catch (why) {
    if (![404, 501].includes(why.status)) throw why;
    limits = []; // this process has none
  }
});

// load reads the limits, with their statistics at all members if cluster is true.
export const load = (cluster) => read(cluster);

// What a limit can be for. A target has some of these.
const whom = ["client", "session", "identity", "tag", "path", "op"];

const target = (l) => Object.fromEntries(whom.filter((k) => l[k]).map((k) => [k, l[k]]));

const name = (of) =>
  Object.entries(target(of))
    .map(([k, v]) => `${k} ${v}`)
    .join(", ");

const bounds = (l) =>
  [
    l.rate && `${l.rate} request${l.rate === 1 ? "" : "s"}/s`,
    l.bytes && bytes(l.bytes) + "/s",
    l.concurrent && count(l.concurrent, "concurrent request"),
    l.watches && count(l.watches, "watch", "watches"),
    l.sessions && count(l.sessions, "session"),
  ]
    .filter(Boolean)
    .join(", ");

const times = {"15m": "15 minutes", "1h": "1 hour", "24h": "1 day", "": "Until removed"};

// isHere tells whether a limit for these requests is one for this page, too.
const isHere = (of) =>
  !of.tag &&
  /^(127\.|::1$)/.test(of.client || "") &&
  ["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);

// set asks for a limit. asks is how many requests a second come now; undefined: it is not known.
function set(of, asks) {
  const wanted = {rate: "10", for: "1h"};
  const field = (key) => (e) => {
    wanted[key] = e.target.value;
  };
  confirm({
    title: `Set a rate limit for ${name(of)}?`,
    word: "Set limit",
    body: () => [
      h(
        "p",
        {},
        "Each member and agent delays requests that exceed the limit. Sessions stay alive.",
      ),
      isHere(of) && nothing("The console uses the same address and may be throttled too."),
      h(
        "label",
        {},
        "Requests per second" + (asks === undefined ? "" : ` (currently ${few(asks)})`),
        h("input", {
          id: "limit-rate",
          type: "number",
          min: 0.001,
          step: "any",
          required: true,
          value: wanted.rate,
          onInput: field("rate"),
        }),
      ),
      h(
        "label",
        {},
        "Duration",
        h(
          "select",
          {id: "limit-for", onChange: field("for")},
          Object.entries(times).map(([value, text]) =>
            h("option", {value, selected: value === wanted.for}, text),
          ),
        ),
      ),
    ],
    act: async () => {
      const l = await ask(query("/v1/limits", {...target(of), ...wanted}), {method: "PUT"});
      read.soon();
      return `Limited ${name(l)} to ${bounds(l)}`;
    },
  });
}

function remove(l) {
  confirm({
    title: `Remove the rate limit for ${name(l)}?`,
    word: "Remove limit",
    body: () => h("p", {}, `Matching clients will no longer be limited to ${bounds(l)}.`),
    act: async () => {
      await ask(query("/v1/limits", target(l)), {method: "DELETE"});
      read.soon();
      return `Removed the rate limit for ${name(l)}`;
    },
  });
}

// way offers a limit for who is named in a table or in advice, or tells that there is one. who is a
// name, if there are several.
export function way(of, asks, who = "") {
  const held = limits?.some((l) => whom.every((k) => !l[k] || l[k] === of[k]));
  if (held) return soft(`(${who}${who && " "}rate-limited)`);
  return mayChange() && button(("Limit " + who).trim(), () => set(of, asks), "quiet");
}

function throttled(l) {
  const usage = l.cluster || l,
    here = coverage?.scope === "cluster" ? "" : " here";
  if (!usage.held) return "no requests throttled" + here;
  const members = (usage.members || [])
    .filter((m) => m.member && m.held)
    .map((m) => `${m.member}: ${number(m.held)}`);
  return (
    `${count(usage.held, "request")} throttled${members.length ? ` (${members.join(", ")})` : here}` +
    `, mean delay ${number(usage.held_ms / usage.held)} ms`
  );
}

const agentsNote = "Requests that an agent throttles are counted only in that agent's console.";

const row = (l) =>
  h(
    "li",
    {key: name(l), class: "row"},
    h(
      "span",
      {class: "wide"},
      h("strong", {}, name(l)),
      soft(` ${bounds(l)}`, l.until && `, expires in ${span(-age(l.until))}`),
    ),
    soft(throttled(l)),
    mayChange() && button("Remove", () => remove(l)),
  );

export const list = () =>
  limits &&
  panel(
    "limits",
    "Rate limits",
    limits.length
      ? h("ul", {class: "rows"}, limits.map(row))
      : nothing(
          "No rate limits are set." +
            (mayChange() ? " To throttle a client, click Limit in a table below." : ""),
        ),
    !mayChange() && nothing("To set or remove a limit, sign in with the change role."),
    limits.length > 0 &&
      coverage?.scope === "cluster" &&
      h(Coverage, {id: "limits-coverage", of: coverage, notes: [agentsNote]}),
  );
