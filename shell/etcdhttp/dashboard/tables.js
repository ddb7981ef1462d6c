// The tables of the page.

/** @import { ClientLimits, Member, PrefixSize, Report, Vitals } from "./api.js" */
/** @import { Badge } from "./health.js" */
import { byId, element, update } from "./dom.js";
import { bytes, clock, colorOf, milliseconds, nameOf, number, percent } from "./format.js";
import { roleOf, stateOf } from "./health.js";

/**
 * A header, the CSS class of the column, and the content of a cell.
 *
 * @template Row
 * @typedef {[string, "name" | "label" | "text" | "figure", (row: Row) => string | HTMLElement]} Column
 */

/** @typedef {[warning: number, bad: number]} Limits The same as in `etcdctl top`. */
/** @type {Limits} */
const FSYNC_LIMITS_MS = [10, 100];
/** @type {Limits} */
const LAG_LIMITS = [1000, 5000];
/** @type {Limits} */
const USE_LIMITS = [0.8, 0.95];
const MISSING = "–";
/** A figure that the member's release does not report. */
const UNKNOWN = "unknown";

/**
 * @param {Report} report
 * @param {string} own The name of the reporting member.
 * @param {boolean} isStale Whether the members may have changed unnoticed.
 */
export function showTables(report, own, isStale) {
  const recent = `on ${own}, last ${report.window_seconds.toFixed(0)} s`;
  const isScanned = report.prefixes_revision > 0;
  update(byId("clients-scope"), report.members.length > 1 ? `${recent}; each member lists its own` : recent);
  update(byId("largest-scope"), isScanned ? `at revision ${report.prefixes_revision}` : "");
  update(byId("busiest-scope"), recent);
  update(byId("slow-scope"), `on ${own}`);
  update(byId("lagging-scope"), `on ${own}`);

  showMembers(report, isStale);
  table("clients", report.clients, "No recent requests.", [
    ["Client", "name", (row) => row.client],
    ["Share of load", "text", (row) => bar(row.share, percent(row.share))],
    ["Requests/s", "figure", (row) => number(row.requests_per_second)],
    ["Rejected/s", "figure", (row) => rejections(row.rejected_per_second)],
    ["Limit", "text", (row) => clientLimits(row.limits)],
    ["Keys/s", "figure", (row) => number(row.keys_per_second)],
    ["In/s", "figure", (row) => bytes(row.received_bytes_per_second)],
    ["Out/s", "figure", (row) => bytes(row.sent_bytes_per_second)],
    ["Memory", "figure", (row) => bytes(row.memory_bytes)],
    ["Watchers", "figure", (row) => number(row.watchers)],
    ["Heaviest RPC", "text", (row) => row.method],
    ["From", "text", (row) => row.address],
  ]);
  byId("quotas-card").hidden = report.quotas.length === 0;
  table("quotas", report.quotas, "", [
    ["Prefix", "name", (row) => row.prefix],
    ["Live", "text", (row) => usedOf(row.bytes, row.bytes_max, bytes)],
    ["Keys", "text", (row) => usedOf(row.keys, row.keys_max, number)],
    ["History", "text", (row) => usedOf(row.history_bytes, row.history_bytes_max, bytes)],
    ["Rejected writes", "figure", (row) => rejections(row.rejected)],
  ]);
  /** @param {PrefixSize} row */
  const total = (row) => row.bytes + row.history_bytes;
  const largest = Math.max(1, ...report.largest_prefixes.map(total));
  table("largest", report.largest_prefixes, isScanned ? "No keys." : "The first scan is in progress.", [
    ["Prefix", "name", (row) => row.prefix],
    ["Keys", "figure", (row) => number(row.keys)],
    ["Live", "figure", (row) => bytes(row.bytes)],
    ["History", "figure", (row) => bytes(row.history_bytes)],
    ["Total", "text", (row) => bar(total(row) / largest, bytes(total(row)))],
  ]);
  table("busiest", report.busiest_prefixes, "No recent requests for keys.", [
    ["Prefix", "name", (row) => row.prefix],
    ["Reads/s", "figure", (row) => number(row.reads_per_second)],
    ["Writes/s", "figure", (row) => number(row.writes_per_second)],
    ["Failed/s", "figure", (row) => rejections(row.failed_per_second)],
    ["Bytes/s", "figure", (row) => bytes(row.bytes_per_second)],
  ]);
  table("slow", report.slow_requests, "No slow requests.", [
    ["Client", "name", (row) => row.client],
    ["RPC", "text", (row) => row.method],
    ["Key", "name", (row) => row.key],
    ["Took", "figure", (row) => milliseconds(row.took_ms)],
    ["Response", "figure", (row) => bytes(row.response_bytes)],
    ["At", "figure", (row) => clock(row.time_ms)],
  ]);
  table("lagging", report.lagging_watchers, "No watcher is behind.", [
    ["Client", "name", (row) => row.client],
    ["Key", "name", (row) => row.key],
    ["Watchers", "figure", (row) => number(row.watchers)],
    ["Revisions behind", "figure", (row) => number(row.lag_revisions)],
  ]);
}

