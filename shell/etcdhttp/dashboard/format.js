// Numbers and names as text, in the units of `etcdctl top`.

/** @import { Member } from "./api.js" */

/**
 * A count or a rate.
 *
 * @param {number} value
 */
export function number(value) {
  if (value > 0 && value < 0.05) return "<0.1";
  if (value < 9.95) return String(Number(value.toFixed(1)));
  if (value < 9999.5) return value.toFixed(0);
  const [divisor, unit] = value < 999950 ? [1e3, "k"] : value < 999950000 ? [1e6, "M"] : [1e9, "G"];
  return `${Number((value / divisor).toFixed(1))}${unit}`;
}

/** @param {number} value */
export function bytes(value) {
  let scaled = value;
  for (const unit of ["B", "kB", "MB", "GB"]) {
    if (scaled < 999.5) return `${scaled.toFixed(scaled < 9.95 && unit !== "B" ? 1 : 0)} ${unit}`;
    scaled /= 1000;
  }
  return `${number(scaled)} TB`;
}

/** @param {number} value */
export function milliseconds(value) {
  return value < 999.5 ? `${number(value)} ms` : `${number(value / 1000)} s`;
}

/** @param {number} part From 0 to 1. */
export function percent(part) {
  if (part > 0 && part < 0.005) return "<1%";
  return `${(part * 100).toFixed(0)}%`;
}

/** @param {number} timeMs Since 1970. */
export function clock(timeMs) {
  return new Date(timeMs).toLocaleTimeString([], { hourCycle: "h23" });
}

/**
 * The name of a member, or its ID if it has not started.
 *
 * @param {Member} member
 */
export function nameOf(member) {
  return member.name || member.id;
}

/**
 * The CSS class that gives a member its color in tables and plots.
 *
 * @param {number} position In the member list.
 */
export function colorOf(position) {
  return `color${position % 7}`;
}
