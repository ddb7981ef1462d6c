// What a report says about the cluster and about each member, in the words of `etcdctl top`.

/** @import { Member, Report } from "./api.js" */
import { nameOf } from "./format.js";

/** @typedef {[tone: string, text: string]} Badge */

/**
 * A member without vitals, by its reachability.
 *
 * @type {Map<string | null, Badge>}
 */
const WITHOUT_VITALS = new Map([
  ["go_etcd", ["muted", "Go etcd"]],
  ["no_vitals", ["muted", "up"]],
  ["not_ready", ["warning", "not ready"]],
  ["slow", ["warning", "waiting"]],
  ["unreachable", ["bad", "unreachable"]],
]);
/** Any other state of a member or a standby is a warning. */
const BAD_STATES = ["suspended", "sealed", "memory_full", "stalled", "forked"];

/**
 * The sentences of the banner; none for a cluster that serves.
 *
 * @param {Report} report
 */
export function problems(report) {
  const found = (report.alarms ?? []).map((alarm) => {
    if (alarm === "SEALED") return "The cluster rejects writes, because a switchover has sealed it.";
    const names = report.members.filter((member) => member.alarms.includes(alarm)).map(nameOf);
    return `The cluster rejects writes, because of a ${alarm} alarm${names.length > 0 ? ` on ${names.join(", ")}` : ""}.`;
  });
  if (!report.members.some((member) => member.id === report.member_id && member.has_leader)) {
    found.unshift("This member has no leader, so writes and linearizable reads fail on it.");
  }
  return found.length > 0 ? [...found, "Run “etcdctl doctor”."] : [];
}

/**
 * A voter is called leader or follower only on current evidence.
 *
 * @param {Member} member
 * @param {Report} report
 * @param {boolean} isStale
 */
export function roleOf(member, report, isStale) {
  if (member.standby) return "standby";
  if (member.is_learner) return "learner";
  if (isStale || member.reachability === "unreachable") return "voter";
  if (member.is_leader) return "leader";
  const isUp = ["ok", "go_etcd", "no_vitals"].includes(member.reachability ?? "");
  return isUp && member.has_leader !== false && knowsLeader(report) ? "follower" : "voter";
}

/**
 * @param {Member} member
 * @param {Report} report
 * @param {boolean} isStale
 * @returns {Badge[]}
 */
export function stateOf(member, report, isStale) {
  if (isStale) return [["muted", "unknown"]];
  /** @type {Badge[]} */
  const badges = [];
  if (!member.vitals) badges.push(WITHOUT_VITALS.get(member.reachability) ?? ["warning", "no data"]);
  else if (!(member.has_leader ?? knowsLeader(report))) badges.push(["bad", "no leader"]);
  for (const state of [member.state, member.standby]) {
    if (!state || state === "following") continue;
    badges.push([BAD_STATES.includes(state) ? "bad" : "warning", state.replaceAll("_", " ")]);
  }
  for (const alarm of member.alarms) badges.push(["bad", alarm]);
  if (badges.length > 0) return badges;
  return [report.alarms ? ["bad", "no writes"] : ["good", "ok"]];
}

/** @param {Report} report */
function knowsLeader(report) {
  return report.members.some((member) => member.is_leader);
}
