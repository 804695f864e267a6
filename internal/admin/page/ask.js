// Requests to the member.
import {adjustClock} from "./clock.js";

export class Refusal extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

// NoResponse means that a request failed in transit. The server may have received it.
export class NoResponse extends Error {}

// isDenial reports whether the caller's credential does not permit a request.
export const isDenial = (error) => error instanceof Refusal && [401, 403].includes(error.status);

// isTransient reports whether an error says nothing about the requested object.
export const isTransient = (error) =>
  !(error instanceof Refusal) || error.status === 429 || error.status >= 500;

// The token of a user lives as long as this tab of the browser. A page reads it only once, so that
// it never uses the token of a later page's user.
export const token = {
  get: () => current,
  set(text) {
    if (text) sessionStorage.setItem("token", text);
    else if (token.stored()) sessionStorage.removeItem("token");
    current = text;
  },
  stored() {
    try {
      const text = sessionStorage.getItem("token") ?? "";
      return token.isWellFormed(text) ? text : "";
    } catch {
      return ""; // the browser blocks storage
    }
  },
  // fetch throws if a header has certain other characters.
  isWellFormed: (text) => /^[ -~]+$/.test(text),
};
let current = token.stored();

let tokenFile = ""; // from the last response with status 401

// localTokenFile returns the file of the server's local token, or "" if that is unknown.
export const localTokenFile = () => tokenFile;

let requests = new AbortController();
const denials = new Map(); // by endpoint; see askUntilDenied

// suspendRequests aborts the requests in flight, and fails all others until resumeRequests.
export const suspendRequests = () => requests.abort();

export function resumeRequests() {
  requests = new AbortController();
  denials.clear();
}

const patience = 15000; // ms

// patient is for requests that move a large value.
export const patient = () => ({signal: AbortSignal.timeout(600000)});

// request sends a request, and returns what read makes of a successful response.
async function request(path, {bearer, ...options}, read) {
  // What the page reads is no traffic.
  const headers = {"Strata-Look": "true", ...options.headers};
  if (bearer) headers.Authorization = "Bearer " + bearer;
  const isChange = ["PUT", "DELETE"].includes(options.method);
  // A member sees the reads that an agent forwards. Package advice ignores those with this tag.
  if (!isChange) headers["Strata-Tag"] = "strata console";
  const noResponse = new NoResponse(
    isChange
      ? "The server did not respond, so the change may or may not have been applied."
      : "The server did not respond.",
  );
  const lost = () => Promise.reject(noResponse);

  // The path is relative to the handler, which an application may mount under a prefix.
  const url = new URL(".." + path, import.meta.url);
  const sent = performance.now();
  const answer = await fetch(url, {redirect: "error", ...options, headers}).catch(lost);
  adjustClock(answer, performance.now() - sent);
  if (answer.ok) return read(answer).catch(lost);
  if ([502, 504].includes(answer.status)) return lost(); // only a proxy sends these
  if (answer.status === 401) {
    const bytes = Uint8Array.from(answer.headers.get("Strata-Token-File") ?? "", (c) => c.charCodeAt(0));
    tokenFile = new TextDecoder().decode(bytes);
  }
  let text = (await answer.text().catch(lost)).trim() || answer.statusText;
  if (isChange && answer.status >= 500)
    text = text.replace(/\.?$/, ". The change may or may not have been applied.");
  throw new Refusal(answer.status, text);
}

// asOwner adds the page's token to the options of a request, and lets suspendRequests abort it.
const asOwner = ({signal = AbortSignal.timeout(patience), ...options}) => ({
  ...options,
  bearer: current,
  signal: AbortSignal.any([signal, requests.signal]),
});

const readBody = (answer) =>
  answer.headers.get("Content-Type")?.startsWith("application/json") ? answer.json() : answer.text();

// ask returns the answer: an object if it is JSON, else its text. It throws a Refusal with what the
// member says, and a NoResponse if that does not answer.
export const ask = (path, options = {}) => request(path, asOwner(options), readBody);

// probe is like ask, but sends the given token, even while requests are suspended.
export const probe = (path, bearer) =>
  request(path, {bearer, signal: AbortSignal.timeout(patience)}, readBody);

// askUntilDenied is like ask, but does not repeat a request to an endpoint that has denied one.
// The page's role does not change, and its polls would fill the audit log.
export async function askUntilDenied(path) {
  const [endpoint] = path.split("?");
  if (denials.has(endpoint)) throw denials.get(endpoint);
  try {
    return await ask(path);
  } catch (error) {
    if (isDenial(error)) denials.set(endpoint, error);
    throw error;
  }
}

// whole returns the value of a znode, as a Blob, and the zxid of its last change. A write passes that
// instead of the ETag, which a proxy weakens if it compresses the response.
export const whole = (path) =>
  request(query("/v1/tree/value", {path}), asOwner(patient()), async (answer) => ({
    blob: await answer.blob(),
    zxid: answer.headers.get("Strata-Changed-Zxid"),
  }));

// query adds parameters to a path.
export const query = (path, values) => path + "?" + new URLSearchParams(values);

// serviceAt is the address of a service, or of what is below it.
export const serviceAt = (...names) => "/v1/services/" + names.map(encodeURIComponent).join("/");
