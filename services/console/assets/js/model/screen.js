// The screen of a terminal: what programs print becomes rows of text with colors.
//
// It knows the control sequences that shells, editors and pagers use under TERM=xterm (ECMA-48 and xterm's "Control Sequences").

/** @typedef {{ fg?: string | number, bg?: string | number, bold?: boolean, dim?: boolean, italic?: boolean, underline?: boolean, inverse?: boolean }} Style */
/** @typedef {{ text: string, style: Style }} Cell The second half of a wide character has the text "". */
/** @typedef {Cell[]} Row */

const HISTORY_MAX = 2000;
/** @type {Style} */
const PLAIN = {};
/** @type {Cell} */
const BLANK = { text: " ", style: PLAIN };

/** The letters of DEC's line drawing. @type {Record<string, string>} */
const BOXES = { j: "┘", k: "┐", l: "┌", m: "└", n: "┼", q: "─", t: "├", u: "┤", v: "┴", w: "┬", x: "│", a: "▒", "`": "◆" };

/** A whole control sequence: CSI, OSC and the like, charsets, or a single letter. */
const SEQUENCE = /^\x1b(?:\[([?>=!]?)([\d;:]*)([ -/]*)([@-~])|[\]PX^_][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]+[0-~]|[0-Z\\^-~])/;
/** A beginning that may become one. */
const BEGINNING = /^\x1b(?:\[[?>=!]?[\d;:]*[ -/]*|[\]PX^_][^\x07\x1b]*\x1b?|[ -/]*)$/;
const WIDE = /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6]|\p{Emoji_Presentation}/u;

export class Screen {
  x = 0;
  y = 0;
  /** @type {Style} */
  style = PLAIN;
  /** The rows that scroll. */
  top = 0;
  bottom = 0;
  /** The next character begins a new row. */
  isWrapping = false;
  isCursorShown = true;
  hasApplicationKeys = false;
  isPasteMarked = false;
  saved = { x: 0, y: 0, style: PLAIN };
  /** @type {{ lines: Row[], x: number, y: number } | undefined} The main screen, while an editor has its own. */
  main = undefined;
  /** Letters stand for the parts of boxes. */
  isDrawing = false;
  /** The last letter, which may be repeated. */
  last = " ";
  /** @type {string} The beginning of a sequence whose end has not come. */
  unread = "";
  /** What the terminal answers to questions of programs. */
  answers = "";
  /** @type {Row[]} Rows that have left the screen at its top. */
  history = [];
  /** @type {Row[]} */
  lines = [];

  /**
   * @param {number} columns
   * @param {number} rows
   */
  constructor(columns, rows) {
    this.columns = columns;
    this.rows = rows;
    this.reset();
  }

  reset() {
    this.lines = Array.from({ length: this.rows }, () => this.blankRow());
    [this.x, this.y, this.style, this.top, this.bottom] = [0, 0, PLAIN, 0, this.rows - 1];
    [this.isWrapping, this.isCursorShown, this.hasApplicationKeys, this.isPasteMarked] = [false, true, false, false];
    this.saved = { x: 0, y: 0, style: PLAIN };
    this.main = undefined;
    this.isDrawing = false;
    this.unread = "";
  }

  /** @returns {Row} */
  blankRow() {
    return Array.from({ length: this.columns }, () => BLANK);
  }

  /**
   * @param {number} columns
   * @param {number} rows
   */
  resize(columns, rows) {
    this.columns = columns;
    const fit = (/** @type {Row} */ row) => [...row, ...this.blankRow()].slice(0, columns);
    let lines = this.lines.map(fit);
    // Rows below the cursor go first.
    while (lines.length > rows && this.y < lines.length - 1) lines.pop();
    const above = Math.max(0, lines.length - rows);
    if (!this.main) this.history.push(...lines.slice(0, above));
    lines = lines.slice(above);
    while (lines.length < rows) lines.push(this.blankRow());
    [this.lines, this.rows, this.top, this.bottom] = [lines, rows, 0, rows - 1];
    this.moveTo(this.x, this.y - above);
    if (this.main) {
      const kept = this.main.lines.map(fit).slice(0, rows);
      while (kept.length < rows) kept.push(this.blankRow());
      this.main.lines = kept;
    }
  }

