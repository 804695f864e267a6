// Each change is asked for twice: by a button, and by a dialog that says what will happen.
import {button, h, problem, soft} from "./parts.js";
import {page} from "./page.js";

let open; // the question that is asked
let said = ""; // what was done last
let quiet; // the timer that forgets it

// confirm asks a question. It has a title, the function body for what is shown, the word of its
// button, and the function act, which returns what is then said. danger: it can't be taken back.
// typed: a text that has to be typed first.
export function confirm(question) {
  open = {typing: "", ...question};
  page.draw();
}

// dismiss removes the dialog and the last message.
export function dismiss() {
  open = undefined;
  said = "";
}

export function say(text) {
  said = text;
  clearTimeout(quiet);
  quiet = setTimeout(() => {
    said = "";
    page.draw();
  }, 8000);
  page.draw();
}

async function act(e) {
  e.preventDefault();
  const question = open,
    dialog = e.target.closest("dialog");
  if (question.busy) return;
  question.busy = true;
  page.draw();
  try {
    const done = await question.act();
    dialog.close();
    if (done) say(done);
    page.look();
  } catch (why) {
    question.why = why;
    // The dialog was closed during the request. Unlike a message, another one cannot be missed.
    if (!open) confirm({title: question.title, why});
    else if (open !== question) say(why.message);
    page.look(); // the change may have been applied, or the token may have been refused
  }
  question.busy = false;
  page.draw();
}

export function dialogs() {
  return [
    h("p", {id: "said", role: "status"}, said),
    open &&
      h(
        "dialog",
        {
          id: "dialog",
          key: "dialog",
          "aria-labelledby": "dialog-title",
          ref: (e) => e && !e.open && e.showModal(),
          onClose: () => {
            open = undefined;
            page.draw();
          },
        },
        h(
          "form",
          {onSubmit: act},
          h("h2", {id: "dialog-title"}, open.title),
          open.body?.(),
          open.typed &&
            h(
              "label",
              {},
              `Type ${open.typed} to confirm`,
              h("input", {
                id: "typed",
                value: open.typing,
                autocomplete: "off",
                spellcheck: false,
                onInput: (e) => {
                  open.typing = e.target.value;
                  page.draw();
                },
              }),
            ),
          problem(open.why),
          h(
            "p",
            {class: "actions"},
            button(open.act && !open.busy ? "Cancel" : "Close", (e) =>
              e.target.closest("dialog").close(),
            ),
            open.busy && soft("Working…"),
            open.act &&
              h(
                "button",
                {
                  class: open.danger ? "danger" : "main",
                  disabled: open.busy || (open.typed && open.typing !== open.typed),
                },
                open.word,
              ),
          ),
        ),
      ),
  ];
}
