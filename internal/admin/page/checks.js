// @ts-check
// The outcomes of the overview's requests. The absence of warnings means that there is no problem
// only if every source has been read, so the overview names those that have not.
import {Refusal} from "./ask.js";
import {page} from "./page.js";
import {h, nothing, signInHint} from "./parts.js";

const needsToken = "this requires a token";

/** @param {unknown} error */
function describeCause(error) {
  if (error instanceof Refusal && error.status === 401) return needsToken;
  return /** @type {Error} */ (error).message.replace(/\.$/, "");
}

export class Checks {
  /** @type {Map<string, string>} The causes of the latest failures, by source. */
  #failures = new Map();
  #hasRun = false;

  /**
   * Reads the sources concurrently, and redraws the page after each. It never rejects.
   * @param {Record<string, () => unknown>} sources
   */
  async run(sources) {
    const reads = Object.entries(sources).map(async ([name, read]) => {
      try {
        await read();
        this.#failures.delete(name);
      } catch (error) {
        this.#failures.set(name, describeCause(error));
      }
      page.draw();
    });
    await Promise.all(reads);
    this.#hasRun = true;
  }

  /** @param {string} name */
  hasFailed(name) {
    return this.#failures.has(name);
  }

  /**
   * Renders one line for each cause of failure, and the verdict.
   * @param {boolean} isClean Whether the sources that were read report no problem.
   */
  render(isClean) {
    const lines = [...new Set(this.#failures.values())].sort().map((cause) => {
      const names = [...this.#failures.keys()].filter((name) => this.#failures.get(name) === cause);
      const text = `Not checked: ${names.sort().join(", ")} (${cause}).`;
      return cause === needsToken ? signInHint(text) : nothing(text);
    });
    const verdict = lines.length ? "The other checks found no problems." : "No problems detected.";
    return h("div", {id: "checks"}, [lines, isClean && nothing(this.#hasRun ? verdict : "Checking…")]);
  }
}
