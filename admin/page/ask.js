// Requests to the member.

export class Refusal extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

// The token of a user lives as long as this tab of the browser.
export const token = {
  get: () => sessionStorage.getItem("token"),
  set: (text) =>
    text ? sessionStorage.setItem("token", text) : sessionStorage.removeItem("token"),
};

const patience = 15000; // ms

// patient is for requests that move a large value.
export const patient = () => ({signal: AbortSignal.timeout(600000)});

async function request(path, options) {
  // What the page reads is no traffic.
  const headers = {"Strata-Look": "true", ...options.headers};
  if (token.get()) headers.Authorization = "Bearer " + token.get();
  // The path is relative to the handler, which an application may mount under a prefix.
  const answer = await fetch(new URL(".." + path, import.meta.url), {
    redirect: "error",
    signal: AbortSignal.timeout(patience),
    ...options,
    headers,
  });
  if (!answer.ok)
    throw new Refusal(answer.status, (await answer.text()).trim() || answer.statusText);
  return answer;
}

// ask returns the answer: an object if it is JSON, else its text. It throws a Refusal with what the
// member says, and another error if that does not answer.
export async function ask(path, options = {}) {
  const answer = await request(path, options),
    text = await answer.text();
  const json = (answer.headers.get("Content-Type") || "").startsWith("application/json");
  return json ? JSON.parse(text) : text;
}

// The server reports this version while it cannot read a value's history. No write accepts it.
export const unknownVersion = -2;

// whole returns the value of a znode, as a Blob, and its version, which can be unknownVersion.
export async function whole(path) {
  const answer = await request(query("/v1/tree/value", {path}), patient());
  return {blob: await answer.blob(), version: Number(answer.headers.get("ETag").slice(1, -1))};
}

// query adds parameters to a path.
export const query = (path, values) => path + "?" + new URLSearchParams(values);

// serviceAt is the address of a service, or of what is below it.
export const serviceAt = (...names) => "/v1/services/" + names.map(encodeURIComponent).join("/");
