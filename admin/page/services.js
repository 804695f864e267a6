// Services with the health of their instances.
import {ask, query, serviceAt} from "./ask.js";
import {confirm} from "./dialog.js";
import {link, mayChange, now, page, seldom, typing} from "./page.js";
import {button, finder, h, hidden, more, nothing, panel, soft, state, when} from "./parts.js";
import {count, number} from "./text.js";

export const title = "Services";

const shownRows = 100;
let wanted = "",
  among = ""; // what is looked for: a service, an instance
let answer; // that of /v1/services
let service; // the one that is looked at

const read = seldom(1500, async (like) => {
  answer = await ask(query("/v1/services", {counts: true, like}));
});

export async function load(place = {rest: ""}) {
  await read(wanted);
  const name = place.rest;
  if (!name) return;
  if (service?.service !== name) among = "";
  const known = answer.counts?.find((c) => c.service === name);
  if (service?.service === name && known?.index === service.index) return; // nothing has changed
  const found = await ask(serviceAt(name));
  if (now.place.rest === name) service = found;
}

// unasked tells that there are more services than the member counts.
export function unasked() {
  const [all, asked] = [answer?.services.length || 0, answer?.counts?.length || 0];
  return (
    all > asked &&
    nothing(`The first ${number(asked)} of ${number(all)} services were asked how they are.`)
  );
}

const search = typing(() => page.look());

const kinds = {passing: "good", warning: "warn", starting: "warn", draining: "warn"};

const health = (c) => (c.error || !c.ready ? "bad" : c.ready < c.instances ? "warn" : "good");
const rank = {bad: 0, warn: 1, good: 2};

// counts are the services, those that are worst first.
export const counts = () =>
  (answer?.counts || []).toSorted(
    (a, b) => rank[health(a)] - rank[health(b)] || a.service.localeCompare(b.service),
  );

export const row = (c) =>
  h(
    "li",
    {key: c.service},
    h(
      "a",
      {
        class: "row",
        href: link("services", c.service),
        "aria-current": c.service === now.place.rest ? "true" : undefined,
      },
      h("span", {class: "wide state " + health(c)}, c.service),
      soft(
        c.error ||
          (c.instances
            ? `${number(c.ready)} of ${number(c.instances)} take calls`
            : "no instances"),
        c.rule && c.rule !== "live" && ", kept from before",
      ),
    ),
  );

function drain(i, undo) {
  const name = service.service;
  let why = "";
  confirm({
    title: undo ? `Give ${i.id} back?` : `Drain ${i.id}?`,
    word: undo ? "Give it back" : "Drain",
    body: () =>
      undo
        ? h("p", {}, `Callers of ${name} use it again, if its check says that it is well.`)
        : [
            h(
              "p",
              {},
              `Callers of ${name} begin no new calls there. It finishes those that it has.`,
            ),
            h(
              "label",
              {},
              "Why",
              h("input", {
                id: "why",
                onInput: (e) => {
                  why = e.target.value;
                },
              }),
            ),
          ],
    act: () =>
      ask(query(serviceAt(name, i.id) + "/drain", {why}), {method: undo ? "DELETE" : "PUT"}),
  });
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
      [i.address !== i.id && i.address, i.version, i.zone && "zone " + i.zone, i.state]
        .filter(Boolean)
        .join(" · "),
      " ",
      i.since && when(i.since, ""),
    ),
    mayChange() &&
      (i.state === "draining"
        ? button("Give back", () => drain(i, true))
        : button("Drain", () => drain(i))),
  );

function instances() {
  const found = service.instances.filter((i) => (i.id + " " + i.address).includes(among));
  const worst = found.toSorted((a, b) => a.ready - b.ready); // those of one kind stay sorted by id
  return [
    service.rule !== "live" &&
      h("p", {class: "problem"}, service.rule_why || "This is what was last known."),
    service.instances.length > 10 &&
      finder("among", "Find an instance", among, (text) => {
        among = text;
        page.draw();
      }),
    h("ul", {id: "instances", class: "rows"}, worst.slice(0, shownRows).map(instance)),
    more(worst.length - shownRows, "search for them"),
    !worst.length && nothing("There is none."),
  ];
}

export function view(place) {
  const list = counts();
  return h(
    "div",
    {class: "split"},
    panel(
      "services",
      "Services",
      finder("service-search", "Find a service", wanted, (text) => {
        wanted = text;
        search();
      }),
      h("ul", {class: "rows"}, list.slice(0, shownRows).map(row)),
      answer && more(answer.services.length - Math.min(list.length, shownRows), "search for them"),
      hidden(answer?.hidden, "service"),
      unasked(),
      answer &&
        !answer.services.length &&
        !answer.hidden &&
        nothing(wanted ? "No service has this name." : "No service is registered."),
    ),
    place.rest &&
      service?.service === place.rest &&
      panel(
        "service",
        service.service,
        h("p", {class: "soft"}, count(service.instances.length, "instance")),
        instances(),
      ),
  );
}
