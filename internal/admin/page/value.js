// One znode: its value, its versions, and the ways to change it.
import {NoResponse, Refusal, ask, patient, query} from "./ask.js";
import {confirm} from "./dialog.js";
import {download, edit, editor, isOpen} from "./edit.js";
import {endSessionButton} from "./endsession.js";
import {mayChange, now, page} from "./page.js";
import {button, diff, h, nothing, readFailure, soft, when} from "./parts.js";
import {Preview} from "./preview.js";
import {bytes, count, who} from "./text.js";
import {lockWarning, refreshRollouts, rolloutNotices, rolloutWarnings} from "./valuewarnings.js";
import {nearestContract, saveRestriction, tierSummary} from "./znodetier.js";

let shown = {}; // path, znode, log, logUnavailable, why; compared: the shown version and its diff

const versionsPerStep = 200; // a route can keep 10,000, which are slow to draw

// load reads a znode, unless somebody has gone elsewhere meanwhile. It returns the znode.
// children holds the parameters of /v1/tree that select its children.
export async function load(path, children = {}) {
  if (shown.path !== path) shown = {path, preview: new Preview(path)};
  const here = shown;
  try {
    const [znode, history] = await Promise.all([
      ask(query("/v1/tree", {path, ...children})),
      versions(path),
    ]);
    await here.preview.load(znode);
    Object.assign(here, history, {znode, contract: znode, why: undefined});
  } catch (why) {
    if (!(why instanceof Refusal)) throw why;
    if (why.status === 404) here.contract ??= await nearestContract(path);
    Object.assign(here, {why, znode: undefined});
    Object.assign(here, await versions(path));
  }
  if (here.contract?.conditional) refreshRollouts(path);
  return here.znode;
}

// maySave reports whether to offer Edit and Create at path, once load has read it.
export const maySave = (path) =>
  mayChange() &&
  shown.path === path &&
  !isOpen(path) &&
  Boolean(shown.znode || shown.why) &&
  !isVersionUnknown() &&
  !saveRestriction(shown.contract);

// A znode's ZooKeeper version is no substitute for its number in a history that cannot be read.
const isVersionUnknown = () => Boolean(shown.logUnavailable && shown.contract?.conditional);

