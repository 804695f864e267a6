// @ts-check
// Estimates the server's clock. Ages are measured against it, because the times in responses come
// from the cluster, and the browser's clock may be wrong.

/** The resolution of the Date header, in milliseconds. */
const resolution = 1000;

/** How far the server's clock is ahead of the browser's, in milliseconds. */
let offset = 0;

/** Returns the server's time, like Date.now. */
export const serverNow = () => Date.now() + offset;

/**
 * Corrects the estimate with a response that has just arrived. The response only bounds the
 * server's time, so an estimate within those bounds is kept, and ages do not jitter.
 * @param {Response} response
 * @param {number} elapsed The milliseconds since its request was sent.
 */
export function adjustClock(response, elapsed) {
  const earliest = Date.parse(response.headers.get("Date") ?? "");
  if (Number.isNaN(earliest)) return;
  const latest = earliest + resolution + elapsed;
  offset = Math.min(Math.max(serverNow(), earliest), latest) - Date.now();
}