  /** @param {string} text */
  write(text) {
    let rest = this.unread + text;
    this.unread = "";
    while (rest) {
      const sequence = rest.startsWith("\x1b") ? SEQUENCE.exec(rest) : null;
      if (sequence) {
        this.control(sequence);
        rest = rest.slice(sequence[0].length);
      } else if (BEGINNING.test(rest)) {
        this.unread = rest;
        return;
      } else {
        const [letter = ""] = rest;
        this.print(letter);
        rest = rest.slice(letter.length);
      }
    }
  }

  /** @param {string} letter */
  print(letter) {
    if (letter === "\r") this.moveTo(0, this.y);
    else if (letter === "\n" || letter === "\v" || letter === "\f") this.lineFeed();
    else if (letter === "\b") this.moveTo(this.x - 1, this.y);
    else if (letter === "\t") this.moveTo((Math.floor(this.x / 8) + 1) * 8, this.y);
    else if (letter >= " " && letter !== "\x7f") this.put((this.isDrawing && BOXES[letter]) || letter);
  }

  /**
   * @param {string} letter
   * @returns {void}
   */
  put(letter) {
    const row = this.lines[this.y] ?? [];
    if (/^(?:[\p{Mn}\p{Me}]|\u200d|\ufe0f)$/u.test(letter)) {
      // It belongs to the letter before.
      const before = row[this.x - 1];
      if (before) row[this.x - 1] = { ...before, text: before.text + letter };
      return;
    }
    const width = Math.min(WIDE.test(letter) ? 2 : 1, this.columns);
    if (this.isWrapping || this.x + width > this.columns) {
      this.moveTo(0, this.y);
      this.lineFeed();
      return this.put(letter);
    }
    this.last = letter;
    row[this.x] = { text: letter, style: this.style };
    if (width === 2) row[this.x + 1] = { text: "", style: this.style };
    this.x += width;
    if (this.x >= this.columns) [this.x, this.isWrapping] = [this.columns - 1, true];
  }

  /**
   * @param {number} x
   * @param {number} y
   */
  moveTo(x, y) {
    this.x = Math.max(0, Math.min(this.columns - 1, x));
    this.y = Math.max(0, Math.min(this.rows - 1, y));
    this.isWrapping = false;
  }

  lineFeed() {
    if (this.y === this.bottom) this.scroll(1);
    else this.moveTo(this.x, this.y + 1);
  }

  /**
   * Moves the rows between top and bottom up, or down for a negative count.
   *
   * @param {number} count
   * @param {number} [top]
   */
  scroll(count, top = this.top) {
    const height = this.bottom - top + 1;
    for (let left = Math.min(Math.abs(count), height); left > 0; left--) {
      if (count > 0) {
        const [gone] = this.lines.splice(top, 1);
        if (gone && top === 0 && !this.main) this.history.push(gone);
        this.lines.splice(this.bottom, 0, this.blankRow());
      } else {
        this.lines.splice(this.bottom, 1);
        this.lines.splice(top, 0, this.blankRow());
      }
    }
    if (this.history.length > HISTORY_MAX) this.history.splice(0, this.history.length - HISTORY_MAX);
  }

  /** @param {RegExpExecArray} sequence */
  control([whole, prefix = "", parameters = "", between = "", final]) {
    if (final === undefined) return this.escape(whole.slice(1));
    if (between) return;
    const numbers = parameters.split(/[;:]/).map(Number);
    const [first = 0, second = 0] = numbers;
    const count = Math.max(1, first);
    if (prefix === "?" && (final === "h" || final === "l")) return numbers.forEach((mode) => this.setMode(mode, final === "h"));
    if (prefix) return;
    switch (final) {
      case "A": return this.moveTo(this.x, this.y - count);
      case "B": case "e": return this.moveTo(this.x, this.y + count);
      case "C": case "a": return this.moveTo(this.x + count, this.y);
      case "D": return this.moveTo(this.x - count, this.y);
      case "E": return this.moveTo(0, this.y + count);
      case "F": return this.moveTo(0, this.y - count);
      case "G": case "`": return this.moveTo(count - 1, this.y);
      case "d": return this.moveTo(this.x, count - 1);
      case "H": case "f": return this.moveTo(Math.max(1, second) - 1, count - 1);
      case "J": return this.eraseScreen(first);
      case "K": return this.eraseLine(first);
      case "L": if (this.isInRegion()) this.scroll(-count, this.y); return;
      case "M": if (this.isInRegion()) this.deleteLines(count); return;
      case "P": return this.shiftRow(count, 0);
      case "@": return this.shiftRow(0, count);
      case "Z": return this.moveTo((Math.ceil(this.x / 8) - 1) * 8, this.y);
      case "b": for (let left = Math.min(count, this.columns * this.rows); left > 0; left--) this.put(this.last); return;
      case "X": return this.blank(this.y, this.x, this.x + count);
      case "S": return this.scroll(count);
      case "T": return this.scroll(-count);
      case "m": return this.setStyle(parameters.split(/[;:]/).map(Number));
      case "r":
        [this.top, this.bottom] = [count - 1, Math.min(this.rows, second || this.rows) - 1];
        if (this.top >= this.bottom) [this.top, this.bottom] = [0, this.rows - 1];
        return this.moveTo(0, 0);
      case "s": return this.save();
      case "u": return this.restore();
      case "n": if (first === 6) this.answers += `\x1b[${this.y + 1};${this.x + 1}R`; return;
      case "c": this.answers += "\x1b[?1;2c"; return;
      default:
    }
  }

