// Plots of the members' vitals.

/** @import { History, Point } from "./history.js" */
import { byId, element, shape, update } from "./dom.js";
import { bytes, clock, colorOf, milliseconds, nameOf, number, percent } from "./format.js";
import { currentHistory, GAP_MS } from "./history.js";

/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {(point: Point) => number | null | undefined} value
 * @property {(value: number) => string} format
 * @property {number} topMin The axis reaches at least this, so that noise looks small.
 */

/** @type {Plot[]} */
const PLOTS = [
  { title: "Requests/s", value: (point) => point.requests_per_second, format: number, topMin: 10 },
  { title: "Rejected requests/s", value: (point) => point.rejected_per_second, format: number, topMin: 10 },
  {
    title: "Memory budget used",
    value: (point) => part(point.memory_used_bytes, point.memory_budget_bytes),
    format: percent,
    topMin: 1,
  },
  { title: "RSS", value: (point) => point.rss_bytes, format: bytes, topMin: 1e8 },
  { title: "WAL fsync, p99", value: (point) => point.fsync_p99_ms, format: milliseconds, topMin: 10 },
  { title: "Lag in Raft entries", value: (point) => point.lag_entries, format: number, topMin: 10 },
  { title: "Leader changes", value: (point) => point.leader_changes, format: number, topMin: 4 },
  {
    title: "Database quota used",
    value: (point) => part(point.db_bytes, point.quota_bytes),
    format: percent,
    topMin: 1,
  },
];

const MINUTE_MS = 60000;

/**
 * What is drawn: older than the current history while paused.
 *
 * @type {History}
 */
let shown = currentHistory();
/**
 * The plot under the pointer, and where, from 0 to 1.
 *
 * @type {{plot: Plot, position: number} | undefined}
 */
let pointer;

const views = PLOTS.map((plot) => {
  const [legend, yAxis, xAxis] = [element("span", "legend"), element("div", "y-axis"), element("div", "x-axis")];
  const svg = shape("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img" });
  svg.setAttribute("aria-label", plot.title);
  svg.addEventListener("pointermove", (event) => {
    const { left, width } = svg.getBoundingClientRect();
    pointer = { plot, position: (event.clientX - left) / width };
    draw();
  });
  svg.addEventListener("pointerleave", () => {
    pointer = undefined;
    draw();
  });
  const caption = element("figcaption", "", [element("h2", "", plot.title), legend]);
  byId("plots").append(element("figure", "card", [caption, yAxis, svg, xAxis]));
  return { plot, legend, yAxis, xAxis, svg };
});

/** Draws the history as it is now. */
export function showPlots() {
  shown = currentHistory();
  draw();
}

function draw() {
  const { timeMs: lastMs, series } = shown;
  const spanMs = Math.max(MINUTE_MS, ...series.map(({ points }) => lastMs - (points[0]?.timeMs ?? lastMs)));
  /** @param {number} timeMs */
  const xOf = (timeMs) => 100 - ((lastMs - timeMs) / spanMs) * 100;
  for (const { plot, legend, yAxis, xAxis, svg } of views) {
    const values = series.flatMap(({ points }) => points.map((point) => plot.value(point) ?? 0));
    const top = roundUp(Math.max(plot.topMin, ...values));
    const pointedMs = pointer?.plot === plot ? lastMs - (1 - pointer.position) * spanMs : undefined;
    const rules = `M0 0H100M0 50H100M0 100H100${pointedMs ? `M${xOf(pointedMs)} 0V100` : ""}`;
    const lines = series.map(({ points }, position) => {
      const d = path(points, xOf, (point) => {
        const value = plot.value(point) ?? undefined;
        return value === undefined ? undefined : 100 - (value / top) * 100;
      });
      return shape("path", { class: `line ${colorOf(position)}`, d });
    });
    svg.replaceChildren(shape("path", { class: "rule", d: rules }), ...lines);
    yAxis.replaceChildren(...[top, top / 2, 0].map((value) => element("span", "", plot.format(value))));
    const times = [clock(lastMs - spanMs), pointedMs ? clock(pointedMs) : "", clock(lastMs)];
    xAxis.replaceChildren(...times.map((time) => element("span", "", time)));
    const entries = series.map(({ member, points }, position) => {
      const point = nearest(points, pointedMs ?? lastMs);
      const value = (point && plot.value(point)) ?? undefined;
      const text = element("span", "", value === undefined ? "–" : plot.format(value));
      const name = element("span", "muted", `${nameOf(member)} `);
      return element("span", "", [element("span", `dot ${colorOf(position)}`), name, text]);
    });
    update(legend, entries);
  }
}

/**
 * @param {number | undefined} usedBytes
 * @param {number | undefined} limitBytes 0 if there is no limit.
 */
function part(usedBytes, limitBytes) {
  return usedBytes !== undefined && limitBytes ? usedBytes / limitBytes : undefined;
}

/**
 * The point at `timeMs`, unless that is in a gap.
 *
 * @param {Point[]} points At least one.
 * @param {number} timeMs
 */
function nearest(points, timeMs) {
  /** @param {Point} point */
  const distance = (point) => Math.abs(point.timeMs - timeMs);
  const found = points.reduce((best, point) => (distance(point) < distance(best) ? point : best));
  return distance(found) <= GAP_MS / 2 ? found : undefined;
}

/**
 * An SVG path through the points, broken where they are missing. A lone point is a dot.
 *
 * @param {Point[]} points
 * @param {(timeMs: number) => number} xOf
 * @param {(point: Point) => number | undefined} yOf
 */
function path(points, xOf, yOf) {
  let d = "";
  let previousMs = -Infinity;
  for (const point of points) {
    const y = yOf(point);
    if (y !== undefined) {
      const place = `${xOf(point.timeMs).toFixed(2)} ${y.toFixed(2)}`;
      d += point.timeMs - previousMs > GAP_MS ? `M${place}h0` : `L${place}`;
    }
    previousMs = y === undefined ? -Infinity : point.timeMs;
  }
  return d;
}

/**
 * The next round number whose half is round too.
 *
 * @param {number} value At least 1.
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 1.2, 1.6, 2, 3, 4, 6, 8].find((factor) => factor * power >= value) ?? 10) * power;
}
