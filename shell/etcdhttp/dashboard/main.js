// Polls the member, and switches between the login form, the data and the notice that the data is old.

/** @import { Report } from "./api.js" */
import { ApiError, endSession, fetchLeader, fetchReport, fetchToken, fetchTrends } from "./api.js";
import { byId, update } from "./dom.js";
import { clock, nameOf, number } from "./format.js";
import { problems } from "./health.js";
import { followsGap, forgetHistory, record } from "./history.js";
import { showPlots } from "./plots.js";
import { fitTables, showTables } from "./tables.js";

const INTERVAL_MS = 2000;
/** A report of this age is stale, whatever has kept the next one away. */
const STALE_MS = 5000;
const NO_LEADER =
  "This member has no leader, so it cannot check a password. Run “etcdctl doctor”. A client certificate of root still opens this page.";
const form = /** @type {HTMLFormElement} */ (byId("login"));

/** Only ever in memory: a reload logs out. The password is not kept at all. */
let token = "";
let isPaused = false;
/** Counts polls, so that the response to one that a login or logout has replaced is dropped. */
let polls = 0;
let timer = 0;
/**
 * The newest report, and when it arrived.
 *
 * @type {{report: Report, atMs: number} | undefined}
 */
let latest;
/**
 * The report in the tables: older than the newest while paused.
 *
 * @type {Report | undefined}
 */
let shown;
/**
 * Why the last poll has failed.
 *
 * @type {ApiError | undefined}
 */
let failure;

async function poll() {
  clearTimeout(timer);
  const own = ++polls;
  const result = await fetchReport(token);
  const atMs = Date.now();
  const trends = result instanceof ApiError || !followsGap(result) ? undefined : await fetchTrends(token);
  if (own !== polls) return;
  if (result instanceof ApiError && (result.status === 401 || result.status === 403)) {
    if (result.status === 403) askForLogin("This user does not have the root role.");
    else askForLogin(token ? "The session has expired. Log in again." : "");
    return;
  }
  timer = setTimeout(poll, INTERVAL_MS);
  if (result instanceof ApiError) {
    failure = result;
  } else {
    result.members.sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
    record(result, trends instanceof ApiError ? undefined : trends);
    failure = undefined;
    latest = { report: result, atMs };
    if (!isPaused) {
      shown = result;
      showPlots();
    }
  }
  show();
}

/** Behind the login form, each request for a report would count as a rejection. */
async function pollLeader() {
  clearTimeout(timer);
  const own = ++polls;
  const result = await fetchLeader();
  if (own !== polls) return;
  timer = setTimeout(pollLeader, INTERVAL_MS);
  if (result instanceof ApiError) setBanner(`Cannot log in: ${result.message}. Retrying.`);
  else setBanner(result.has_leader ? "" : NO_LEADER);
}

function isStale() {
  return failure !== undefined || (latest !== undefined && Math.abs(Date.now() - latest.atMs) > STALE_MS);
}

function show() {
  const stale = isStale();
  if (stale) {
    const cause = failure ? `No report: ${failure.message}. Retrying.` : "The member's report is late.";
    setStatus(failure ? (failure.status === 0 ? "Connection lost" : "Error") : "Waiting", failure ? "bad" : "warning");
    setBanner(shown ? `${cause} The figures below are from ${clock(shown.time_ms)}.` : cause);
  } else if (latest && shown) {
    const found = problems(latest.report);
    if (isPaused) setStatus(`Paused at ${clock(shown.time_ms)}`, "warning");
    else setStatus("Live", found.length > 0 ? "" : "good");
    setBanner(found.join(" "));
  }
  byId("main").classList.toggle("stale", stale);
  byId("main").classList.toggle("paused", isPaused);
  if (shown) showReport(shown, stale);
}

/**
 * @param {Report} report
 * @param {boolean} stale
 */
function showReport(report, stale) {
  const own = report.members.find((member) => member.id === report.member_id);
  const name = own ? nameOf(own) : report.member_id;
  const vitals = own?.vitals;
  document.title = `${name} · oxetcd`;
  update(byId("member"), name);
  update(
    byId("summary"),
    vitals
      ? `revision ${vitals.revision} · term ${vitals.term} · ${number(vitals.leases)} lease${vitals.leases === 1 ? "" : "s"}`
      : "",
  );
  byId("main").hidden = false;
  byId("pause").hidden = false;
  showTables(report, name, stale);
}

/** A member that hangs, or a browser that was asleep, causes no failure for a long time. */
function checkAge() {
  if (isStale() && !byId("main").classList.contains("stale")) show();
}

/**
 * Removes the data from the page and shows the form.
 *
 * @param {string} reason
 */
function askForLogin(reason) {
  token = "";
  latest = undefined;
  shown = undefined;
  failure = undefined;
  forgetHistory();
  showPlots();
  setPaused(false);
  setStatus("Logged out", "");
  setBanner("");
  document.title = "oxetcd";
  for (const id of ["main", "pause", "logout"]) byId(id).hidden = true;
  for (const part of document.querySelectorAll(".rows, h2 small[id], #member")) part.replaceChildren();
  byId("login-error").textContent = reason;
  form.hidden = false;
  form.querySelector("input")?.focus();
  pollLeader();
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
  setBanner("");
  await poll();
}

/** The data goes first, because the member may be slow to end the session. */
async function logOut() {
  const ending = endSession(token);
  askForLogin("");
  const result = await ending;
  if (result instanceof ApiError) {
    byId("login-error").textContent = `The session lasts until it expires, because ${result.message}.`;
  }
}

/**
 * @param {string} text
 * @param {string} tone
 */
function setStatus(text, tone) {
  update(byId("status"), text);
  byId("status").className = `badge ${tone}`;
}

/** @param {string} text Empty hides it. */
function setBanner(text) {
  update(byId("banner"), text);
  byId("banner").hidden = !text;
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
byId("logout").addEventListener("click", logOut);
byId("pause").addEventListener("click", () => {
  setPaused(!isPaused);
  // "Live" has to wait for a new report.
  if (isPaused) show();
  else poll();
});
addEventListener("resize", fitTables);
document.addEventListener("visibilitychange", checkAge);
setInterval(checkAge, 500);
poll();