  isInRegion() {
    return this.y >= this.top && this.y <= this.bottom;
  }

  /** Without keeping them in the history. @param {number} count */
  deleteLines(count) {
    const height = Math.min(count, this.bottom - this.y + 1);
    this.lines.splice(this.y, height);
    this.lines.splice(this.bottom - height + 1, 0, ...Array.from({ length: height }, () => this.blankRow()));
  }

  /** @param {string} letter */
  escape(letter) {
    if (letter === "7") this.save();
    else if (letter === "8") this.restore();
    else if (letter === "D") this.lineFeed();
    else if (letter === "E") { this.moveTo(0, this.y); this.lineFeed(); }
    else if (letter === "M") { if (this.y === this.top) this.scroll(-1); else this.moveTo(this.x, this.y - 1); }
    else if (letter === "c") this.reset();
    else if (letter === "(0") this.isDrawing = true;
    else if (letter === "(B") this.isDrawing = false;
  }

  save() {
    this.saved = { x: this.x, y: this.y, style: this.style };
  }

  restore() {
    this.moveTo(this.saved.x, this.saved.y);
    this.style = this.saved.style;
  }

  /**
   * @param {number} mode
   * @param {boolean} isSet
   */
  setMode(mode, isSet) {
    if (mode === 1) this.hasApplicationKeys = isSet;
    else if (mode === 25) this.isCursorShown = isSet;
    else if (mode === 2004) this.isPasteMarked = isSet;
    else if (mode === 1048) { if (isSet) this.save(); else this.restore(); }
    else if (mode === 47 || mode === 1047 || mode === 1049) this.useOtherScreen(isSet);
  }

  /** @param {boolean} isOther */
  useOtherScreen(isOther) {
    if (isOther && !this.main) {
      this.main = { lines: this.lines, x: this.x, y: this.y };
      this.lines = Array.from({ length: this.rows }, () => this.blankRow());
    } else if (!isOther && this.main) {
      const { lines, x, y } = this.main;
      [this.main, this.lines, this.top, this.bottom] = [undefined, lines, 0, this.rows - 1];
      this.moveTo(x, y);
    }
  }

  /** @param {number} part 0: after the cursor, 1: before it, 2: all, 3: the history */
  eraseScreen(part) {
    if (part === 3) this.history = [];
    if (part > 2) return;
    this.eraseLine(part);
    const [from, to] = [[this.y + 1, this.rows], [0, this.y], [0, this.rows]][part] ?? [0, 0];
    for (let y = from ?? 0; y < (to ?? 0); y++) this.blank(y, 0, this.columns);
  }

  /** @param {number} part */
  eraseLine(part) {
    const [from, to] = [[this.x, this.columns], [0, this.x + 1], [0, this.columns]][part] ?? [0, 0];
    this.blank(this.y, from ?? 0, to ?? 0);
  }

  /**
   * Blanks have the present background.
   *
   * @param {number} y
   * @param {number} from
   * @param {number} to
   */
  blank(y, from, to) {
    const { bg } = this.style;
    this.lines[y]?.fill(bg === undefined ? BLANK : { text: " ", style: { bg } }, from, to);
  }