// versions reads a history. log is undefined if the route keeps none, if the path has never
// existed, or if the server cannot read it now, which sets logUnavailable.
async function versions(path) {
  try {
    return {log: (await ask(query("/v1/config/log", {path}))).versions, logUnavailable: false};
  } catch (why) {
    if (!(why instanceof Refusal)) throw why;
    return {log: undefined, logUnavailable: why.status === 503 || why.status === 429};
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
  const warnings = await rolloutWarnings(path);
  confirm({
    title: `Roll back ${path} to version ${version}?`,
    word: "Roll back",
    body: () => [
      warnings,
      diff(change.diff || (log[0].deleted ? "The znode is recreated.\n" : "No differences.\n")),
    ],
    act: async () => {
      const done = await ask(query("/v1/config/rollback", {path, version, seen}), {method: "PUT"});
      return `Rolled back ${path} to version ${version}, saved as version ${done.version}`;
    },
  });
}

// restoreAdvice says whether a deletion can be undone. A rollback recreates one persistent znode.
function restoreAdvice({child_count, owner, cut, value, binary}, log) {
  if (!log || owner) return "This cannot be undone.";
  if (child_count) return "This cannot be undone: a znode's history does not include its children.";
  const chunked = cut && !value && !binary;
  if (chunked) return "The history may drop a value of this size. Download it first to keep a copy.";
  return "You can restore it from the version history. Keep this page's address, because no list shows deleted znodes.";
}

async function remove() {
  const {path, znode, log} = shown,
    below = znode.child_count;
  const warnings =
    znode.conditional &&
    (await Promise.all([
      rolloutWarnings(path, {recursive: true}),
      (below > 0 || znode.owner) && lockWarning(path, Boolean(znode.owner)),
    ]));
  confirm({
    title: `Delete ${path}?`,
    word: "Delete",
    danger: true,
    typed: below ? path.split("/").at(-1) : "",
    body: () => [
      warnings,
      below > 0 &&
        h("p", {}, `This also deletes ${count(below, "child", "children")} and all descendants.`),
      znode.owner &&
        h("p", {}, "This znode is ephemeral. Any lock or registration that uses it is lost."),
      nothing(restoreAdvice(znode, log)),
    ],
    act: async () => {
      const {version, changed_zxid} = znode;
      const values = {path, version, changed_zxid, ...(below && {below: true})};
      await ask(query("/v1/tree", values), {
        method: "DELETE",
        headers: {"Strata-Confirm": "delete"},
        ...patient(),
      }).catch((error) => {
        if (!(error instanceof NoResponse)) throw error;
        const outcome = below ? "partly or completely deleted" : "deleted";
        throw new Error(`The server did not respond, so ${path} may be ${outcome}.`);
      });
      return "Deleted " + path;
    },
  });
}

function history() {
  const {znode, log, compared, listed = versionsPerStep} = shown,
    mayRollBack = mayChange() && !znode?.has_ttl;
  return [
    h("h3", {}, "Version history", soft(count(log.length, "version"))),
    h(
      "ul",
      {id: "versions", class: "rows"},
      log.slice(0, listed).map((v, i) =>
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
              mayRollBack && i > 0 && !v.deleted && button("Roll back", () => back(v.version)),
            ),
        ),
      ),
    ),
    log.length > listed &&
      button(`Show older versions (${log.length - listed} more)`, () => {
        shown.listed = listed + versionsPerStep;
        page.draw();
      }),
    log.at(-1).version > 0 &&
      nothing(`The history has no versions before version ${log.at(-1).version}.`),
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

// These roles, and a local caller without one, may read znodes, so only an ACL can have refused them.
const aclAdvice = (error) =>
  error?.status === 403 &&
  ["", "app", "write", "backup", "change"].includes(now.access?.role) &&
  nothing(`To read a protected znode, sign in to a member's console with the "change" role.`);

// view shows what load has read.
export const view = (path) => shown.path === path && [rolloutNotices(path), details()];

function details() {
  const {path, znode, log, why, preview} = shown;
  if (isOpen(path)) return editor(path);
  if (!znode) return [readFailure(why), aclAdvice(why), log && history()];
  const version = log?.[0].version ?? znode.version,
    unknown = isVersionUnknown(),
    facts = [bytes(znode.size), "version " + (unknown ? "unknown" : version)],
    changes = mayChange() && path !== "/" && !unknown;
  const reserved = (path + "/").startsWith("/zookeeper/"),
    restriction = saveRestriction(znode);
  if (new Date(znode.changed) > 0) facts.push(when(znode.changed)); // the first never were
  return [
    h(
      "p",
      {class: "soft facts"},
      facts.map((f) => h("span", {}, f)),
      znode.owner && h("span", {}, "ephemeral, owned by session " + znode.owner),
      znode.has_ttl && h("span", {}, "has a TTL"),
    ),
    tierSummary(znode),
    preview.view(znode),
    h(
      "p",
      {class: "actions"},
      changes && maySave(path) && !znode.has_ttl && button("Edit", () => edit(znode)),
      znode.size > 0 && button("Download", () => download(path)),
      znode.owner && endSessionButton(znode.owner),
      changes && !reserved && button("Delete", remove, "danger"),
    ),
    restriction && nothing(restriction),
    znode.has_ttl &&
      nothing("This znode expires unless its application renews it. To store a permanent value here, delete the znode first."),
    unknown && nothing("This value is read-only and may be stale, because the server cannot read its version history now."),
    !mayChange() && nothing('To change znodes, sign in as a user with the "change" role.'),
    znode.acl && acl(znode.acl),
    log && history(),
  ];
}