/** Chooses each table's layout for the present width. */
export function fitTables() {
  for (const parent of document.querySelectorAll(".rows")) {
    // Phones also report a new height while they scroll.
    if (parent.getAttribute("data-width") === String(innerWidth)) continue;
    parent.classList.remove("stacked");
    stackIfWide(parent);
  }
}

/**
 * A table that is too wide becomes blocks of labelled figures. It stays so when its figures shrink, so that it does not flicker.
 *
 * @param {Element} parent
 */
function stackIfWide(parent) {
  parent.setAttribute("data-width", String(innerWidth));
  if (parent.scrollWidth > parent.clientWidth) parent.classList.add("stacked");
}

/**
 * @param {Report} report
 * @param {boolean} isStale
 */
function showMembers(report, isStale) {
  /** @type {(cell: (vitals: Vitals) => string | HTMLElement) => (member: Member) => string | HTMLElement} */
  const vital = (cell) => (member) => (member.vitals ? cell(member.vitals) : MISSING);
  /** @type {(member: Member, value: number | null, format: (value: number) => string) => string} */
  const detail = (member, value, format) => (value !== null ? format(value) : member.vitals ? UNKNOWN : MISSING);
  /** @param {Member} member */
  const backupLag = (member) =>
    member.has_backup === false ? "off" : detail(member, member.backup_lag_seconds, (age) => `${number(age)} s`);
  table("members", report.members, "No members.", [
    ["Member", "label", (member) => memberName(member, report)],
    ["Role", "text", (member) => role(roleOf(member, report, isStale))],
    ["State", "text", (member) => badges(stateOf(member, report, isStale))],
    ["Lag", "figure", lag],
    ["Peer RTT", "figure", (member) => (member.rtt_ms === null ? MISSING : milliseconds(member.rtt_ms))],
    ["Leader changes", "figure", (member) => detail(member, member.leader_changes, number)],
    ["fsync p50", "figure", vital((vitals) => graded(vitals.fsync_p50_ms, milliseconds, FSYNC_LIMITS_MS))],
    ["fsync p99", "figure", vital((vitals) => graded(vitals.fsync_p99_ms, milliseconds, FSYNC_LIMITS_MS))],
    ["Requests/s", "figure", vital((vitals) => number(vitals.requests_per_second))],
    ["Rejected/s", "figure", vital((vitals) => rejections(vitals.rejected_per_second))],
    ["Watchers", "figure", vital((vitals) => number(vitals.watchers))],
  ]);
  table("resources", report.members, "No members.", [
    ["Member", "label", (member) => element("span", "", [dotOf(member, report), element("span", "", nameOf(member))])],
    ["RSS", "figure", (member) => detail(member, member.rss_bytes, bytes)],
    ["Memory budget", "text", vital((vitals) => used(vitals.memory_used_bytes, vitals.memory_budget_bytes))],
    ["Database quota", "text", vital((vitals) => used(vitals.db_bytes, vitals.quota_bytes))],
    ["Database in use", "figure", vital((vitals) => bytes(vitals.db_in_use_bytes))],
    ["Backup lag", "figure", backupLag],
  ]);
}

/**
 * @param {Member} member
 * @param {Report} report
 */
