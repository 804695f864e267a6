// Shows which members a cluster-wide response covers.
import {h} from "./parts.js";

function summary({members, missing}) {
  const total = members.length + missing.length,
    names = members.join(", ");
  if (!members.length) return "No member responded.";
  if (total === 1) return `Covers member ${names}.`;
  return `Covers ${missing.length ? members.length + " of" : "all"} ${total} members: ${names}.`;
}

// Coverage is a component. Its property "of" is the field "coverage" of a response, and "notes" has
// further sentences.
export const Coverage = ({of, notes = [], id = "coverage"}) =>
  of &&
  h(
    "div",
    {id},
    h("p", {class: "soft"}, [of.scope === "cluster" ? summary(of) : of.note, ...notes].join(" ")),
    of.missing.map((m) =>
      h(
        "p",
        {key: m.member, class: "state warn"},
        `Member ${m.member} did not respond (${m.reason}): ${m.detail}`,
      ),
    ),
  );
