// Services with the health of their instances.
import {ask, isTransient, query, serviceAt} from "./ask.js";
import {confirm} from "./dialog.js";
import {describeEntries, failingEntries, renderHiddenEntries, renderReasons} from "./entries.js";
import {filterInstances, renderAttributes} from "./instances.js";
import {shorten} from "./longlist.js";
import {link, mayChange, now, page, seldom, typing} from "./page.js";
import {button, finder, h, hidden, more, nothing, panel, soft, state, when} from "./parts.js";
import {findDirectories} from "./servicedirs.js";
import {count, number} from "./text.js";

export const title = "Services";

const shownRows = 100;
let wanted = "",
  among = ""; // what is looked for: a service, an instance
let answer; // that of /v1/services
let searched; // the search that answer is the result of
let directories = new Set(); // the names in answer that only contain nested services
let service; // the one that is looked at
let settings; // its policy and drains; undefined if they could not be read

const read = seldom(1500, async (like) => {
  answer = await ask(query("/v1/services", {counts: true, like}));
  searched = like;
  directories = findDirectories(answer);
});

// Settings can change without a new index, as when a drain of an unregistered instance is lifted.
// The instances are shown without waiting for them, because they are slow without a quorum.
let readingSettings = false;
const readSettings = seldom(1500, async (name) => {
  if (readingSettings) return;
  readingSettings = true;
  settings = await ask(serviceAt(name) + "/-/settings").catch(() => undefined);
  readingSettings = false;
  page.draw();
});

// change sends a request that modifies a service, and returns the text of the response.
async function change(path, method) {
  const text = await ask(path, {method});
  read.soon();
  readSettings.soon();
  return text;
}

export async function load(place = {rest: ""}) {
  await read(now.place.tab === "services" ? wanted : "");
  const name = place.rest;
  if (!name) return;
  if (service?.service !== name) among = "";
  readSettings(name);
  const known = answer.counts?.find((c) => c.service === name);
  const isCurrent =
    service?.service === name && known?.index === service.index && known.withheld === service.withheld;
  if (isCurrent) return;
  const found = await ask(serviceAt(name)).catch((error) => {
    if (!isTransient(error)) service = undefined;
    throw error;
  });
  if (now.place.rest === name) service = found;
}

// absence explains an empty list of services, once that has been read.
export const absence = () =>
  searched === "" && (hidden(answer.hidden, "service") || nothing("No services are registered."));

// unasked tells that there are more services than the member counts.
export function unasked() {
  const [all, asked] = [answer?.services.length || 0, answer?.counts?.length || 0];
  return (
    all > asked &&
    nothing(`Health is shown only for the first ${number(asked)} of ${number(all)} services.`)
  );
}

const search = typing(() => page.look());

const kinds = {passing: "good", warning: "warn", starting: "warn", draining: "warn"};

// ruleTexts explain why a service's instances may differ from the registered ones.
export const ruleTexts = {
  "kept-lost": {
    short: "unreachable instances are retained",
    long: "No instance is ready, so callers use unreachable ones as a last resort.",
  },
  "kept-cut": {
    long: "This server is partitioned from the cluster and may be missing changes.",
  },
};

const withheldText = "get no instances, because the service fails closed";

const health = (c) =>
  c.error || !c.ready ? "bad" : c.ready < c.instances || c.failing ? "warn" : "good";
const rank = {bad: 0, warn: 1, good: 2};

const isDirectory = (name) => directories.has(name) && !failingEntries().has(name);

// counts are the services, those that are worst first. A service that only a failing entry names
// has no numbers.
export function counts() {
  if (!answer) return [];
  const listed = (answer.counts || []).filter((c) => !isDirectory(c.service));
  const all = new Map(listed.map((c) => [c.service, c]));
  for (const [service, failing] of failingEntries())
    if (service.toLowerCase().includes(searched.toLowerCase()))
      all.set(service, {...all.get(service), service, failing});
  return [...all.values()].sort(
    (a, b) => rank[health(a)] - rank[health(b)] || a.service.localeCompare(b.service),
  );
}

function describeInstances(c) {
  if (c.error) return c.error;
  if (c.directory) return "only nested services";
  if (c.withheld) return "callers " + withheldText;
  if (c.instances) return `${number(c.ready)} of ${number(c.instances)} instances ready`;
  return c.instances === 0 && "no instances";
}

