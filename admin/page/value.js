// One znode: its value, its versions, and the ways to change it.
import {Refusal, ask, query} from "./ask.js";
import {confirm} from "./dialog.js";
import {download, edit, editor, isOpen} from "./edit.js";
import {mayChange, page} from "./page.js";
import {button, diff, h, more, nothing, problem, soft, when} from "./parts.js";
import {bytes, count, who} from "./text.js";

let shown = {}; // path, znode, log, why; compared: the version whose change is shown, and its diff

const shownVersions = 30;

// load reads a znode, unless somebody has gone elsewhere meanwhile. It returns the znode.
// children holds the parameters of /v1/tree that select its children.
export async function load(path, children = {}) {
  if (shown.path !== path) shown = {path};
  const here = shown;
  try {
    const [znode, log] = await Promise.all([
      ask(query("/v1/tree", {path, ...children})),
      versions(path),
    ]);
    Object.assign(here, {znode, log, why: undefined});
  } catch (why) {
    if (!(why instanceof Refusal)) throw why;
    Object.assign(here, {why, znode: undefined});
    here.log = await versions(path);
  }
  return here.znode;
}

// versions are undefined where the route keeps none, and of what never was.
async function versions(path) {
  try {
    return (await ask(query("/v1/config/log", {path}))).versions;
  } catch (why) {
    if (why instanceof Refusal) return undefined;
    throw why;
  }
}

async function compare(version) {
  const here = shown,
    {path, log} = here;
  if (here.compared?.version === version) {
    here.compared = undefined;
    return page.draw();
  }
  const older = log[log.findIndex((v) => v.version === version) + 1];
  let text = "This is the oldest retained version.\n";
  try {
    if (older)
      text = (await ask(query("/v1/config/diff", {path, from: older.version, to: version}))).diff;
  } catch (why) {
    text = why.message;
  }
  here.compared = {version, text: text || "No differences.\n"};
  page.draw();
}

async function back(version) {
  const {path, log} = shown,
    seen = log[0].version;
  const change = log[0].deleted
    ? {diff: ""}
    : await ask(query("/v1/config/diff", {path, from: seen, to: version}));
  confirm({
    title: `Roll back ${path} to version ${version}?`,
    word: "Roll back",
    body: () => diff(change.diff || (log[0].deleted ? "The znode is recreated.\n" : "No differences.\n")),
    act: async () => {
      const done = await ask(query("/v1/config/rollback", {path, version, seen}), {method: "PUT"});
      return `Rolled back ${path} to version ${version}, saved as version ${done.version}`;
    },
  });
}

function remove() {
  const {path, znode} = shown,
    below = znode.child_count;
  confirm({
    title: `Delete ${path}?`,
    word: "Delete",
    danger: true,
    typed: below ? path.split("/").at(-1) : "",
    body: () => [
      below > 0 &&
        h("p", {}, `This also deletes ${count(below, "child", "children")} and all descendants.`),
      znode.owner &&
        h("p", {}, "This znode is ephemeral. Any lock or registration that uses it is lost."),
      h(
        "p",
        {class: "soft"},
        shown.log ? "You can restore it from the version history." : "This cannot be undone.",
      ),
    ],
    act: async () => {
      const {version, changed_zxid} = znode;
      const values = {path, version, changed_zxid, ...(below && {below: true})};
      await ask(query("/v1/tree", values), {
        method: "DELETE",
        headers: {"Strata-Confirm": "delete"},
      });
      return "Deleted " + path;
    },
  });
}

function history() {
  const {log, compared} = shown;
  return [
    h("h3", {}, "Version history"),
    h(
      "ul",
      {id: "versions", class: "rows"},
      log.slice(0, shownVersions).map((v, i) =>
        h(
          "li",
          {key: v.version},
          h(
            "div",
            {class: "row"},
            h(
              "button",
              {
                type: "button",
                class: "quiet",
                "aria-expanded": String(compared?.version === v.version),
                onClick: () => compare(v.version),
              },
              "version " + v.version,
            ),
            h("span", {class: "wide"}, v.deleted ? "deleted" : v.message || ""),
            soft(who(v.who) || v.member || "", " · ", when(v.time)),
          ),
          compared?.version === v.version &&
            h(
              "div",
              {},
              diff(compared.text),
              mayChange() && i > 0 && !v.deleted && button("Roll back", () => back(v.version)),
            ),
        ),
      ),
    ),
    more(log.length - shownVersions),
  ];
}

// content is the value, or as much of it as is shown.
function content({binary, cut, size, value}) {
  if (binary) return nothing("The value is binary and cannot be displayed.");
  if (!size) return nothing("The value is empty.");
  if (!value) return nothing("The value is too large to display.");
  return [
    h("pre", {id: "value", tabIndex: 0}, value + (cut ? "\n…" : "")),
    cut && nothing(`Showing the first ${bytes(new Blob([value]).size)} of ${bytes(size)}.`),
  ];
}

const permissions = {c: "create", d: "delete", r: "read", w: "write", a: "admin"};

const aclEntry = ({scheme, id, perms}) =>
  h(
    "li",
    {class: "row"},
    h("span", {class: "wide"}, scheme + ":" + (scheme === "digest" ? id.split(":")[0] : id)),
    soft([...perms].map((letter) => permissions[letter]).join(", ") || "none"),
  );

const acl = (entries) => [
  h("h3", {}, "ACL"),
  h("ul", {id: "acl", class: "rows"}, entries.map(aclEntry)),
];

// view shows what load has read.
export function view() {
  const {path, znode, log, why} = shown;
  if (isOpen(path)) return editor();
  if (!znode) return [problem(why), log && history()];
  const version = log?.[0].version ?? znode.version,
    facts = [bytes(znode.size), "version " + version],
    changes = mayChange() && path !== "/";
  if (new Date(znode.changed) > 0) facts.push(when(znode.changed)); // the first never were
  return [
    h(
      "p",
      {class: "soft facts"},
      facts.map((f) => h("span", {}, f)),
      znode.owner && h("span", {}, "ephemeral, owned by session " + znode.owner),
    ),
    content(znode),
    h(
      "p",
      {class: "actions"},
      changes && button("Edit", () => edit(znode, version)),
      znode.size > 0 && button("Download", () => download(path)),
      changes && button("Delete", remove, "danger"),
    ),
    znode.acl && acl(znode.acl),
    log && history(),
  ];
}
