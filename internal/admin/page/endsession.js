// @ts-check
// Frees a stuck lock by ending its holder's session. Unlike deleting the holder's znode, that waits
// for the session's lease, so the lock never has two holders.
import {Refusal, ask, query} from "./ask.js";
import {Coverage} from "./coverage.js";
import {confirm} from "./dialog.js";
import {isAgent, mayChange, now} from "./page.js";
import {button, h, more, nothing, soft} from "./parts.js";
import {count, span} from "./text.js";

/**
 * @typedef {object} Session an entry of "sessions" in /v1/sessions
 * @property {string} id
 * @property {string} member
 * @property {string} [client]
 * @property {string} [tag]
 * @property {string} [identity]
 * @property {string[]} [other_identities]
 * @property {string} [agent]
 * @property {string} [agent_identity]
 * @property {string} [relay]
 * @property {number} timeout_ms
 * @property {number} [silent_ms]
 * @property {string[]} ephemerals
 * @property {number} ephemeral_count includes the znodes that are not listed
 */

const statusGone = 410;

/** @param {Session} s */
function renderClient(s) {
  const facts = {
    Client: s.client || "unknown",
    Tag: s.tag,
    Identity: [s.identity, ...(s.other_identities ?? [])].join(", "),
    Agent: s.agent,
    "Agent identity": s.agent_identity,
    Relay: s.relay,
    Member: s.member,
    "Last heartbeat": s.silent_ms !== undefined && span(s.silent_ms / 1000) + " ago",
  };
  const style = {
    display: "grid",
    gridTemplateColumns: "max-content 1fr",
    columnGap: "1rem",
    overflowWrap: "anywhere",
  };
  return h(
    "div",
    {id: "session-client", style},
    Object.entries(facts).map(([name, value]) => value && [soft(name), h("span", {}, value)]),
  );
}

/** @param {Session} s */
const renderEphemerals = (s) => [
  h("h3", {}, `This deletes ${count(s.ephemeral_count, "ephemeral znode")}`),
  s.ephemerals.length > 0 &&
    h("pre", {id: "session-znodes", style: {maxHeight: "30vh"}}, s.ephemerals.join("\n")),
  more(s.ephemeral_count - s.ephemerals.length, "hidden by ACLs, or too many to list"),
];

/**
 * Ends a session without waiting for its expiry, and returns a message for the user.
 * @param {string} id
 */
async function endSession(id) {
  try {
    const result = await ask("/v1/sessions/" + encodeURIComponent(id), {
      method: "DELETE",
      headers: {"Strata-Confirm": "end-session"},
    });
    if (result.ended) return `Session ${id} has ended`;
    return `Session ${id} is ending, and expires in about ${span(result.remaining_ms / 1000)}`;
  } catch (error) {
    if (error instanceof Refusal && error.status === statusGone) {
      return `Session ${id} has already ended`;
    }
    throw error;
  }
}

/**
 * Opens the dialog. It is bound to the session's ID and not to a lock, because the lock can pass to
 * another client while the dialog is open.
 * @param {string} id
 */
async function confirmEnd(id) {
  const {sessions, coverage} = await ask(query("/v1/sessions", {id}));
  /** @type {Session | undefined} */
  const session = sessions[0];
  const incomplete = coverage.missing.length > 0;
  const renderCoverage = () => incomplete && Coverage({id: "session-coverage", of: coverage});
  if (!session) {
    const outcome = incomplete ? "was not found" : "has already ended";
    confirm({title: `Session ${id} ${outcome}`, body: renderCoverage});
    return;
  }

  const timeout = span(session.timeout_ms / 1000);
  confirm({
    title: `End session ${id}?`,
    word: "End session",
    danger: true,
    body: () => [
      // Without this focus, a long dialog would open scrolled to its buttons.
      h("p", {tabIndex: -1, autofocus: true, style: {outline: "none"}}, [
        "The client loses all locks and registrations of this session. ",
        `They are released when the session expires, within about ${timeout}, so that no lock has two holders. `,
        "The client may then open a new session.",
      ]),
      renderClient(session),
      renderEphemerals(session),
      renderCoverage(),
    ],
    act: () => endSession(id),
  });
}

/**
 * Renders the button, if the user can end sessions at this server.
 * @param {string} id
 */
export const endSessionButton = (id) =>
  mayChange() && !isAgent() && button("End session", () => confirmEnd(id), "danger");

/** Explains how to free a lock, and names the role or member that is needed. */
export function endSessionHint() {
  const advice = "To free a stuck lock, end its holder's session.";
  if (mayChange() && !isAgent()) return nothing(advice);

  const member = /** @type {{member?: string} | undefined} */ (now.status)?.member;
  const place = isAgent() ? ` at the console of ${member ? "member " + member : "a member"}` : "";
  const limit = isAgent() ? " An agent cannot do that." : "";
  return nothing(
    `${advice}${limit} Sign in with the change role${place}, or run "strata sessions end SESSION" with that role.`,
  );
}