export function row(c) {
  const hasPage = !c.service.startsWith("/"); // it is below /services
  const facts = [
    describeInstances(c),
    c.rule === "kept-lost" && ruleTexts[c.rule].short,
    c.failing && describeEntries(c.failing.length),
  ];
  return h(
    "li",
    {key: c.service},
    h(
      hasPage ? "a" : "div",
      {
        class: "row",
        href: hasPage ? link("services", c.service) : undefined,
        "aria-current": c.service === now.place.rest ? "true" : undefined,
      },
      h("span", {class: c.directory ? "wide" : "wide state " + health(c)}, c.service),
      soft(facts.filter(Boolean).join(", ")),
    ),
    c.failing && renderReasons(c.failing),
  );
}

// lastReadyWarning is for a dialog that takes an instance out of service. It uses the latest list,
// because other instances can fail while the dialog is open.
function lastReadyWarning(name, id) {
  const ready = service?.service === name ? service.instances.filter((i) => i.ready) : [];
  return (
    ready.length === 1 &&
    ready[0].id === id &&
    h("p", {class: "caution"}, `This is the last ready instance of ${name}. Its callers will have none.`)
  );
}

function drain(i, undo) {
  const name = service.service;
  const path = serviceAt(name, i.id) + "/drain";
  let why = "";
  confirm({
    title: undo ? `Undrain ${i.id}?` : `Drain ${i.id}?`,
    word: undo ? "Undrain" : "Drain",
    body: () =>
      undo
        ? h("p", {}, `Callers of ${name} will use this instance again if it is registered and healthy.`)
        : [
            lastReadyWarning(name, i.id),
            h(
              "p",
              {},
              `Callers of ${name} send it no new requests until you undrain it, even if it restarts. The drain also ends once the instance has been unregistered for an hour.`,
            ),
            h(
              "label",
              {},
              "Reason",
              h("input", {
                id: "why",
                onInput: (e) => {
                  why = e.target.value;
                },
              }),
            ),
          ],
    act: () => (undo ? change(path, "DELETE") : change(query(path, {why}), "PUT")),
  });
}

const policyTexts = {
  "fail-open": "Callers keep the last known instances if all expire or during a partition.",
  "fail-closed": "Callers get no instance rather than a stale one.",
};

function setPolicy(policy) {
  const name = service.service;
  confirm({
    title: `Make ${name} ${policy}?`,
    word: "Set policy",
    body: () => h("p", {}, policyTexts[policy]),
    act: () => change(query(serviceAt(name) + "/-/policy", {policy}), "PUT"),
  });
}

function removeService() {
  const name = service.service;
  confirm({
    title: `Remove ${name}?`,
    word: "Remove",
    danger: true,
    body: () => h("p", {}, "Callers drop the service's dead instances. Its policy and drains are deleted."),
    act: () => change(serviceAt(name), "DELETE").then(() => `${name} was removed`),
  });
}

function removeInstance(i) {
  const name = service.service;
  confirm({
    title: `Remove ${i.id}?`,
    word: "Remove",
    danger: true,
    body: () => [
      lastReadyWarning(name, i.id),
      h("p", {}, `Callers of ${name} drop this instance until it registers again.`),
    ],
    act: () => change(serviceAt(name, i.id), "DELETE").then(() => `${i.id} was removed`),
  });
}

// isRemovable reports whether the service has no registered instance, but has something to remove:
// dead instances, a znode or settings. The server returns an empty service for any unknown name.
function isRemovable() {
  const {service: name, instances} = service;
  if (instances.length > 0) return instances.every((i) => i.retained);
  // In these cases, an empty list does not show that the service is unused.
  if (service.rule === "kept-cut" || failingEntries().has(name)) return false;
  if (answer.services.includes(name)) return true;
  return settings?.service === name && (settings.drains.length > 0 || settings.policy !== "fail-open");
}

// controls shows the policy and the actions on the whole service.
function controls() {
  const policy = settings?.service === service.service && settings.policy;
  const other = policy === "fail-open" ? "fail-closed" : "fail-open";
  return [
    policy && h("p", {id: "policy"}, `Policy: ${policy}. `, soft(policyTexts[policy])),
    mayChange() &&
      h(
        "p",
        {class: "actions"},
        policy && button(`Make ${other}`, () => setPolicy(other)),
        isRemovable() && button("Remove service", removeService),
      ),
  ];
}

const hasForcedDrain = (i) =>
  i.state === "draining" &&
  settings?.service === service.service &&
  settings.drains.some((d) => d.id === i.id && d.forced);

