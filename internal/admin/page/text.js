// Numbers, sizes and times as people read them.
import {serverNow} from "./clock.js";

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

export const age = (time) => (serverNow() - new Date(time)) / 1000;

// who is who made a version, without the schemes of the identities.
export const who = (identities) =>
  (identities || []).filter((id, _, all) => id !== "super:" || all.length === 1).map((id) => id.replace(/^(tag|ip|digest|sasl|x509):/, "")).join(", ");
