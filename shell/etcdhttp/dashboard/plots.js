// Plots of the members' vitals. Members keep no history, so it begins when the page is opened.

/** @import { Member, Report } from "./api.js" */
import { byId, element, shape } from "./dom.js";
import { clock, colorOf, milliseconds, nameOf, number, percent } from "./format.js";

/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {(member: Member) => number | null | undefined} value
 * @property {(value: number) => string} format
 * @property {number} topMin The axis reaches at least this, so that noise looks small.
 */

/** @typedef {{timeMs: number, members: Member[]}} Sample */

/** @type {Plot[]} */
const PLOTS = [
  { title: "Requests/s", value: ({ vitals }) => vitals?.requests_per_second, format: number, topMin: 10 },
  { title: "Rejected requests/s", value: ({ vitals }) => vitals?.rejected_per_second, format: number, topMin: 10 },
  {
    title: "Memory budget used",
    value: ({ vitals }) => (vitals?.memory_budget_bytes ? vitals.memory_used_bytes / vitals.memory_budget_bytes : null),
    format: percent,
    topMin: 1,
  },
  { title: "WAL fsync, p99", value: ({ vitals }) => vitals?.fsync_p99_ms, format: milliseconds, topMin: 10 },
  { title: "Lag in Raft entries", value: (member) => member.lag_entries, format: number, topMin: 10 },
  {
    title: "Database quota used",
    value: ({ vitals }) => (vitals?.quota_bytes ? vitals.db_bytes / vitals.quota_bytes : null),
    format: percent,
    topMin: 1,
  },
];

const MINUTE_MS = 60000;
const HISTORY_MS = 15 * MINUTE_MS;
/** Samples further apart are not joined. */
const GAP_MS = 7000;

/** @type {Sample[]} */
let history = [];
/**
 * What is drawn: older than the history while paused.
 *
 * @type {Sample[]}
 */
let shown = [];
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

/**
 * Adds a report to the history.
 *
 * @param {Report} report
 */
export function record({ time_ms: timeMs, members }) {
  // A clock that was set back drops the samples after its new time.
  history = history.filter((sample) => sample.timeMs > timeMs - HISTORY_MS && sample.timeMs < timeMs);
  history.push({ timeMs, members });
}

export function forgetHistory() {
  history = [];
}

/** Draws the history as it is now. */
export function showPlots() {
  shown = [...history];
  draw();
}

function draw() {
  const [first, last] = [shown[0], shown.at(-1)];
  if (!first || !last) return;
  const spanMs = Math.max(MINUTE_MS, last.timeMs - first.timeMs);
  /** @param {Sample} sample */
  const xOf = (sample) => 100 - ((last.timeMs - sample.timeMs) / spanMs) * 100;
  for (const { plot, legend, yAxis, xAxis, svg } of views) {
    const highest = Math.max(plot.topMin, ...shown.flatMap(({ members }) => members.map((m) => plot.value(m) ?? 0)));
    const top = roundUp(highest);
    const pointed = pointer?.plot === plot ? nearest(pointer.position * 100, xOf) : undefined;
    const rules = `M0 0H100M0 50H100M0 100H100${pointed ? `M${xOf(pointed)} 0V100` : ""}`;
    const lines = last.members.map(({ id }, position) => {
      const d = path(xOf, (sample) => {
        const value = valueAt(plot, sample, id);
        return value === undefined ? undefined : 100 - (value / top) * 100;
      });
      return shape("path", { class: `line ${colorOf(position)}`, d });
    });
    svg.replaceChildren(shape("path", { class: "rule", d: rules }), ...lines);
    yAxis.replaceChildren(...[top, top / 2, 0].map((value) => element("span", "", plot.format(value))));
    const times = [clock(last.timeMs - spanMs), pointed ? clock(pointed.timeMs) : "", clock(last.timeMs)];
    xAxis.replaceChildren(...times.map((time) => element("span", "", time)));
    const entries = last.members.map((member, position) => {
      const value = valueAt(plot, pointed ?? last, member.id);
      const text = element("span", "", value === undefined ? "–" : plot.format(value));
      const name = element("span", "muted", `${nameOf(member)} `);
      return element("span", "", [element("span", `dot ${colorOf(position)}`), name, text]);
    });
    legend.replaceChildren(...entries);
  }
}

/**
 * @param {Plot} plot
 * @param {Sample} sample
 * @param {string} memberId
 */
function valueAt(plot, sample, memberId) {
  const member = sample.members.find(({ id }) => id === memberId);
  return (member && plot.value(member)) ?? undefined;
}

/**
 * @param {number} x
 * @param {(sample: Sample) => number} xOf
 */
function nearest(x, xOf) {
  return shown.reduce((best, sample) => (Math.abs(xOf(sample) - x) < Math.abs(xOf(best) - x) ? sample : best));
}

/**
 * An SVG path through the samples, broken where they are missing. A lone sample is a dot.
 *
 * @param {(sample: Sample) => number} xOf
 * @param {(sample: Sample) => number | undefined} yOf
 */
function path(xOf, yOf) {
  let d = "";
  let previousMs = -Infinity;
  for (const sample of shown) {
    const y = yOf(sample);
    if (y !== undefined) {
      const point = `${xOf(sample).toFixed(2)} ${y.toFixed(2)}`;
      d += sample.timeMs - previousMs > GAP_MS ? `M${point}h0` : `L${point}`;
    }
    previousMs = y === undefined ? -Infinity : sample.timeMs;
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
