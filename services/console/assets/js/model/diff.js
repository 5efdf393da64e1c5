// Differences between texts, line by line.

/** @typedef {{ kind: "same" | "removed" | "added", text: string, old?: number, new?: number }} Line */
/** @typedef {{ from: number, to: number, lines: string[] }} Change Replaces the lines [from, to) of the old text. */

/** Above this, what lies between equal beginnings and ends counts as changed as a whole. */
const EDITS_MAX = 600;

/**
 * The shortest changes from one text to another (E. W. Myers, "An O(ND) Difference Algorithm").
 *
 * @param {string[]} old
 * @param {string[]} fresh
 * @returns {Change[]}
 */
export function changes(old, fresh) {
  let start = 0;
  while (start < old.length && start < fresh.length && old[start] === fresh[start]) start++;
  let [oldEnd, newEnd] = [old.length, fresh.length];
  while (oldEnd > start && newEnd > start && old[oldEnd - 1] === fresh[newEnd - 1]) [oldEnd, newEnd] = [oldEnd - 1, newEnd - 1];
  const kept = commonLines(old.slice(start, oldEnd), fresh.slice(start, newEnd));
  /** @type {Change[]} */
  const found = [];
  let [atOld, atNew] = [start, start];
  for (const [x, y] of [...kept.map(([x, y]) => [x + start, y + start]), [oldEnd, newEnd]]) {
    if (x === undefined || y === undefined) continue;
    if (x > atOld || y > atNew) found.push({ from: atOld, to: x, lines: fresh.slice(atNew, y) });
    [atOld, atNew] = [x + 1, y + 1];
  }
  return found;
}

/**
 * Pairs of equal lines that a shortest edit keeps.
 *
 * @param {string[]} old
 * @param {string[]} fresh
 * @returns {[number, number][]}
 */
function commonLines(old, fresh) {
  const edits = Math.min(old.length + fresh.length, EDITS_MAX);
  /** @type {Map<number, number>} The furthest old line by diagonal. */
  let furthest = new Map([[1, 0]]);
  const steps = [];
  for (let edit = 0; edit <= edits; edit++) {
    steps.push(furthest);
    const next = new Map(furthest);
    for (let diagonal = -edit; diagonal <= edit; diagonal += 2) {
      let x = advance(furthest, diagonal, edit);
      while (x < old.length && x - diagonal < fresh.length && old[x] === fresh[x - diagonal]) x++;
      next.set(diagonal, x);
      if (x >= old.length && x - diagonal >= fresh.length) return backtrack(steps, old.length, fresh.length);
    }
    furthest = next;
  }
  return [];
}

/**
 * @param {Map<number, number>} furthest
 * @param {number} diagonal
 * @param {number} edit
 */
function advance(furthest, diagonal, edit) {
  const [below, above] = [furthest.get(diagonal - 1) ?? -1, furthest.get(diagonal + 1) ?? -1];
  return diagonal === -edit || (diagonal !== edit && below < above) ? above : below + 1;
}

/**
 * @param {Map<number, number>[]} steps
 * @param {number} x
 * @param {number} y
 */
function backtrack(steps, x, y) {
  /** @type {[number, number][]} */
  const kept = [];
  for (let edit = steps.length - 1; edit >= 0; edit--) {
    const furthest = steps[edit] ?? new Map();
    const diagonal = x - y;
    const [below, above] = [furthest.get(diagonal - 1) ?? -1, furthest.get(diagonal + 1) ?? -1];
    const previous = diagonal === -edit || (diagonal !== edit && below < above) ? diagonal + 1 : diagonal - 1;
    const previousX = furthest.get(previous) ?? 0;
    const previousY = previousX - previous;
    while (x > previousX && y > previousY && x > 0 && y > 0) {
      [x, y] = [x - 1, y - 1];
      kept.push([x, y]);
    }
    [x, y] = [previousX, previousY];
  }
  return kept.reverse();
}

