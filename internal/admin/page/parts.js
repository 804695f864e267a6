// Parts that several views show. All that comes from the cluster is text here, never markup.
import {page} from "./page.js";
import {h} from "./preact.js";
import {age, count, span} from "./text.js";

export {h};

// panel is a section with a title. id is for links and for tests.
export const panel = (id, title, ...inside) =>
  h(
    "section",
    {id, class: "panel", "aria-labelledby": id + "-title"},
    h("h2", {id: id + "-title"}, title),
    ...inside,
  );

export const soft = (...inside) => h("span", {class: "soft"}, ...inside);

export const when = (time, suffix = " ago") =>
  h("time", {dateTime: time, title: new Date(time).toLocaleString()}, span(age(time)) + suffix);

// state is a word with a sign of its kind: good, warn or bad.
export const state = (kind, word) => h("span", {class: "state " + kind}, word);

// button says what has gone wrong with what it does.
export const button = (text, act, kind = "") =>
  h(
    "button",
    {
      type: "button",
      class: kind,
      onClick: async (e) => {
        try {
          await act(e);
        } catch (why) {
          page.say(why.message);
        }
      },
    },
    text,
  );

// signInHint states what requires a credential, and offers to sign in.
export const signInHint = (text) =>
  h("p", {class: "soft sign-in-hint"}, text, " ", button("Sign in", page.signIn, "quiet"));

export const problem = (e) => e && h("p", {class: "problem", role: "alert"}, e.message);

// readFailure is like problem, for a request that may only lack a credential.
export const readFailure = (e) =>
  e?.status === 401 ? signInHint("This requires a token.") : problem(e);

export const nothing = (text) => h("p", {class: "soft"}, text);

export const finder = (id, label, value, onInput) =>
  h("input", {
    id,
    type: "search",
    placeholder: label,
    "aria-label": label,
    value,
    spellcheck: false,
    autocomplete: "off",
    onInput: (e) => onInput(e.target.value),
  });

// more says how many of a list are not shown, and how to see them.
export const more = (n, how = "") =>
  n > 0 && h("p", {class: "soft"}, `and ${n.toLocaleString("en")} more${how && ": " + how}`);

// hidden reports how many items a listing skipped because of their ACLs.
export const hidden = (n, what) => n > 0 && nothing(`${count(n, what)} hidden by ACLs.`);

// diff shows a unified diff, without the names of its sides.
export function diff(text) {
  const lines = text
    .replace(/\n$/, "")
    .split("\n")
    .filter((line, i) => !(i < 2 && /^(---|\+\+\+) /.test(line)) && !line.startsWith("\\"));
  return h(
    "pre",
    {class: "diff"},
    lines.map((line) =>
      h("span", {class: {"+": "added", "-": "removed", "@": "soft"}[line[0]] || ""}, line + "\n"),
    ),
  );
}

// bars is a list of names with a bar as long as their part of the greatest. head says what the
// figures are. A row's notes wrap with its name, and its detail has its own line, so the figures
// stay in their columns.
export function bars(head, rows) {
  const most = Math.max(...rows.map((r) => r.part), 1e-9);
  return h(
    "ol",
    {class: "bars"},
    h("li", {key: "", class: "soft head"}, h("span", {class: "figures"}, head)),
    rows.map((r) =>
      h(
        "li",
        {key: r.name},
        h("i", {style: {width: (100 * r.part) / most + "%"}, "aria-hidden": "true"}),
        h(
          "span",
          {class: "label"},
          h(r.href ? "a" : "span", {href: r.href, class: "name"}, r.name),
          h("span", {class: "notes"}, r.notes),
        ),
        h("span", {class: "figures"}, r.figures),
        r.detail && h("span", {class: "detail soft"}, r.detail),
      ),
    ),
  );
}

const longest = 300; // seconds

// chart draws what was measured lately: points of [ms, value].
export function chart(points, label) {
  const end = Date.now(),
    shown = points.filter(([at]) => at >= end - longest * 1000);
  const begin = shown.length ? shown[0][0] : end;
  const most = Math.max(...shown.map(([, value]) => value), 1e-9);
  const x = (at) => ((300 * (at - begin)) / Math.max(1, end - begin)).toFixed(1);
  const y = (value) => (58 - (54 * value) / most).toFixed(1);
  const line = shown.map(([at, value]) => x(at) + "," + y(value));
  if (line.length) line.push("300," + line.at(-1).split(",")[1]);
  return h(
    "svg",
    {
      class: "chart",
      viewBox: "0 0 300 60",
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${label}, in the last ${span((end - begin) / 1000)}`,
    },
    h("polygon", {points: `0,60 ${line.join(" ")} 300,60`}),
    h("polyline", {points: line.join(" ")}),
  );
}