// unlistedDrains shows the drains that no row of a draining instance represents.
function unlistedDrains() {
  if (settings?.service !== service.service) return undefined;
  const listed = new Set(service.instances.filter((i) => i.state === "draining").map((i) => i.id));
  const drains = settings.drains.filter((d) => !listed.has(d.id));
  const drainRow = (d) =>
    h(
      "li",
      {key: d.id, class: "row"},
      h("span", {class: "wide"}, d.id, h("div", {class: "soft"}, d.why, d.by && ` (${d.by})`)),
      soft(d.forced ? "forced " : "", when(d.since)),
      mayChange() && button("Undrain", () => drain(d, true)),
    );
  return (
    drains.length > 0 && [
      h("h3", {}, "Other recorded drains"),
      h("ul", {id: "drains", class: "rows"}, drains.slice(0, shownRows).map(drainRow)),
      more(drains.length - shownRows, "see strata services drains"),
    ]
  );
}

const instance = (i) =>
  h(
    "li",
    {key: i.id, class: "row"},
    h(
      "span",
      {class: "wide"},
      state(kinds[i.state] || "bad", i.id),
      i.why && h("div", {class: "soft"}, i.why, i.by && ` (${i.by})`),
    ),
    soft(
      [i.address !== i.id && i.address, i.state, hasForcedDrain(i) && "forced"]
        .filter(Boolean)
        .join(" · "),
      " ",
      i.since && when(i.since, ""),
    ),
    mayChange() &&
      (i.state === "draining"
        ? button("Undrain", () => drain(i, true))
        : button("Drain", () => drain(i))),
    mayChange() && i.retained && button("Remove", () => removeInstance(i)),
    renderAttributes(i),
  );

function instances() {
  const found = filterInstances(service.instances, among);
  const worst = found.toSorted((a, b) => a.ready - b.ready); // those of one kind stay sorted by id
  const shown = shorten("instances of " + service.service, worst, shownRows, "instance");
  const failing = failingEntries().get(service.service);
  return [
    service.withheld && h("p", {class: "problem"}, `Callers ${withheldText}. Instances may still be registered.`),
    failing && h("div", {class: "problem"}, describeEntries(failing.length) + ":", renderReasons(failing)),
    service.rule !== "live" &&
      h("p", {class: "problem"}, ruleTexts[service.rule]?.long, " ", soft(service.rule_why)),
    service.instances.length > 0 &&
      finder("among", "Search instances, e.g. version=2 canary", among, (text) => {
        among = text;
        page.draw();
      }),
    among && nothing(`The search matches ${number(found.length)} of ${count(service.instances.length, "instance")}.`),
    h("ul", {id: "instances", class: "rows"}, shown.items.map(instance)),
    shown.button,
    !worst.length && !among && !service.withheld && nothing("No instances found."),
    !mayChange() && nothing("To drain an instance or set the policy, sign in with the change role."),
  ];
}

const directory = (name) => [
  nothing("This directory has no instances of its own. It contains these services:"),
  h("ul", {class: "rows"}, counts().filter((c) => c.service.startsWith(name + "/")).map(row)),
  unasked(),
];

export function view(place) {
  const parents = [...directories].filter(isDirectory);
  const list = [...counts(), ...parents.map((service) => ({service, directory: true}))];
  const total = new Set([...(answer?.services || []), ...list.map((c) => c.service)]).size;
  return h(
    "div",
    {class: "split"},
    panel(
      "services",
      "Services",
      finder("service-search", "Search services", wanted, (text) => {
        wanted = text;
        search();
      }),
      list.some((c) => c.rule === "kept-cut") && nothing(ruleTexts["kept-cut"].long),
      renderHiddenEntries(),
      h("ul", {class: "rows"}, list.slice(0, shownRows).map(row)),
      more(total - Math.min(list.length, shownRows), "use the search box to find them"),
      hidden(answer?.hidden, "service"),
      unasked(),
      answer &&
        !total &&
        !answer.hidden &&
        nothing(wanted ? "No services match the search." : "No services are registered."),
    ),
    place.rest &&
      service?.service === place.rest &&
      panel(
        "service",
        service.service,
        isDirectory(service.service)
          ? [controls(), directory(service.service)]
          : [!service.withheld && nothing(count(service.instances.length, "instance")), controls(), instances()],
        unlistedDrains(),
      ),
  );
}
