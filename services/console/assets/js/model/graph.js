// Lines over time.

/** @typedef {{ time: number, value: number }} Point */

/**
 * The sum of some figures at each time at which one of them was measured.
 *
 * @param {import("../api/usage.js").Sample[]} samples
 * @param {(figure: import("../api/usage.js").Figure) => boolean} isMeant
 * @param {"cpu" | "memory"} resource
 * @returns {Point[]}
 */
export function series(samples, isMeant, resource) {
  return samples.flatMap(({ time, figures }) => {
    const meant = [...figures.values()].filter(isMeant);
    return meant.length > 0 ? { time, value: meant.reduce((sum, figure) => sum + figure[resource], 0) } : [];
  });
}

/**
 * An SVG path in a box of 100 by 100. Where samples are missing, the line has a gap.
 *
 * @param {Point[]} points
 * @param {{ from: number, to: number, top: number, gap: number }} scale `gap`: the longest time between two points of one line.
 */
export function pathThrough(points, { from, to, top, gap }) {
  const parts = points.map(({ time, value }, at) => {
    const place = `${(((time - from) / (to - from)) * 100).toFixed(1)} ${(100 - (value / top) * 100).toFixed(1)}`;
    const before = points[at - 1];
    // A line without length is a dot.
    return before && time - before.time <= gap ? `L${place}` : `M${place}h0`;
  });
  return parts.join("");
}
