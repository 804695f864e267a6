// Numbers, sizes and times as people read them.

const whole = new Intl.NumberFormat("en");

export const number = (n) => whole.format(Math.round(n));

export const count = (n, what, many = what + "s") => `${number(n)} ${n === 1 ? what : many}`;

// few is a number with as many digits as matter.
export const few = (n) =>
  n >= 10 || n === 0 ? number(n) : n < 0.01 ? "<0.01" : n.toFixed(n >= 1 ? 1 : 2);

export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let i = 0;
  for (; n >= 1024 && i < units.length - 1; i++) n /= 1024;
  return (i ? few(n) : n) + " " + units[i];
}

export function span(seconds) {
  const s = Math.max(0, seconds);
  if (s < 90) return Math.round(s) + " s";
  if (s < 5400) return Math.round(s / 60) + " min";
  if (s < 129600) return Math.round(s / 3600) + " h";
  return Math.round(s / 86400) + " days";
}

export const age = (time) => (Date.now() - new Date(time)) / 1000;

// who is who made a version, without the schemes of the identities.
export const who = (identities) =>
  (identities || []).map((id) => id.replace(/^(tag|ip|digest|sasl|x509):/, "")).join(", ");

const around = 2; // lines that are shown beside a change
const mostLines = 500; // that are shown at all
const farthest = 300; // lines: texts that differ for longer are told as one change

// difference tells which lines of a text become which others, as a unified diff does.
export function difference(from, to) {
  const [a, b] = [from, to].map((text) => (text ? text.replace(/\n$/, "").split("\n") : []));
  let tail = 0; // how many lines are the same at the end
  while (tail < Math.min(a.length, b.length) && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const ends = [a.length - tail, b.length - tail],
    steps = [];
  for (let i = 0, j = 0; i < ends[0] || j < ends[1];) {
    const [x, y] = meet(a, b, i, j, ends);
    for (const line of a.slice(i, i + x)) steps.push("-" + line);
    for (const line of b.slice(j, j + y)) steps.push("+" + line);
    [i, j] = [i + x, j + y];
    while (i < ends[0] && j < ends[1] && a[i] === b[j]) {
      steps.push(" " + a[i++]);
      j++;
    }
  }
  steps.push(...a.slice(ends[0], ends[0] + around).map((line) => " " + line));
  const shown = excerpt(steps);
  if (from && to && from.endsWith("\n") !== to.endsWith("\n"))
    shown.push(`@ ${to.endsWith("\n") ? "added" : "removed"} newline at end of value`);
  return shown.join("\n");
}

// meet tells how many lines after i and j the texts are the same again.
function meet(a, b, i, j, [endA, endB]) {
  for (let d = 0; d <= farthest; d++) {
    for (let x = 0; x <= d; x++) {
      const [k, l] = [i + x, j + d - x];
      if ((k < endA && l < endB && a[k] === b[l]) || (k === endA && l === endB)) return [x, d - x];
    }
  }
  return [endA - i, endB - j];
}

// excerpt leaves out what is far from changes, and what is too much.
function excerpt(steps) {
  const shown = [];
  let last = -1; // the last line that is shown
  steps.forEach((_, at) => {
    const near = steps.slice(Math.max(0, at - around), at + around + 1);
    if (!near.some((line) => line[0] !== " ")) return;
    if (at > last + 1) shown.push(`@ ${count(at - last - 1, "unchanged line")}`);
    shown.push(steps[at]);
    last = at;
  });
  const more = shown.length - mostLines;
  return more > 0 ? [...shown.slice(0, mostLines), `@ and ${count(more, "more line")}`] : shown;
}
