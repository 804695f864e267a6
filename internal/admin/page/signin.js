// @ts-check
// The controls that sign in and out.
import {localTokenFile, token} from "./ask.js";
import {confirm} from "./dialog.js";
import {unsavedDrafts} from "./drafts.js";
import {lockReason, owner, signIn, signOut} from "./identity.js";
import {page} from "./page.js";
import {button, h, nothing, problem, soft} from "./parts.js";

/** @type {unknown} The error of the last attempt in the form. */
let failure;

/** @param {string} id */
const valueOf = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id)).value;

/** @param {string} word */
const quoteForShell = (word) =>
  /^[\w/.:@+,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

function renderAdvice() {
  const file = localTokenFile();
  if (file) {
    const directory = file.replace(/[/\\][^/\\]*$/, "");
    return [
      nothing("Enter the token of an admin user, or run this as the server's user or as root:"),
      h("pre", {}, "strata token " + quoteForShell(directory)),
    ];
  }
  if (owner()?.role === "change" && !owner()?.signed_in) {
    return nothing(
      "This server runs with --trust-loopback, and so has no token. To make changes in the console, restart it without that flag, or with --admin-users.",
    );
  }
  return nothing(
    'Enter the token of an admin user (--admin-users), or the output of "strata token DATA-DIR". From another host or outside the server\'s container, that output is accepted only with --insecure-members.',
  );
}

/** @param {string} id */
const renderTokenField = (id) => [
  // Password managers require a name.
  h("input", {name: "user", value: "strata", autocomplete: "username", hidden: true}),
  h(
    "label",
    {},
    "Admin token",
    h("input", {
      id,
      type: "password",
      autocomplete: "current-password",
      required: true,
      autofocus: true,
    }),
  ),
];

/** Opens the sign-in dialog on a page that works without a credential. */
export const openSignIn = () =>
  confirm({
    title: "Sign in",
    word: "Sign in",
    body: () => [
      nothing("Changes, traffic, rate limits and security warnings require a token."),
      renderTokenField("local-token"),
      renderAdvice(),
    ],
    act: () => signIn(valueOf("local-token")),
  });

/** @param {Event} event */
async function submit(event) {
  event.preventDefault();
  try {
    await signIn(valueOf("token"));
    failure = undefined;
  } catch (error) {
    failure = error;
  }
  page.draw();
}

/** Renders the only content of a locked page. It names no draft, because anyone can see it. */
export function renderSignInForm() {
  const hasDrafts = unsavedDrafts().length > 0;
  return h("form", {id: "sign-in", class: "panel", onSubmit: submit}, [
    h("h2", {}, "Sign in"),
    lockReason() && h("p", {}, lockReason()),
    hasDrafts &&
      h(
        "p",
        {class: "caution"},
        "This tab has unsaved edits. They return if their author signs in with the same role. Any other sign-in discards them.",
      ),
    renderTokenField("token"),
    renderAdvice(),
    problem(failure),
    h("p", {class: "actions"}, [
      h("button", {class: "main"}, "Sign in"),
      lockReason() &&
        button(hasDrafts ? "Discard the edits" : "Continue without a token", signOut),
    ]),
  ]);
}

function confirmSignOut() {
  const drafts = unsavedDrafts();
  if (drafts.length === 0) return signOut();
  confirm({
    title: "Sign out, and discard these unsaved edits?",
    word: "Discard and sign out",
    danger: true,
    body: () => h("ul", {}, drafts.map(({path}) => h("li", {key: path}, path))),
    act: signOut,
  });
}

/** Renders the user's name and role, and the button that signs in or out. */
export function renderUser() {
  const access = owner();
  const signedIn = access?.signed_in;
  return [
    signedIn && soft(access.user, h("span", {class: "role"}, ", " + access.role)),
    token.get()
      ? button("Sign out", confirmSignOut)
      : access && !signedIn && button("Read-only: Sign in", openSignIn),
  ];
}