/**
 * The lines of both texts, with those around the changes.
 *
 * @param {string} old
 * @param {string} fresh
 * @param {number} [context] Unchanged lines that are shown on each side of a change.
 * @returns {Line[][]} One list for each group of changes.
 */
export function diff(old, fresh, context = 3) {
  const [oldLines, newLines] = [split(old), split(fresh)];
  /** @type {Line[][]} */
  const groups = [];
  let [shown, shift] = [0, 0];
  for (const { from, to, lines } of changes(oldLines, newLines)) {
    const isNear = groups.length > 0 && from - context <= shown;
    if (!isNear) {
      const end = groups.at(-1);
      if (end) same(end, oldLines, shown, shown + context, shift);
      groups.push([]);
    }
    const group = groups[groups.length - 1] ?? [];
    same(group, oldLines, isNear ? shown : Math.max(0, from - context), from, shift);
    for (let at = from; at < to; at++) group.push({ kind: "removed", text: oldLines[at] ?? "", old: at + 1 });
    lines.forEach((text, at) => group.push({ kind: "added", text, new: from + shift + at + 1 }));
    shift += lines.length - (to - from);
    shown = to;
  }
  const last = groups.at(-1);
  if (last) same(last, oldLines, shown, Math.min(oldLines.length, shown + context), shift);
  return groups;
}

/**
 * @param {Line[]} group
 * @param {string[]} lines
 * @param {number} from
 * @param {number} to
 * @param {number} shift
 */
function same(group, lines, from, to, shift) {
  for (let at = from; at < to; at++) group.push({ kind: "same", text: lines[at] ?? "", old: at + 1, new: at + shift + 1 });
}

/** @param {string} text */
const split = (text) => (text ? text.replace(/\n$/, "").split("\n") : []);

/**
 * Applies the changes that two people made to the same text. Where they changed the same lines, both versions stand between
 * marks, as git writes them.
 *
 * @param {string} base
 * @param {string} mine
 * @param {string} theirs
 * @returns {{ text: string, conflicts: number }}
 */
export function merge(base, mine, theirs) {
  const lines = split(base);
  const [ours, others] = [changes(lines, split(mine)), changes(lines, split(theirs))];
  /** @type {string[]} */
  const merged = [];
  let [at, conflicts] = [0, 0];
  while (ours.length > 0 || others.length > 0) {
    const from = Math.min(ours[0]?.from ?? Infinity, others[0]?.from ?? Infinity);
    merged.push(...lines.slice(at, from));
    // All changes that touch one another are decided together.
    const [left, right] = [/** @type {Change[]} */ ([]), /** @type {Change[]} */ ([])];
    let to = from;
    for (let isLarger = true; isLarger; ) {
      isLarger = false;
      for (const [source, taken] of /** @type {const} */ ([[ours, left], [others, right]])) {
        while (source[0] && source[0].from <= to) {
          const next = /** @type {Change} */ (source.shift());
          taken.push(next);
          to = Math.max(to, next.to);
          isLarger = true;
        }
      }
    }
    const [my, their] = [apply(lines, left, from, to), apply(lines, right, from, to)];
    if (right.length === 0 || my.join("\n") === their.join("\n")) merged.push(...my);
    else if (left.length === 0) merged.push(...their);
    else {
      conflicts += 1;
      merged.push("<<<<<<< yours", ...my, "=======", ...their, ">>>>>>> on the server");
    }
    at = to;
  }
  merged.push(...lines.slice(at));
  return { text: `${merged.join("\n")}\n`, conflicts };
}

/**
 * @param {string[]} lines
 * @param {Change[]} changes
 * @param {number} from
 * @param {number} to
 */
function apply(lines, changes, from, to) {
  const result = [];
  let at = from;
  for (const change of changes) {
    result.push(...lines.slice(at, change.from), ...change.lines);
    at = change.to;
  }
  return [...result, ...lines.slice(at, to)];
}
