// Asks the sidecar about once a second, and shows the answers.
//
// view.js      draws elements
// cluster.js   nodes and the links between them
// charts.js    lag and write rate over time, and the timeline of an upgrade
// upgrade.js   the upgrade: its state, its buttons, its steps
// links.js     the links of this node, and refused ones
// records.js   losses, the translation and the audit log
// changes.js   asks before a change, and sends it

import { record } from "/page/charts.js";
import { cluster } from "/page/cluster.js";
import { links, refusals } from "/page/links.js";
import { audit, losses, translation } from "/page/records.js";
import { headline, steps, upgrade } from "/page/upgrade.js";
import { clock, draw, duration, h } from "/page/view.js";

const POLL_MS = 1000;
/** Age from which data count as old. A busy sidecar may take a moment to answer. */
const OLD_MS = 5000;
const ANSWER_MS_MAX = 8000;
const SECTIONS = { upgrade, cluster, steps, refusals, losses, translation, links, audit };

const place = (id) => document.getElementById(id);
/** The newest complete answers. `at` is the time at which they were requested, by the clock of the browser. */
let known = null;
/** Why the last request failed: an answer that refuses it, or an empty text. */
let problem = null;
let timer = null;
/** Tables of this Segue, which don't change while it runs: releases and remedies. */
let tables = null;

async function ask(path) {
  const answer = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(ANSWER_MS_MAX) });
  const body = await answer.json();
  return { ok: answer.ok, body, error: body?.error, date: Date.parse(answer.headers.get("date")) };
}

class Refused extends Error {}

async function wanted(path) {
  const answer = await ask(path);
  if (!answer.ok) {
    throw new Refused(answer.error ?? `no answer to ${path}`);
  }
  return answer;
}

async function poll() {
  const at = Date.now();
  try {
    tables ??= (await wanted("/page/tables.json")).body;
    const [status, losses, audit, mesh] = await Promise.all([
      wanted("/v1/status"),
      wanted("/v1/losses"),
      wanted("/v1/audit"),
      ask("/v1/upgrade"),
    ]);
    if (known && known.at > at) {
      return;
    }
    if (known && known.status.node.uptime_s > status.body.node.uptime_s) {
      // Another Segue may run now, with other tables.
      tables = null;
    }
    const newest = {
      at,
      // The clock of the sidecar's host, to which all times in the answers refer.
      now: mesh.ok ? mesh.body.at_ms : status.date || at,
      tables: tables ?? known.tables,
      status: status.body,
      losses: losses.body,
      audit: audit.body,
      mesh: mesh.ok ? mesh.body : null,
      meshError: mesh.ok ? null : mesh.error,
    };
    show(newest);
    // Only what is on the screen counts as known: if drawing fails, the page says that it is old.
    known = newest;
    problem = null;
  } catch (error) {
    console.warn(error);
    // The messages of browsers for a broken connection say no more than that.
    problem = error instanceof Refused ? error.message : "";
  }
  showAge();
}

function show(newest) {
  const { node } = newest.status;
  draw(place("about"), `${node.version} on ${node.id}, up ${duration(node.uptime_s * 1000)}`);
  record(newest);
  for (const [id, section] of Object.entries(SECTIONS)) {
    const content = section(newest);
    place(id).hidden = !content;
    draw(place(id), content);
  }
  const state = headline(newest);
  document.title = `${node.id}: ${state.short}`;
  // Screen readers read the text again whenever it changes.
  draw(place("said"), state.text);
}

/** Says how old the data are. Runs more often than the polls, so that nothing old looks new. */
function showAge() {
  const age = known ? Date.now() - known.at : 0;
  const isOld = known !== null && age >= OLD_MS;
  document.body.classList.toggle("old", isOld);
  const why = problem ? `The sidecar refuses to answer: ${problem}.` : "The sidecar does not answer.";
  const isLost = isOld || (known === null && problem !== null);
  place("lost").hidden = !isLost;
  // A changing age in an alert would be read aloud every second, so it stands in the header.
  draw(
    place("lost"),
    isLost && [
      why,
      known && [" This page shows its state at ", clock(known.now), " UTC, not the present one."],
    ],
  );
  draw(
    place("fresh"),
    known === null
      ? "Connecting …"
      : [
          h("span", { class: "light", "aria-hidden": "true" }),
          isOld ? `old data, ${duration(age)}` : "live",
          " · ",
          clock(known.now),
          " UTC",
        ],
  );
}

async function run() {
  if (!document.hidden) {
    await poll();
  }
  timer = document.hidden ? null : setTimeout(run, POLL_MS);
}

document.addEventListener("visibilitychange", () => {
  showAge();
  if (!document.hidden && timer === null) {
    timer = setTimeout(run, 0);
  }
});
// A change is to be seen at once.
document.addEventListener("changed", () => poll());
setInterval(() => document.hidden || showAge(), POLL_MS / 4);
timer = setTimeout(run, 0);
