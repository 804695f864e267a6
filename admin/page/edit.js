// Writing a value: as text, or from a file, which may be long and need not be text.
import {ask, patient, query, unknownVersion, whole} from "./ask.js";
import {confirm} from "./dialog.js";
import {link, page} from "./page.js";
import {button, diff, h, nothing} from "./parts.js";
import {bytes} from "./text.js";
import {editableText, formatJSON, isJSONDocument} from "./valuetext.js";
import {jsonWarning, rolloutWarnings} from "./valuewarnings.js";
import {nearestContract, saveRestriction} from "./znodetier.js";

// What is being written: path, message, the version that was seen, and either text or file. was is
// the former text. lineEnd is that of its lines. below is set for a new value.
let draft;

const taken = new Map(); // the versions of the values that were downloaded here, by path

const mostCompared = 8 << 20; // bytes: what is longer is not shown as lines that change
const mostSent = 64 << 20; // that is what the member takes

// textOf returns undefined for what is no text.
async function textOf(blob) {
  try {
    const read = new TextDecoder("utf-8", {fatal: true, ignoreBOM: true});
    return read.decode(await blob.arrayBuffer());
  } catch {
    return undefined;
  }
}

export async function download(path) {
  const {blob, version} = await whole(path);
  taken.set(path, version);
  const url = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), {
    href: url,
    download: path.split("/").at(-1),
  }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60000);
  const name = version === unknownVersion ? "an unknown version" : "version " + version;
  page.say(`Downloaded ${name} of ${path}`);
}

// edit begins to change a value. Text that is shown whole and its version come from one answer, so
// that nobody's change is lost. For others, version is the one that is shown.
export async function edit({path, cut, binary, size}, version) {
  const present = cut || binary ? undefined : await whole(path),
    editable = present && editableText(await textOf(present.blob));
  if (present?.version === unknownVersion)
    throw new Error(`Cannot edit ${path}: its version is unknown while no quorum is reachable.`);
  if (!editable && taken.get(path) === unknownVersion)
    throw new Error(`Cannot edit ${path}: the downloaded version is unknown. Download it again.`);
  if (editable) {
    draft = {path, size, ...editable, was: editable.text, seen: present.version, message: ""};
  } else {
    const reason = cut
      ? "This value is too large for the text editor."
      : "The text editor would alter this value, which is binary or has irregular line endings.";
    draft = {path, size, reason, seen: taken.get(path) ?? version, message: ""};
  }
  page.draw();
  document.getElementById("draft")?.focus();
}

// create begins a new value below a path.
export function create(below) {
  const path = (below === "/" ? "" : below) + "/";
  draft = {path, below, size: 0, text: "", was: "", lineEnd: "\n", seen: -1, message: ""};
  page.draw();
  document.getElementById("draft-path")?.focus();
}

// compare shows the server's diff of two texts.
async function compare(from, to) {
  const old = new Blob([from]),
    body = new Blob([old, to]);
  if (body.size > mostCompared) return nothing("The value is too large to compare.");
  let text = await ask(query("/page/diff", {split: old.size}), {method: "POST", body, ...patient()});
  if (from && to && from.endsWith("\n") !== to.endsWith("\n"))
    text += `@ ${to.endsWith("\n") ? "added" : "removed"} newline at end of value`;
  return diff(text);
}

// change tells what the draft does to the value.
async function change() {
  const {path, below, file, size, text, was} = draft;
  if (!file) return [jsonWarning(was, text), await compare(was, text)];
  const sizes = `${file.name}, ${bytes(file.size)}` + (below ? "" : `, replaces ${bytes(size)}.`);
  if (file.size + size > mostCompared)
    return [h("p", {}, sizes), nothing("The value is too large to compare or to check as JSON.")];
  const old = below || !size ? "" : await textOf((await whole(path)).blob),
    fresh = await textOf(file);
  const lines = old !== undefined && fresh !== undefined && (await compare(old, fresh));
  return [jsonWarning(old, fresh), h("p", {}, sizes), lines];
}

async function review() {
  const {path, below, file, text, lineEnd, seen, message} = draft;
  if (file?.size > mostSent) {
    throw new Error(`${file.name} is too large (${bytes(file.size)}): use "strata set" for values
      over ${bytes(mostSent)}`);
  }
  const restriction = below && saveRestriction(await nearestContract(path));
  if (restriction) return confirm({title: "Cannot create " + path, body: () => nothing(restriction)});
  const what = await Promise.all([rolloutWarnings(path), change()]);
  confirm({
    title: (below ? "Create " : "Update ") + path + "?",
    word: "Save",
    body: () => [what, nothing("All clients that use this value receive the change immediately.")],
    act: async () => {
      const done = await ask(query("/v1/config/value", {path, seen, message}), {
        method: "PUT",
        body: file || text.replaceAll("\n", lineEnd),
        ...patient(),
      }).catch((error) => {
        if (error.status === 409 && !below)
          error.message += ". Copy your changes, cancel this edit, and then edit the current version.";
        throw error;
      });
      taken.delete(path);
      draft = undefined;
      if (below) location.hash = link("znodes", path);
      return `Saved ${path} as version ${done.version}`;
    },
  });
}

// isOpen tells whether the value at a path, or a new one below it, is being written.
export const isOpen = (path) => draft && (draft.below || draft.path) === path;

export function editor() {
  const set = (name) => (e) => {
    draft[name] = e.target.value;
    page.draw();
  };
  const {path, below, file, text, was, seen, message} = draft;
  return h(
    "form",
    {
      id: "editor",
      onSubmit: (e) => {
        e.preventDefault();
        review().catch((why) => page.say(why.message));
      },
    },
    below &&
      h(
        "label",
        {},
        "Path",
        h("input", {id: "draft-path", value: path, onInput: set("path"), spellcheck: false}),
      ),
    draft.reason && h("p", {}, draft.reason + " Upload a file to replace it."),
    text === undefined &&
      nothing(
        `The upload succeeds only if version ${seen}, which you ` +
          `${taken.has(path) ? "downloaded" : "viewed"}, is still the current version.`,
      ),
    text !== undefined &&
      !file &&
      h(
        "label",
        {},
        "Value",
        h("textarea", {
          id: "draft",
          value: text,
          onInput: set("text"),
          rows: Math.min(24, Math.max(6, text.split("\n").length + 1)),
          spellcheck: false,
        }),
      ),
    text !== undefined &&
      !file &&
      isJSONDocument(text) &&
      button("Format JSON", () => {
        draft.text = formatJSON(text);
        page.draw();
      }),
    h(
      "label",
      {},
      text === undefined ? "Upload the new value from a file" : "Or upload the value from a file",
      h("input", {
        id: "draft-file",
        type: "file",
        onChange: (e) => {
          draft.file = e.target.files[0];
          page.draw();
        },
      }),
    ),
    h(
      "label",
      {},
      "Change message (stored if the route keeps a history)",
      h("input", {id: "draft-message", value: message, onInput: set("message"), maxLength: 500}),
    ),
    h(
      "p",
      {class: "actions"},
      button("Cancel", () => {
        draft = undefined;
        page.draw();
      }),
      h("button", {class: "main", disabled: !file && !below && text === was}, "Review"),
    ),
  );
}
