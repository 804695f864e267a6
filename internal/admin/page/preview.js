// @ts-check
// The preview of a znode's value: formatted JSON, the stored text, or hexadecimal bytes.
import {ask, query} from "./ask.js";
import {page} from "./page.js";
import {h, nothing, problem} from "./parts.js";
import {bytes} from "./text.js";
import {formatJSON, hexDump, isJSONDocument} from "./valuetext.js";

/**
 * @typedef {"Formatted" | "Text" | "Hex"} Format
 * @typedef {{size: number, changed_zxid: string, value?: string, cut?: boolean}} Znode
 */

/**
 * Returns the formats that can show a value. The first is the default.
 * @param {Znode} znode
 * @returns {[Format, ...Format[]]}
 */
function formatsOf({value, cut}) {
  if (!value) return ["Hex"];
  if (!cut && isJSONDocument(value)) return ["Formatted", "Text", "Hex"];
  // Binary encodings such as protobuf are often valid UTF-8, but contain control characters.
  return /(?![\t\n]|\r\n)\p{Cc}/u.test(value) ? ["Hex", "Text"] : ["Text", "Hex"];
}

/**
 * @param {number} shown
 * @param {number} size
 */
const truncationNote = (shown, size) =>
  shown < size &&
  nothing(`Showing the first ${bytes(shown)} of ${bytes(size)}. Download the value to see it all.`);

/** The preview of one path, with the format that the user has selected for it. */
export class Preview {
  #path;
  /** @type {Format | undefined} */
  #selected;
  /** @type {{changed_zxid?: string, head?: string, error?: unknown}} */
  #hex = {};

  /** @param {string} path */
  constructor(path) {
    this.#path = path;
  }

  /**
   * Reads the bytes of the hex view once per version, because a large value costs chunk reads.
   * @param {Znode} znode
   */
  async load(znode) {
    if (!znode.size || this.#format(znode) !== "Hex") return;
    if (this.#hex.changed_zxid === znode.changed_zxid) return;
    try {
      this.#hex = await ask(query("/v1/tree", {path: this.#path, head: true, limit: 1}));
    } catch (error) {
      this.#hex = {error};
    }
  }

  /** @param {Znode} znode */
  view(znode) {
    if (!znode.size) return nothing("The value is empty.");
    const formats = formatsOf(znode);
    const current = this.#format(znode);
    const buttons = formats.map((format) => {
      const onClick = async () => {
        this.#selected = format;
        await this.load(znode);
        page.draw();
      };
      return h("button", {"aria-pressed": String(format === current), onClick}, format);
    });
    return [
      formats.length > 1 && h("p", {id: "formats", class: "choice"}, buttons),
      current === "Hex" ? this.#hexView(znode) : textView(znode, current),
    ];
  }

  /** @param {Znode} znode */
  #format(znode) {
    const formats = formatsOf(znode);
    return formats.find((format) => format === this.#selected) ?? formats[0];
  }

  /** @param {Znode} znode */
  #hexView({size}) {
    const {head, error} = this.#hex;
    if (!head) return problem(error) || nothing("Loading…");
    const width = matchMedia("(min-width: 68rem)").matches ? 16 : 8;
    return [
      h("pre", {id: "hex", tabIndex: 0}, hexDump(head, width)),
      truncationNote(head.length / 2, size),
    ];
  }
}

/**
 * @param {Znode} znode
 * @param {Format} format
 */
function textView({value = "", cut, size}, format) {
  const text = format === "Formatted" ? formatJSON(value) : value;
  return [
    h("pre", {id: "value", tabIndex: 0}, cut ? text + "\n…" : text),
    cut && truncationNote(new Blob([value]).size, size),
  ];
}
