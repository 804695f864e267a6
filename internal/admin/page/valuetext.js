// @ts-check
// Conversions between a stored value and the text that the console displays or edits.

// Deeper levels share one indentation, so that the output stays linear in the input's size.
const maxIndentLevels = 20;

const jsonToken = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/**
 * Returns the reason why text is not JSON, or "" if it is.
 * @param {string | undefined} text undefined for a value that is not UTF-8
 */
export function jsonError(text) {
  if (text === undefined) return "it is not UTF-8 text";
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return /** @type {Error} */ (error).message;
  }
}

/**
 * Reports whether text is a JSON object or array.
 * @param {string} text
 */
export const isJSONDocument = (text) => /^\s*[{[]/.test(text) && !jsonError(text);

/**
 * Indents valid JSON, and changes only the whitespace between its tokens. Parsing and serializing
 * it would round 64-bit numbers, reorder numeric keys and drop duplicate keys.
 * @param {string} text
 */
export function formatJSON(text) {
  let formatted = "";
  let previous = "";
  let depth = 0;
  for (const [token] of text.matchAll(jsonToken)) {
    const opened = previous === "{" || previous === "[";
    const closes = token === "}" || token === "]";
    if (opened) depth++;
    if (closes) depth--;

    // An empty object or array stays on one line.
    if (opened !== closes || previous === ",") {
      formatted += "\n" + "  ".repeat(Math.min(depth, maxIndentLevels));
    }
    formatted += token === ":" ? ": " : token;
    previous = token;
  }
  return text.endsWith("\n") ? formatted + "\n" : formatted;
}

/**
 * Returns a value as a textarea holds it, and the line ending that restores the original bytes.
 * A textarea converts both CR and CRLF to LF. If that is irreversible, the result is undefined.
 * @param {string | undefined} stored undefined for a value that is not UTF-8
 * @returns {{text: string, lineEnd: string} | undefined}
 */
export function editableText(stored) {
  if (stored === undefined) return undefined;
  const text = stored.replace(/\r\n?/g, "\n");
  const lineEnd = stored.includes("\r\n") ? "\r\n" : "\n";
  return text.replaceAll("\n", lineEnd) === stored ? {text, lineEnd} : undefined;
}

/**
 * Formats bytes in rows of an offset, hexadecimal codes and printable ASCII characters.
 * @param {string} hex two digits for each byte
 * @param {number} width the number of bytes in a row
 */
export function hexDump(hex, width) {
  const codes = hex.match(/../g) ?? [];
  const rows = [];
  for (let offset = 0; offset < codes.length; offset += width) {
    const row = codes.slice(offset, offset + width);
    const characters = String.fromCharCode(...row.map((code) => parseInt(code, 16)));
    const columns = [
      offset.toString(16).padStart(4, "0"),
      row.join(" ").padEnd(3 * width - 1),
      characters.replace(/[^ -~]/g, "."),
    ];
    rows.push(columns.join("  "));
  }
  return rows.join("\n");
}
