// @ts-check
// One load of the page serves one identity: a user and a role, or a caller without a credential.
//
// Every module caches responses, and the editor holds drafts, so clearing them one by one would
// miss some. Instead, the page is in one of three states:
//
//   - Open: the server confirms the identity of the page's owner at every poll.
//   - Locked: the server has refused the owner's credential. The page shows only the sign-in form,
//     its requests are aborted, and the token is forgotten. Drafts stay in memory, and are never
//     stored. If the owner signs in again, as after a restart of the server, the page reopens.
//   - Leaving: the owner has signed out, or another identity has signed in. The page is blank, and
//     reloads itself, which discards everything.
import {Refusal, probe, resumeRequests, suspendRequests, token} from "./ask.js";
import {dismiss} from "./dialog.js";
import {unsavedDrafts} from "./drafts.js";
import {identityOf, now, page} from "./page.js";

/** @typedef {{user: string, role: string, signed_in: boolean}} Access The response of /v1/access. */

/** @type {Access} A default server refuses /v1/access to a local caller without a credential. */
const anonymous = {user: "", role: "", signed_in: false};

/** @type {"open" | "locked" | "leaving"} */
let state = "open";

/** Why the page is locked. It is empty if the server merely requires a credential. */
let reason = "";

export const pageState = () => state;
export const lockReason = () => reason;

/** @param {unknown} error */
const isUnauthenticated = (error) => error instanceof Refusal && error.status === 401;

/** Returns the identity that the page serves, once the server has confirmed one. */
export const owner = () => /** @type {Access | undefined} */ (now.access);

/** @param {Access} access */
const belongsToAnother = (access) => owner() && identityOf(owner()) !== identityOf(access);

/** @param {string} cause */
function lock(cause) {
  state = "locked";
  reason = cause;
  token.set("");
  suspendRequests();
  history.replaceState(null, ""); // holds a search and the names of znodes
}

function leave() {
  state = "leaving";
  suspendRequests();
  page.draw();
  history.replaceState(null, "");
  location.reload();
}

/** @param {Access} access The identity that the server has confirmed. */
function admit(access) {
  if (belongsToAnother(access)) return leave();
  Object.assign(now, {access});
  if (state !== "locked") return;

  state = "open";
  reason = "";
  resumeRequests();
  dismiss();
}

/**
 * Confirms the page's identity, and returns the server's status if the page is then open. It throws
 * if the server does not respond.
 */
export async function pollStatus() {
  // After a refused credential, only the user may decide to continue without one.
  if (reason || state === "leaving") return undefined;
  const sent = token.get();
  const [status, response] = await Promise.allSettled([
    probe("/v1/status", sent),
    probe("/v1/access", sent),
  ]);
  if (sent !== token.get() || pageState() === "leaving") return undefined;

  const errors = [status, response].flatMap((r) => (r.status === "rejected" ? [r.reason] : []));
  const failure = errors.find((error) => !isUnauthenticated(error));
  if (failure && !errors.some(isUnauthenticated)) throw failure;

  /** @type {Access} */
  const access = response.status === "fulfilled" ? response.value : anonymous;
  if (!access.signed_in && (sent || owner()?.signed_in)) {
    lock("The server no longer accepts your credential. A local token ends when its server restarts.");
  } else if (status.status === "rejected") {
    if (!isUnauthenticated(status.reason)) throw status.reason;
    lock("");
  } else if (failure) {
    throw failure;
  } else if (belongsToAnother(access) && unsavedDrafts().length > 0) {
    lock("The user or the role of your credential has changed.");
  } else {
    admit(access);
    return state === "open" ? status.value : undefined;
  }
  return undefined;
}

/**
 * Signs in, or throws the reason why that failed. Only an accepted token is stored.
 * @param {string} text
 */
export async function signIn(text) {
  const candidate = text.trim();
  if (!token.isWellFormed(candidate)) {
    throw new Error("This is not a token: it is empty, or has a character that is not printable ASCII, such as a curly quote.");
  }

  /** @type {Access} */
  const access = await probe("/v1/access", candidate);
  if (!access.signed_in) throw new Error("The server did not accept this token.");
  token.set(candidate);
  admit(access);
  page.look();
}

/** Forgets the token, and discards all drafts. */
export function signOut() {
  token.set("");
  leave();
}

addEventListener("beforeunload", (event) => {
  if (state !== "leaving" && unsavedDrafts().length > 0) event.preventDefault();
});

// Back can restore this page from the browser's cache after its owner has signed out on a later one.
addEventListener("pageshow", (event) => {
  if (event.persisted && token.get() !== token.stored()) leave();
});
