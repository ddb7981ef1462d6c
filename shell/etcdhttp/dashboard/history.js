// The figures that the plots show: the members' own trends, continued by the reports that the page polls.

/** @import { Figures, Member, Report, Trends } from "./api.js" */

/** @typedef {Figures & {timeMs: number}} Point */
/** @typedef {{timeMs: number, series: {member: Member, points: Point[]}[]}} History Points are oldest first. */

/** Points further apart are not joined. */
export const GAP_MS = 7000;
const LENGTH_MS = 15 * 60000;

/** @type {History} */
let history = { timeMs: 0, series: [] };

/** The history up to the last report. Later reports do not change it. */
export function currentHistory() {
  return history;
}

/**
 * Whether reports are missing before this one: the page has just opened, or its tab or connection was asleep.
 *
 * @param {Report} report
 */
export function followsGap(report) {
  return Math.abs(report.time_ms - history.timeMs) > GAP_MS;
}

/**
 * @param {Report} report
 * @param {Trends} [trends] They fill the time since a member's last point.
 */
export function record({ time_ms: timeMs, members }, trends) {
  const series = members.map((member) => {
    const known = history.series.find((old) => old.member.id === member.id)?.points ?? [];
    const lastMs = known.at(-1)?.timeMs ?? 0;
    const kept = trends?.members[member.id]?.map((point) => ({ ...point, timeMs: trends.time_ms - point.age_ms }));
    const earlier = [...known, ...(kept ?? []).filter((point) => point.timeMs > lastMs)];
    // A clock that was set back drops the points after its new time.
    const points = earlier.filter((point) => point.timeMs > timeMs - LENGTH_MS && point.timeMs < timeMs);
    const { vitals, lag_entries, rss_bytes, leader_changes } = member;
    points.push({ ...vitals, lag_entries, rss_bytes, leader_changes, timeMs });
    return { member, points };
  });
  history = { timeMs, series };
}

export function forgetHistory() {
  history = { timeMs: 0, series: [] };
}
