// The page as a whole: its head, its parts, and the loop that keeps it up to date.
import {render} from "./preact.js";
import {Refusal, ask, token} from "./ask.js";
import {confirm, dialogs, say} from "./dialog.js";
import {summarizeShards} from "./findings.js";
import {isAgent, link, now, page, readPlace} from "./page.js";
import {button, h, nothing, problem, soft} from "./parts.js";
import * as overview from "./overview.js";
import * as traffic from "./traffic.js";
import * as services from "./services.js";
import * as config from "./config.js";
import * as locks from "./locks.js";
import * as shards from "./shards.js";
import * as znodes from "./znodes.js";

const tabs = {overview, traffic, services, config, locks, shards, znodes};
const every = 2000; // ms

const tabOf = (place) =>
  place.tab === "release" ? "config" : place.tab in tabs ? place.tab : "overview";

let silent; // why the member does not answer; undefined: it does
let unknown; // why it wants to know who looks; undefined: it does not, or knows
let failed; // why the present part has not been read
let moved; // somebody has gone elsewhere, and has not been shown yet what is there
let looking, again; // a look is under way; another one is wanted after it

async function look() {
  if (looking) {
    again = true;
    return;
  }
  looking = true;
  do {
    again = false;
    const place = now.place;
    try {
      [now.status, now.access] = await Promise.all([ask("/v1/status"), ask("/v1/access")]);
      silent = unknown = undefined;
      shards.watch();
      const [, part] = await Promise.allSettled([traffic.watch(), tabs[tabOf(place)].load(place)]);
      failed = part.reason;
    } catch (why) {
      if (why instanceof Refusal && why.status === 401) unknown = why;
      else silent = why;
    }
    draw();
  } while (again);
  looking = false;
}

function health() {
  const s = now.status;
  if (silent) {
    return ["bad", silent instanceof Refusal ? silent.message : "the server is not responding"];
  }
  if (unknown) return ["", "sign-in required"];
  if (!s) return ["", "loading…"];
  if (!s.ready) return ["bad", s.reason];
  // An instance with Role Auto can be ready in these two states, through another member.
  if (s.checksum?.state === "diverged") return ["bad", "this member is quarantined"];
  if (s.lagging) return ["bad", "this member is lagging"];
  if (s.disk) return ["bad", s.disk];
  if (s.read_only || (!isAgent() && !s.leader))
    return ["bad", "no quorum: strong reads, strong writes and configuration writes fail"];
  const problem = s.hangs?.[0] || s.warnings?.[0] || summarizeShards(shards.counts())?.text;
  if (problem) return ["warn", problem];
  return ["good", "healthy"];
}

function signIn(e) {
  e.preventDefault();
  token.set(new FormData(e.target).get("token").trim());
  look();
}

const signOut = () => {
  token.set("");
  location.reload(); // discards the drafts and values that the next user may not read
};

// Without users, this machine may do everything, but not by a page that anybody may have left open.
const explain = () =>
  confirm({
    title: "The console is read-only",
    body: () => [
      h(
        "p",
        {},
        "Changes require a signed-in admin user, and this server has none. To create one, run:",
      ),
      h(
        "pre",
        {},
        [
          "(umask 077",
          " strata key > alice.token",
          ` printf 'alice: {role: change, token: %s}\\n' "$(cat alice.token)" > users.yaml)`,
          "strata serve --admin-users users.yaml ...",
        ].join("\n"),
      ),
      h("p", {class: "soft"}, "Once a user exists, everyone must sign in with a token."),
      h(
        "label",
        {},
        'Or start the server with --trust-loopback=false, and enter the output of "strata token DATA-DIR". From another host or outside its container, this also needs --insecure-members, which is safe only on a trusted network.',
        h("input", {id: "local-token", type: "password", autocomplete: "off", required: true}),
      ),
    ],
    word: "Sign in",
    act: async () => {
      token.set(document.getElementById("local-token").value.trim());
      now.access = await ask("/v1/access");
      if (now.access.signed_in) return;
      token.set("");
      throw new Error("The server did not accept this token.");
    },
  });

const leader = (s) =>
  s.leader === s.member ? "leader" : s.leader ? `following leader ${s.leader}` : "no leader";

function head() {
  const [kind, text] = health(),
    s = now.status,
    a = now.access;
  return h(
    "header",
    {},
    h("h1", {}, "Strata"),
    h("p", {id: "health", class: "pill " + kind, role: "status"}, text),
    s &&
      h(
        "p",
        {id: "facts", class: "soft"},
        isAgent() ? "agent of member " + s.member : `member ${s.member} (${leader(s)})`,
      ),
    h(
      "p",
      {id: "who"},
      a?.signed_in
        ? [
            soft(a.user, h("span", {class: "role"}, ", " + a.role)),
            token.get() && button("Sign out", signOut),
          ]
        : a && button("Read-only", explain),
    ),
  );
}

const door = () =>
  h(
    "form",
    {id: "sign-in", class: "panel", onSubmit: signIn},
    h("h2", {}, "Sign in"),
    // Password managers want a name.
    h("input", {name: "user", value: "strata", autocomplete: "username", hidden: true}),
    h(
      "label",
      {},
      "Admin token",
      h("input", {
        id: "token",
        name: "token",
        type: "password",
        autocomplete: "current-password",
        required: true,
        autofocus: true,
      }),
    ),
    nothing(
      'Enter a token from the --admin-users file. If the server runs with --trust-loopback=false, "strata token DATA-DIR" also prints one.',
    ),
    token.get() && problem(unknown),
    h("button", {class: "main"}, "Sign in"),
  );

const menu = (tab) =>
  h(
    "nav",
    {id: "tabs", "aria-label": "Console sections"},
    Object.entries(tabs).map(([name, {title}]) =>
      h("a", {href: link(name), "aria-current": name === tab ? "page" : undefined}, title),
    ),
  );

function draw() {
  const tab = tabOf(now.place);
  render(
    [
      head(),
      unknown
        ? h("main", {}, door())
        : now.status && [
            menu(tab),
            h(
              "main",
              {key: tab, id: "main", class: silent ? "old" : ""},
              problem(failed),
              tabs[tab].view(now.place),
            ),
          ],
      dialogs(),
    ],
    document.body,
  );
  // On a telephone, what was chosen in a list is shown above it.
  const detail = moved && document.querySelector(".split > .panel:last-child:not(:only-child)");
  if (!detail) return;
  moved = false;
  if (detail.getBoundingClientRect().top < 0) detail.scrollIntoView();
}

async function follow() {
  if (!document.hidden) await look();
  setTimeout(follow, every);
}

page.draw = draw;
page.look = look;
page.say = say;
addEventListener("hashchange", () => {
  const before = tabOf(now.place);
  readPlace();
  failed = undefined;
  moved = true;
  draw();
  if (tabOf(now.place) !== before) scrollTo(0, 0);
  document
    .querySelector("#tabs [aria-current]")
    ?.scrollIntoView({block: "nearest", inline: "center"});
  look();
});
document.addEventListener("visibilitychange", () => document.hidden || look());
readPlace();
draw();
follow();
