// What the parts of the page share: where one is, who one is, and drawing.

export const now = {
  place: {tab: "overview", rest: ""}, // what the address says
  access: undefined, // the answer of /v1/access
  status: undefined, // that of /v1/status
  silent: undefined, // the error of the last request for the status, which is then out of date
  rates: [], // of the last minutes: time, requests a second, and ms within which 99 % were answered
};

// mayChange: by looking alone, nobody changes anything.
export const mayChange = () => now.access?.signed_in && now.access.role === "change";

// identityOf returns a key that differs between any two identities, given a response of /v1/access.
export const identityOf = (access) =>
  access?.signed_in ? `user ${access.role} ${access.user}` : `anonymous ${access?.role}`;

export const isAgent = () => now.status?.role === "agent";

// link is the address of a part of the page. rest is a path, or the name of a service.
export const link = (tab, rest = "") =>
  "#/" +
  tab +
  (rest ? "/" : "") +
  rest.replace(/^\//, "").split("/").map(encodeURIComponent).join("/");

export function readPlace() {
  const [tab, ...rest] = location.hash.slice(2).split("/");
  try {
    now.place = {tab: tab || "overview", rest: rest.map(decodeURIComponent).join("/")};
  } catch {
    now.place = {tab: "overview", rest: ""}; // somebody has typed it
  }
}

// script.js sets them: draw shows what is known, look asks again and draws, say tells what was done
// or has failed, and signIn opens the dialog for a token.
export const page = {draw: () => {}, look: () => {}, say: () => {}, signIn: () => {}};

// seldom returns f, which then runs at most once in so many ms for the same arguments, unless its
// soon was called meanwhile. A failed run does not count, so it cannot pass for a success.
export function seldom(ms, f) {
  let last = 0,
    of = "";
  const run = async (...args) => {
    const key = JSON.stringify(args);
    if (key === of && Date.now() - last < ms) return;
    [last, of] = [Date.now(), key];
    try {
      await f(...args);
    } catch (error) {
      run.soon();
      throw error;
    }
  };
  run.soon = () => {
    last = 0;
  };
  return run;
}

// typing returns f, which then runs when nobody has called it for a moment.
export function typing(f) {
  let timer;
  return (...args) => {
    clearTimeout(timer);
    timer = setTimeout(f, 200, ...args);
  };
}
