// The member's HTTP API. The types are those of report.rs, details.rs and trend.rs in core/extapi/src/usage.

/**
 * @typedef {object} Report
 * @property {string} member_id
 * @property {number} time_ms
 * @property {number} window_seconds
 * @property {Member[]} members
 * @property {string[]} [alarms] Absent while there is none.
 * @property {PrefixSize[]} largest_prefixes
 * @property {number} prefixes_revision
 * @property {PrefixQuota[]} quotas
 * @property {PrefixLoad[]} busiest_prefixes
 * @property {ClientLoad[]} clients
 * @property {SlowRequest[]} slow_requests
 * @property {LaggingWatcher[]} lagging_watchers
 */

/**
 * @typedef {object} Member
 * @property {string} id
 * @property {string} name
 * @property {string[]} client_urls
 * @property {boolean} is_leader
 * @property {boolean} is_learner
 * @property {string[]} alarms
 * @property {number | null} lag_entries
 * @property {Vitals | null} vitals
 * @property {string | null} reachability
 * @property {number | null} rtt_ms
 * @property {string} [state] Absent while the member simply serves.
 * @property {boolean | null} has_leader
 * @property {number | null} leader_changes
 * @property {number | null} rss_bytes
 * @property {boolean | null} has_backup
 * @property {number | null} backup_lag_seconds
 * @property {string} [standby] Absent unless it is a standby.
 * @property {number} [standby_lag_seconds]
 */

/**
 * @typedef {object} Vitals
 * @property {number} term
 * @property {number} revision
 * @property {number | null} fsync_p50_ms
 * @property {number | null} fsync_p99_ms
 * @property {number} db_bytes
 * @property {number} db_in_use_bytes
 * @property {number} quota_bytes
 * @property {number} memory_used_bytes
 * @property {number} memory_budget_bytes
 * @property {number} requests_per_second
 * @property {number} rejected_per_second
 * @property {number} watchers
 * @property {number} leases
 */

/**
 * @typedef {object} ClientLoad
 * @property {string} client
 * @property {string} address
 * @property {string} method
 * @property {number} requests_per_second
 * @property {number} rejected_per_second
 * @property {number} received_bytes_per_second
 * @property {number} sent_bytes_per_second
 * @property {number} keys_per_second
 * @property {number} memory_bytes
 * @property {number} watchers
 * @property {number} share
 * @property {ClientLimits | null} limits
 */

/** @typedef {{requests_per_second: number | null, bytes_per_second: number | null, is_blocked: boolean}} ClientLimits */
/** @typedef {{keys_max: number | null, bytes_max: number | null, history_bytes_max: number | null}} PrefixLimits */
/** @typedef {PrefixSize & PrefixLimits & {rejected: number}} PrefixQuota */

/**
 * @typedef {object} PrefixLoad
 * @property {string} prefix
 * @property {number} reads_per_second
 * @property {number} writes_per_second
 * @property {number} failed_per_second
 * @property {number} bytes_per_second
 */

/**
 * @typedef {object} SlowRequest
 * @property {number} time_ms
 * @property {string} client
 * @property {string} method
 * @property {string} key
 * @property {number} took_ms
 * @property {number} response_bytes
 */

/** @typedef {Partial<Vitals & Pick<Member, "lag_entries" | "rss_bytes" | "leader_changes">>} Figures */
/** @typedef {{time_ms: number, members: Record<string, (Figures & {age_ms: number})[]>}} Trends */
/** @typedef {{prefix: string, keys: number, bytes: number, history_bytes: number}} PrefixSize */
/** @typedef {{client: string, key: string, watchers: number, lag_revisions: number}} LaggingWatcher */

const TIMEOUT_MS = 8000;

/** A request that failed. */
export class ApiError extends Error {
  /**
   * @param {number} status The HTTP status, or 0 if there was no response.
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * @param {string} token Empty without a login.
 * @returns {Promise<Report | ApiError>}
 */
export function fetchReport(token) {
  return request("report", bearer(token));
}

/**
 * @param {string} token Empty without a login.
 * @returns {Promise<Trends | ApiError>}
 */
export function fetchTrends(token) {
  return request("trends", bearer(token));
}

/**
 * Needs no login.
 *
 * @returns {Promise<{has_leader: boolean} | ApiError>}
 */
export function fetchLeader() {
  return request("leader", {});
}

/**
 * @param {string} token
 * @returns {Record<string, string>}
 */
function bearer(token) {
  return token ? { authorization: `Bearer ${token}` } : {};
}

/**
 * @param {string} user
 * @param {string} password
 * @returns {Promise<{token: string} | ApiError>}
 */
export function fetchToken(user, password) {
  const bytes = new TextEncoder().encode(`${user.replaceAll("%", "%25").replaceAll(":", "%3A")}:${password}`);
  return request("session", { authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` });
}

/**
 * @param {string} token
 * @returns {Promise<object | ApiError>}
 */
export function endSession(token) {
  return request("session", bearer(token), "DELETE");
}

/**
 * @template T
 * @param {string} name
 * @param {Record<string, string>} headers
 * @param {string} [method]
 * @returns {Promise<T | ApiError>}
 */
async function request(name, headers, method = "GET") {
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const response = await fetch(new URL(name, import.meta.url), { method, headers, signal });
    if (response.ok) return await response.json();
    // A proxy's error is not JSON.
    const body = await response.json().catch(() => null);
    return new ApiError(response.status, String(body?.error ?? `HTTP status ${response.status}`));
  } catch (error) {
    const isTimeout = error instanceof DOMException && error.name === "TimeoutError";
    return new ApiError(0, isTimeout ? "the member did not respond in time" : "the member cannot be reached");
  }
}
