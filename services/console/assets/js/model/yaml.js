// Finds out where something stands in a YAML text, without reading its values: the server does that.

/**
 * A line that has a key.
 *
 * @typedef {object} Entry
 * @property {number} line From 0.
 * @property {string[]} path The keys that lead to it and its own; items of lists have none.
 * @property {number} column
 * @property {string} value The rest of the line.
 */

const LINE = /^( *)((?:- +)*)(?:("[^"]*"|'[^']*'|[^\s#'"[{&*!|>%@`-][^:#]*?|-[^\s:][^:]*?)\s*:(?:\s+(.*))?)?$/;

/**
 * @param {string} text
 * @returns {Entry[]}
 */
export function entries(text) {
  /** @type {Entry[]} */
  const found = [];
  /** @type {{ column: number, key: string }[]} */
  let parents = [];
  let scalar = -1;
  text.split("\n").forEach((content, line) => {
    const indentation = content.search(/\S/);
    if (indentation < 0 || (scalar >= 0 && indentation > scalar)) return;
    scalar = -1;
    if (/^(---|\.\.\.)/.test(content)) parents = [];
    const [, spaces = "", dashes = "", quoted, value = ""] = LINE.exec(content) ?? [];
    // A list may stand in the same column as its key.
    if (dashes) parents = parents.filter(({ column }) => column <= spaces.length);
    if (quoted === undefined) {
      // A text of several lines as an item of a list.
      if (/^ *(- +)+[|>][-+\d]*\s*$/.test(content)) scalar = spaces.length;
      return;
    }
    const column = spaces.length + dashes.length;
    parents = parents.filter((parent) => parent.column < column);
    const key = quoted.replace(/^(["'])(.*)\1$/, "$2");
    parents.push({ column, key });
    found.push({ line, path: parents.map(({ key }) => key), column, value });
    if (/^[|>]/.test(value)) scalar = column;
  });
  return found;
}

/**
 * The field that the cursor is in: the path of its parent, and its name as far as it is written.
 *
 * @param {string} text
 * @param {number} offset
 * @returns {{ parent: string[], word: string }}
 */
export function fieldAt(text, offset) {
  const before = text.slice(0, offset);
  const line = before.split("\n").length - 1;
  const known = entries(text);
  const own = known.find((entry) => entry.line === line);
  if (own) return { parent: own.path.slice(0, -1), word: own.path.at(-1) ?? "" };
  const content = text.split("\n")[line] ?? "";
  const typed = content.trim();
  const column = typed ? content.search(/[^\s-]/) : offset - before.lastIndexOf("\n") - 1;
  const isItem = typed.startsWith("-");
  // The nearest line above that stands further left has the parent.
  const above = known.filter((entry) => entry.line < line).reverse();
  const parent = above.find((entry) => entry.column < column && !(isItem && entry.column > content.indexOf("-")));
  return { parent: parent?.path ?? [], word: /^[\w-]*$/.test(typed.replace(/^- */, "")) ? typed.replace(/^- */, "") : "" };
}

/**
 * The only item of a List, as a document of its own.
 *
 * @param {string} list As the server writes it.
 */
export function onlyItem(list) {
  const lines = list.split("\n");
  const item = lines.slice(lines.indexOf("items:") + 1 || lines.length);
  const end = item.findIndex((line) => /^\w/.test(line));
  return item.slice(0, end < 0 ? undefined : end).map((line) => line.slice(2)).join("\n");
}

/**
 * Removes who owns which field: nobody edits that.
 *
 * @param {string} text
 */
export function withoutManagedFields(text) {
  const isManaged = (/** @type {Entry} */ { path }) => path[0] === "metadata" && path[1] === "managedFields";
  const known = entries(text);
  const start = known.findIndex(isManaged);
  if (start < 0) return text;
  const lines = text.split("\n");
  const end = known.slice(start).find((entry) => !isManaged(entry))?.line ?? lines.length;
  lines.splice(known[start]?.line ?? 0, end - (known[start]?.line ?? 0));
  return lines.join("\n").replace(/\n*$/, "\n");
}

/**
 * The pod template of a ReplicaSet or ControllerRevision as the server has written it, without what controllers add to it.
 *
 * @param {string} text
 */
export function podTemplateOf(text) {
  const known = entries(text);
  const start = known.find(({ path }) => /^(data\.)?spec\.template$/.test(path.join(".")));
  if (!start) return "";
  const added = known.filter(({ path }) => /^(\$patch|metadata\.labels\.pod-template-hash)$/.test(path.slice(start.path.length).join(".")));
  const lines = text.trimEnd().split("\n");
  const end = lines.findIndex((content, line) => line > start.line && /\S/.test(content.slice(0, start.column + 1)));
  const isKept = (/** @type {number} */ line) => line > start.line && (end < 0 || line < end) && !added.some((entry) => entry.line === line);
  return lines.filter((_, line) => isKept(line)).map((content) => content.slice(start.column + 2)).join("\n");
}

/**
 * Without what the server writes itself, for comparisons.
 *
 * @param {string} text
 */
export const comparable = (text) => text.replace(/^ {2}(creationTimestamp|generation|resourceVersion|uid): .*\n/gm, "");

/**
 * What the objects of a text are called.
 *
 * @param {string} text
 * @returns {{ text: string, apiVersion: string, kind: string, namespace: string, name: string }[]}
 */
export function documents(text) {
  const parts = text.split(/^---.*$/m).filter((part) => entries(part).length > 0);
  return parts.map((part) => {
    const known = entries(part);
    const valueOf = (/** @type {string} */ path) => {
      const value = known.find((entry) => entry.path.join(".") === path)?.value ?? "";
      return value.replace(/\s+#.*$/, "").replace(/^(["'])(.*)\1$/, "$2");
    };
    const flow = valueOf("metadata");
    const inFlow = (/** @type {string} */ key) => new RegExp(`\\b${key}: *["']?([^,}"' ]+)`).exec(flow)?.[1] ?? "";
    return {
      text: part.replace(/^\n+/, ""),
      apiVersion: valueOf("apiVersion"),
      kind: valueOf("kind"),
      namespace: valueOf("metadata.namespace") || inFlow("namespace"),
      name: valueOf("metadata.name") || inFlow("name"),
    };
  });
}

/**
 * Message and reason of a Status as the server writes it: each on one line, or as a block.
 *
 * @param {string} text
 * @returns {K8s.Status}
 */
export function statusOf(text) {
  const field = (/** @type {string} */ name) => {
    const [, value = "", block = ""] = new RegExp(`^${name}: (.*)\n((?:(?: .*)?\n)*)`, "m").exec(text) ?? [];
    if (value.startsWith("|")) return block.replace(/^ {2}/gm, "").trimEnd();
    if (value.startsWith("'")) return value.slice(1, -1).replaceAll("''", "'");
    return value.startsWith('"') ? JSON.parse(value) : value;
  };
  return { message: field("message"), reason: field("reason") };
}

/**
 * Decodes a file in UTF-8, or in UTF-16 with a byte order mark. `File.text()` would silently replace invalid bytes.
 *
 * @param {string} name
 * @param {Uint8Array} bytes
 */
export function decodeFile(name, bytes) {
  const startsWith = (/** @type {number[]} */ mark) => mark.every((byte, at) => bytes[at] === byte);
  const encoding = startsWith([0xff, 0xfe]) ? "utf-16le" : startsWith([0xfe, 0xff]) ? "utf-16be" : "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new Error(`${name} is not valid ${encoding.toUpperCase()}: save the file as UTF-8`, { cause });
  }
}
