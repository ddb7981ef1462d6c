// Polls the report, and switches between the login form, the data and the notice of a lost connection.

/** @import { Report } from "./api.js" */
import { ApiError, endSession, fetchReport, fetchToken, fetchTrends } from "./api.js";
import { byId } from "./dom.js";
import { clock, nameOf, number } from "./format.js";
import { followsGap, forgetHistory, record } from "./history.js";
import { showPlots } from "./plots.js";
import { hasLeader, showTables } from "./tables.js";

const INTERVAL_MS = 2000;
const form = /** @type {HTMLFormElement} */ (byId("login"));

/** Only ever in memory: a reload logs out. The password is not kept at all. */
let token = "";
let isPaused = false;
/** Counts polls, so that the response to one that a login or logout has replaced is dropped. */
let polls = 0;
let timer = 0;
/** @type {number | undefined} */
let shownTimeMs;

async function poll() {
  clearTimeout(timer);
  const own = ++polls;
  const result = await fetchReport(token);
  const trends = result instanceof ApiError || !followsGap(result) ? undefined : await fetchTrends(token);
  if (own !== polls) return;
  if (result instanceof ApiError && (result.status === 401 || result.status === 403)) {
    // Polling stops here: each request with a bad token would log a warning on the member.
    if (result.status === 403) askForLogin("This user does not have the root role.");
    else askForLogin(token ? "The session has expired. Log in again." : "");
    return;
  }
  timer = setTimeout(poll, INTERVAL_MS);
  if (result instanceof ApiError) {
    showFailure(result);
    return;
  }
  result.members.sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
  record(result, trends instanceof ApiError ? undefined : trends);
  if (!isPaused) show(result);
  setStatus(isPaused ? "Paused" : "Live", isPaused ? "warning" : "good");
  byId("main").classList.remove("stale");
  setBanner(hasLeader(result) ? "" : "This member sees no leader.");
}

/** @param {Report} report */
function show(report) {
  const own = report.members.find((member) => member.id === report.member_id);
  const name = own ? nameOf(own) : report.member_id;
  const vitals = own?.vitals;
  shownTimeMs = report.time_ms;
  document.title = `${name} · oxetcd`;
  byId("member").textContent = name;
  byId("summary").textContent = vitals
    ? `revision ${vitals.revision} · term ${vitals.term} · ${number(vitals.leases)} lease${vitals.leases === 1 ? "" : "s"}`
    : "";
  showTables(report, name);
  showPlots();
  byId("main").hidden = false;
  byId("pause").hidden = false;
}

/** @param {ApiError} error */
function showFailure(error) {
  const age = shownTimeMs === undefined ? "" : ` The figures below are from ${clock(shownTimeMs)}.`;
  setStatus(error.status === 0 ? "Connection lost" : "Error", "bad");
  setBanner(`No report: ${error.message}. Retrying.${age}`);
  byId("main").classList.add("stale");
}

/**
 * Removes the data from the page and shows the form.
 *
 * @param {string} reason
 */
function askForLogin(reason) {
  clearTimeout(timer);
  polls++;
  token = "";
  shownTimeMs = undefined;
  setPaused(false);
  setStatus("Logged out", "");
  setBanner("");
  for (const id of ["main", "pause", "logout"]) byId(id).hidden = true;
  for (const part of document.querySelectorAll(".rows, #summary")) part.replaceChildren();
  byId("login-error").textContent = reason;
  form.hidden = false;
  form.querySelector("input")?.focus();
}

async function logIn() {
  const fields = new FormData(form);
  byId("login-error").textContent = "";
  byId("submit").toggleAttribute("disabled", true);
  const result = await fetchToken(String(fields.get("user")), String(fields.get("password")));
  byId("submit").toggleAttribute("disabled", false);
  if (result instanceof ApiError && !result.message.endsWith("authentication is not enabled")) {
    byId("login-error").textContent =
      result.status === 401 ? "Wrong user or password." : `Cannot log in: ${result.message}.`;
    return;
  }
  token = result instanceof ApiError ? "" : result.token;
  form.reset();
  form.hidden = true;
  byId("logout").hidden = !token;
  setStatus("Connecting", "");
  await poll();
}

/**
 * @param {string} text
 * @param {string} tone
 */
function setStatus(text, tone) {
  setText(byId("status"), text);
  byId("status").className = `badge ${tone}`;
}

/** @param {string} text Empty hides it. */
function setBanner(text) {
  setText(byId("banner"), text);
  byId("banner").hidden = !text;
}

/**
 * A screen reader announces every assignment to a live region, changed or not.
 *
 * @param {HTMLElement} region
 * @param {string} text
 */
function setText(region, text) {
  if (region.textContent !== text) region.textContent = text;
}

/** @param {boolean} value */
function setPaused(value) {
  isPaused = value;
  byId("pause").textContent = isPaused ? "Resume" : "Pause";
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  logIn();
});
byId("logout").addEventListener("click", async () => {
  const result = await endSession(token);
  forgetHistory();
  askForLogin(result instanceof ApiError ? `The session lasts until it expires, because ${result.message}.` : "");
});
byId("pause").addEventListener("click", () => {
  setPaused(!isPaused);
  poll();
});
poll();