function memberName(member, report) {
  const isOwn = member.id === report.member_id;
  const url = isOwn ? undefined : dashboardOf(member);
  const name = url ? Object.assign(element("a", "", nameOf(member)), { href: url }) : element("b", "", nameOf(member));
  const note = element("small", "", isOwn ? "this member" : "");
  const cell = element("span", "member", [dotOf(member, report), name, note]);
  cell.title = `ID ${member.id}`;
  return cell;
}

/**
 * @param {Member} member
 * @param {Report} report
 */
function dotOf(member, report) {
  return element("span", `dot ${colorOf(report.members.indexOf(member))}`);
}

/**
 * The page of `member`, if it has an HTTP or HTTPS URL. Members choose their URLs, so other schemes must not become links.
 *
 * @param {Member} member
 */
function dashboardOf(member) {
  for (const text of member.client_urls) {
    try {
      const url = new URL(text);
      if (url.protocol === "http:" || url.protocol === "https:") return `${url.origin}/dashboard`;
    } catch {
      // The next one may be a URL.
    }
  }
  return undefined;
}

/** @param {string} name */
function role(name) {
  return name === "leader" ? element("span", "badge accent", name) : name;
}

/** @param {Badge[]} list */
function badges(list) {
  const made = list.map(([className, text]) => element("span", `badge ${className}`, text));
  return element("span", "badges", made);
}

/** @param {Member} member */
function lag(member) {
  if (!member.standby) return graded(member.lag_entries, number, LAG_LIMITS);
  return member.standby_lag_seconds === undefined ? MISSING : `${number(member.standby_lag_seconds)} s`;
}

/**
 * @param {number} value
 * @param {Limits} limits
 */
function tone(value, [warning, bad]) {
  if (value >= bad) return "bad";
  return value >= warning ? "warning" : "";
}

/**
 * @param {number | null} value
 * @param {(value: number) => string} format
 * @param {Limits} limits
 */
function graded(value, format, limits) {
  return value === null ? MISSING : element("span", tone(value, limits), format(value));
}

/** @param {number} perSecond */
function rejections(perSecond) {
  return element("span", perSecond > 0 ? "warning" : "", number(perSecond));
}

/**
 * @param {number} usedBytes
 * @param {number} limitBytes 0 if there is no limit.
 */
function used(usedBytes, limitBytes) {
  return usedOf(usedBytes, limitBytes || null, bytes);
}

/**
 * @param {number} amount
 * @param {number | null} limit
 * @param {(value: number) => string} format
 */
function usedOf(amount, limit, format) {
  if (limit === null) return `${format(amount)}, no limit`;
  const part = amount / Math.max(limit, 1);
  return bar(part, `${format(amount)} of ${format(limit)}`, tone(part, USE_LIMITS));
}

/** @param {ClientLimits | null} limits */
function clientLimits(limits) {
  if (limits === null) return MISSING;
  if (limits.is_blocked) return element("span", "badge bad", "blocked");
  const { requests_per_second: requests, bytes_per_second: size } = limits;
  return [requests && `${number(requests)}/s`, size && `${bytes(size)}/s`].filter(Boolean).join(", ");
}

/**
 * @param {number} part From 0 to 1.
 * @param {string} label
 * @param {string} className
 */
function bar(part, label, className = "") {
  const fill = element("span");
  fill.style.width = `${Math.min(part, 1) * 100}%`;
  return element("span", className, [element("span", "bar", [fill]), element("span", "", label)]);
}

/**
 * @template Row
 * @param {string} id
 * @param {Row[]} rows
 * @param {string} ifEmpty
 * @param {Column<Row>[]} columns
 */
function table(id, rows, ifEmpty, columns) {
  /** @param {Row} row */
  const cells = (row) =>
    columns.map(([header, kind, cell]) => {
      const content = cell(row);
      const made = element("td", kind, typeof content === "string" ? content : [content]);
      made.dataset.header = header;
      return made;
    });
  const headers = columns.map(([header, kind]) => element("th", kind, header));
  const lines = rows.map((row) => {
    const line = element("tr", "", cells(row));
    line.dataset.key = line.firstChild?.textContent ?? "";
    return line;
  });
  const parts = [element("thead", "", [element("tr", "", headers)]), element("tbody", "", lines)];
  update(byId(id), [rows.length > 0 ? element("table", "", parts) : element("p", "empty", ifEmpty)]);
  stackIfWide(byId(id));
}
