// Writing a value: as text, or from a file, which may be long and need not be text.
import {ask, isTransient, patient, query, whole} from "./ask.js";
import {confirm} from "./dialog.js";
import {drafts, hasInput} from "./drafts.js";
import {link, page} from "./page.js";
import {button, diff, h, nothing} from "./parts.js";
import {bytes} from "./text.js";
import {editableText, formatJSON, isJSONDocument} from "./valuetext.js";
import {jsonWarning, rolloutWarnings} from "./valuewarnings.js";
import {nearestContract, saveRestriction} from "./znodetier.js";

// In addition to the fields of a Draft, this module uses:
//   - zxid: the last change of the value that the draft replaces
//   - lineEnd: the line ending of the stored text
//   - busy: a review or a save is in flight, which would miss any further input
//   - unconfirmed: the outcome of a save is unknown

const taken = new Map(); // the zxids of the values that were downloaded here, by path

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
  const {blob, zxid} = await whole(path);
  taken.set(path, zxid);
  const url = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), {
    href: url,
    download: path.split("/").at(-1),
  }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60000);
  page.say(`Downloaded ${path}`);
}

// edit begins to change a value. Text that is shown whole and its zxid come from one response, so
// that no change is lost. Other values have the zxid of their download, or the one that is shown.
export async function edit({path, cut, binary, size, changed_zxid}) {
  const present = cut || binary ? undefined : await whole(path),
    editable = present && editableText(await textOf(present.blob));
  if (drafts.has(path)) return; // an earlier click has opened it meanwhile
  if (editable) {
    drafts.set(path, {path, size, ...editable, was: editable.text, zxid: present.zxid, message: ""});
  } else {
    const reason = cut
      ? "This value is too large for the text editor."
      : "The text editor would alter this value, which is binary or has irregular line endings.";
    const zxid = taken.get(path) ?? changed_zxid;
    drafts.set(path, {path, size, reason, zxid, downloaded: taken.has(path), message: ""});
  }
  page.draw();
  document.getElementById("draft")?.focus();
}