  /**
   * Deletes characters at the cursor, and inserts blanks there.
   *
   * @param {number} deleted
   * @param {number} inserted
   */
  shiftRow(deleted, inserted) {
    const row = this.lines[this.y] ?? [];
    row.splice(this.x, deleted, ...this.blankRow().slice(0, inserted));
    this.lines[this.y] = [...row, ...this.blankRow()].slice(0, this.columns);
  }

  /** @param {number[]} codes */
  setStyle(codes) {
    let style = { ...this.style };
    for (let at = 0; at < codes.length; at++) {
      const code = codes[at] ?? 0;
      const flags = /** @type {const} */ ({ 1: "bold", 2: "dim", 3: "italic", 4: "underline", 7: "inverse" });
      if (code === 0) style = {};
      else if (code in flags) style[flags[/** @type {keyof typeof flags} */ (code)]] = true;
      else if (code === 22) style = { ...style, bold: false, dim: false };
      else if (code === 23) style.italic = false;
      else if (code === 24) style.underline = false;
      else if (code === 27) style.inverse = false;
      else if (code === 39) delete style.fg;
      else if (code === 49) delete style.bg;
      else if (code === 38 || code === 48) {
        const isIndexed = codes[at + 1] === 5;
        const color = isIndexed ? indexed(codes[at + 2] ?? 0) : `rgb(${codes.slice(at + 2, at + 5).join(" ")})`;
        style[code === 38 ? "fg" : "bg"] = color;
        at += isIndexed ? 2 : 4;
      } else if (code >= 30 && code < 38) style.fg = code - 30;
      else if (code >= 40 && code < 48) style.bg = code - 40;
      else if (code >= 90 && code < 98) style.fg = code - 82;
      else if (code >= 100 && code < 108) style.bg = code - 92;
    }
    this.style = Object.values(style).some((value) => value !== undefined && value !== false) ? style : PLAIN;
  }
}

/**
 * A color of xterm's 256: the first 16 are those of the theme.
 *
 * @param {number} index
 * @returns {string | number}
 */
function indexed(index) {
  if (index < 16) return index;
  if (index >= 232) return `rgb(${Array(3).fill(8 + (index - 232) * 10).join(" ")})`;
  const level = (/** @type {number} */ step) => (step ? 55 + step * 40 : 0);
  const cube = index - 16;
  return `rgb(${[Math.floor(cube / 36), Math.floor(cube / 6) % 6, cube % 6].map(level).join(" ")})`;
}

/**
 * A row as runs of the same style, without the blanks at its end.
 *
 * @param {Row} row
 * @returns {Cell[]}
 */
export function runs(row) {
  /** @type {Cell[]} */
  const found = [];
  for (const { text, style } of row) {
    const last = found.at(-1);
    if (last && last.style === style) last.text += text;
    else found.push({ text, style });
  }
  const last = found.at(-1);
  if (last && last.style === PLAIN) last.text = last.text.trimEnd();
  return found;
}

/** @type {Record<string, string>} */
const KEYS = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", Delete: "\x1b[3~", Insert: "\x1b[2~",
  PageUp: "\x1b[5~", PageDown: "\x1b[6~", F1: "\x1bOP", F2: "\x1bOQ", F3: "\x1bOR", F4: "\x1bOS", F5: "\x1b[15~",
  F6: "\x1b[17~", F7: "\x1b[18~", F8: "\x1b[19~", F9: "\x1b[20~", F10: "\x1b[21~", F11: "\x1b[23~", F12: "\x1b[24~",
};
/** @type {Record<string, string>} */
const ARROWS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };

/**
 * What a key sends; undefined for letters, which come as text.
 *
 * @param {{ key: string, ctrlKey: boolean, altKey: boolean, metaKey: boolean }} event
 * @param {boolean} hasApplicationKeys
 * @returns {string | undefined}
 */
export function keySequence({ key, ctrlKey, altKey, metaKey }, hasApplicationKeys) {
  if (metaKey) return undefined;
  const arrow = ARROWS[key];
  if (arrow) return ctrlKey ? `\x1b[1;5${arrow}` : `\x1b${hasApplicationKeys ? "O" : "["}${arrow}`;
  if (KEYS[key]) return KEYS[key];
  if (key.length !== 1) return undefined;
  if (ctrlKey && !altKey) {
    const code = key === " " ? 0 : key.toUpperCase().charCodeAt(0) - 64;
    return code >= 0 && code < 32 ? String.fromCharCode(code) : undefined;
  }
  return altKey && !ctrlKey ? `\x1b${key}` : undefined;
}