// create begins a new value below a path.
export function create(below) {
  const path = (below === "/" ? "" : below) + "/";
  drafts.set(below, {path, below, size: 0, text: "", was: "", lineEnd: "\n", message: ""});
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
async function change(draft) {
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

// whileBusy makes the editor read-only while f runs.
async function whileBusy(draft, f) {
  draft.busy = true;
  page.draw();
  try {
    return await f(draft);
  } finally {
    draft.busy = false;
    page.draw();
  }
}

const isCurrent = (draft) => drafts.get(draft.below ?? draft.path) === draft;

const discard = (draft) => isCurrent(draft) && drafts.delete(draft.below ?? draft.path);

// isStored reports whether a znode is known to have this value.
async function isStored(path, value) {
  const stored = (await whole(path).catch(() => undefined))?.blob;
  if (stored?.size !== value.size) return false;
  const [a, b] = await Promise.all([stored, value].map(async (v) => new Uint8Array(await v.arrayBuffer())));
  return a.every((byte, i) => byte === b[i]);
}

async function save(draft) {
  const {path, below, file, text, lineEnd, zxid, message} = draft;
  const body = file || new Blob([text.replaceAll("\n", lineEnd)]);
  const target = query("/v1/config/value", {path, message, ...(below ? {seen: -1} : {changed_zxid: zxid})});
  let result;
  try {
    const done = await ask(target, {method: "PUT", body, ...patient()});
    result = done.version < 0 ? `Saved ${path}` : `Saved ${path} as version ${done.version}`;
  } catch (error) {
    if (isTransient(error) && error.status !== 429) draft.unconfirmed = true;
    if (error.status !== 409) throw error;

    // A save whose response was lost conflicts with its own repetition, which browsers also send by
    // themselves.
    if (!(await isStored(path, body))) {
      if (!below) error.message += ". Copy your changes, cancel this edit, and then edit the current version.";
      throw error;
    }
    result = `${path} already has this value`;
  }

  taken.delete(path);
  if (discard(draft) && below) location.hash = link("znodes", path);
  return result;
}

async function review(draft) {
  const {path, below, file} = draft;
  if (file?.size > mostSent) {
    throw new Error(`${file.name} is too large (${bytes(file.size)}): use "strata set" for values
      over ${bytes(mostSent)}`);
  }
  const restriction = below && saveRestriction(await nearestContract(path));
  if (restriction) return confirm({title: "Cannot create " + path, body: () => nothing(restriction)});
  const what = await Promise.all([rolloutWarnings(path), change(draft)]);
  if (!isCurrent(draft)) return;
  confirm({
    title: (below ? "Create " : "Update ") + path + "?",
    word: "Save",
    body: () => [what, nothing("All clients that use this value receive the change immediately.")],
    act: () => whileBusy(draft, save),
  });
}

// cancel closes the editor, and asks first if that loses any input.
function cancel(draft) {
  const act = () => {
    discard(draft);
    page.draw();
  };
  if (!hasInput(draft)) return act();
  confirm({title: `Discard your edit of ${draft.path}?`, word: "Discard", danger: true, act});
}

// chooseFile makes the input's file the new value, and asks first if that replaces typed text.
function chooseFile(draft, input) {
  const [file] = input.files;
  if (!file || draft.file || draft.text === draft.was) {
    draft.file = file;
    return page.draw();
  }

  // The input must not show a file that the user has declined.
  const chosen = new DataTransfer();
  chosen.items.add(file);
  input.value = "";
  confirm({
    title: `Replace the text that you typed with ${file.name}?`,
    word: "Replace",
    danger: true,
    act: () => {
      input.files = chosen.files;
      draft.file = file;
    },
  });
}

// isOpen tells whether the value at a path, or a new one below it, is being written.
export const isOpen = (path) => drafts.has(path);

export function editor(at) {
  const draft = drafts.get(at);
  const set = (name) => (e) => {
    draft[name] = e.target.value;
    page.draw();
  };
  const {path, below, file, text, was, message, busy} = draft;
  return h(
    "form",
    {
      id: "editor",
      key: at,
      onSubmit: (e) => {
        e.preventDefault();
        whileBusy(draft, review).catch((why) => page.say(why.message));
      },
    },
    draft.unconfirmed &&
      h(
        "p",
        {class: "caution"},
        "A save of this edit was not confirmed, but may have been applied. It is safe to save again, because a save never overwrites a newer value.",
      ),
    below &&
      h(
        "label",
        {},
        "Path",
        h("input", {id: "draft-path", value: path, onInput: set("path"), readOnly: busy, spellcheck: false}),
      ),
    draft.reason && h("p", {}, draft.reason + " Upload a file to replace it."),
    text === undefined &&
      nothing(
        "The upload succeeds only if the value has not changed since you " +
          (draft.downloaded ? "downloaded it." : "viewed it."),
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
          readOnly: busy,
          rows: Math.min(24, Math.max(6, text.split("\n").length + 1)),
          spellcheck: false,
        }),
      ),
    text !== undefined &&
      !file &&
      !busy &&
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
        disabled: busy,
        onChange: (e) => chooseFile(draft, e.target),
      }),
    ),
    // The input forgets its file when another page is shown.
    file && nothing(`The new value is the file ${file.name}, ${bytes(file.size)}.`),
    h(
      "label",
      {},
      "Change message (stored if the route keeps a history)",
      h("input", {id: "draft-message", value: message, onInput: set("message"), readOnly: busy, maxLength: 500}),
    ),
    h(
      "p",
      {class: "actions"},
      button("Cancel", () => cancel(draft)),
      h("button", {class: "main", disabled: busy || (!file && !below && text === was)}, "Review"),
    ),
  );
}
