// The upgrade of the whole cluster: its state and what it waits for, then the steps of each node.

import { verbs } from "/page/changes.js";
import { timeline } from "/page/charts.js";
import { clock, counted, duration, facts, h, prose, remedy, table, title } from "/page/view.js";

const AHEAD = ["preflight", "rolling", "soaking", "upgraded", "finalizing", "done"];
const BACK = ["rolling-back", "rolled-back"];
/** The causes that show harm by the new release. They have the figures that their pause lacks. */
const HARM = ["server-crashed", "commands-failing"];
/** Number of batches from which they stand in several columns. */
const MANY = 8;
/** Phases as people read them. */
const NAMES = { "rolling-back": "rolling back", "rolled-back": "rolled back", resting: "canaries run" };

const name = (phase) => NAMES[phase] ?? phase;

/** Describes the state in one line: `short` for the title of the window, `text` for screen readers. */
export function headline({ mesh, meshError }) {
  if (!mesh) {
    return { short: "no mesh", text: meshError };
  }
  const transaction = mesh.transaction;
  if (!transaction) {
    return { short: "no upgrade", text: "No upgrade was started yet." };
  }
  const { id, from, to, phase, paused } = transaction;
  const state = paused && !transaction.over ? "paused" : name(phase);
  const why = paused ? `, paused: ${paused.why}` : transaction.reason ? `: ${transaction.reason}` : "";
  return { short: state, text: `Upgrade ${id} from ${from} to ${to}: ${name(phase)}${why}.` };
}

export function upgrade(known) {
  const { mesh, meshError } = known;
  if (!mesh) {
    return [title("upgrade", "Upgrade"), h("p", { class: "note" }, "Not available here: ", prose(meshError ?? ""), ".")];
  }
  const transaction = mesh.transaction;
  const isOn = transaction && !transaction.over;
  return [
    title(
      "upgrade",
      transaction ? `Upgrade ${transaction.id}` : "Upgrade",
      transaction && h("small", null, `${transaction.from} to ${transaction.to}`),
    ),
    noMaster(mesh),
    mesh.mesh.failed &&
      h(
        "div",
        { class: "alarm" },
        h(
          "p",
          null,
          h("b", null, "This sidecar has dropped out of the mesh: "),
          mesh.mesh.failed,
          ". The cluster's state below may be stale; check another node.",
        ),
      ),
    transaction ? state(transaction, mesh) : h("p", { class: "headline" }, "No upgrade was started yet."),
    isOn && transaction.paused && !HARM.includes(mesh.facts?.halt) && pause(transaction),
    harm(mesh),
    isOn && blocked(mesh),
    isOn && now(transaction, mesh),
    verbs(known),
    beforeAndAfter(mesh),
    transaction && details(transaction, mesh),
    agreement(mesh),
  ];
}

function noMaster({ causes = [] }) {
  const cause = causes.find(({ code }) => code === "no-master");
  return cause && h("div", { class: "alarm" }, h("p", null, h("b", null, cause.problem), "."), remedy(cause.remedy));
}

function state(transaction, mesh) {
  const { phase, reason, over, paused } = transaction;
  const isBack = BACK.includes(phase);
  const phases = phase === "failed" ? ["preflight", "failed"] : isBack ? ["rolling", ...BACK] : AHEAD;
  const at = phases.indexOf(phase === "resting" ? "rolling" : phase);
  const ladder = h(
    "ol",
    { class: "phases", "aria-label": "Phases" },
    phases.map((each, number) =>
      h(
        "li",
        { class: number < at ? "past" : number === at && "present", "aria-current": number === at && "step" },
        name(each),
      ),
    ),
  );
  const left =
    transaction.left_ms > 0 && !transaction.left_is_at_least && `about ${duration(transaction.left_ms + 999)} left`;
  const all = transaction.steps_done + transaction.steps_ahead;
  return [
    h(
      "p",
      { class: "headline" },
      h("b", null, name(phase)),
      !over && paused && h("b", { class: "warn" }, ", paused"),
      !over && `, ${transaction.steps_done} of ${counted(all, "step")} done`,
      !over && left && `, ${left}`,
    ),
    ladder,
    !over &&
      h("progress", { max: Math.max(all, 1), value: transaction.steps_done, "aria-label": "Steps done" }),
    reason && h("p", { class: phase === "failed" && "bad" }, "Reason: ", prose(reason), "."),
    mesh.outcome && h("p", null, prose(mesh.outcome)),
    (mesh.standby_summary ?? []).map((line) => h("p", { class: hasReadyStandbys(mesh) ? "note" : "warn" }, line)),
    mesh.facts?.relief_ms !== undefined &&
      h("p", null, `Applications were back on ${transaction.from} after ${(mesh.facts.relief_ms / 1000).toFixed(1)} s.`),
    mesh.is_assessing && h("p", { class: "note" }, "The nodes are assessing a rollback."),
    (mesh.rollback_evidence ?? []).map((line) => h("p", { class: "note" }, line)),
    phase === "upgraded" &&
      !paused &&
      transaction.until_ms &&
      h("p", null, `Without a command, it is finalized in ${duration(transaction.until_ms - mesh.at_ms)}.`),
  ];
}

function hasReadyStandbys({ standbys }) {
  return standbys.every((standby) => standby.state === "ready");
}

function pause({ paused }) {
  return h(
    "div",
    { class: "alarm" },
    h("p", null, h("b", null, `Paused (${paused.cause}): `), prose(paused.why), "."),
    remedy(paused.advice),
  );
}

function harm({ causes = [] }) {
  return HARM.map((kind) => {
    const found = causes.filter(({ code }) => code === kind);
    const problems = found.map(({ problem }) => h("p", null, h("b", null, problem), "."));
    return found.length > 0 && h("div", { key: kind, class: "alarm" }, problems, remedy(found[0].remedy));
  });
}

function beforeAndAfter({ before_and_after: compared, transaction }) {
  return (
    compared && [
      table("Before and after", ["Before and after", transaction.from, transaction.to], compared.rows),
      h("p", { class: "quiet" }, compared.notes.join(" ")),
    ]
  );
}

function blocked(mesh) {
  const paused = mesh.transaction.paused?.why;
  return mesh.nodes
    .filter((node) => node.part?.blocked && node.part.blocked !== paused)
    .map((node) =>
      h(
        "div",
        { key: node.id, class: "alarm" },
        h("p", null, h("b", null, `${node.id} is blocked: `), prose(node.part.blocked), "."),
        remedy("repair that, then resume the upgrade, or roll it back"),
      ),
    );
}

/** Says what the upgrade does and waits for now. */
function now(transaction, mesh) {
  const lines = transaction.pending.map((each) => {
    const attempt = each.attempt > 1 ? `, attempt ${each.attempt}` : "";
    const waits = each.waits_for ?? (each.claimed ? null : "its sidecar to start it");
    return h(
      "li",
      { key: each.id },
      h("b", null, `${each.node}: ${each.step}`),
      `${attempt}, for ${duration(mesh.at_ms - each.asked_at_ms)}, at most ${duration(each.deadline_ms - mesh.at_ms)} more`,
      waits && h("span", { class: "waits" }, "waits for: ", prose(waits)),
    );
  });
  const next = transaction.phase !== "upgraded" && transaction.next;
  const isStopped = transaction.paused && lines.length === 0;
  const when = isStopped
    ? "After resume: "
    : ["resting", "soaking"].includes(transaction.phase)
      ? "Now: "
      : "Next: ";
  return h(
    "div",
    { class: "now" },
    lines.length > 0 && h("ul", { "aria-label": "Steps under way" }, lines),
    next && h("p", null, h("b", null, when), prose(next)),
  );
}

function details(transaction, mesh) {
  const { losses, rollback_only: own, over, phase } = transaction;
  // The links' counters know less than an assessment.
  const isAssessed = Boolean(mesh.facts?.evidence);
  const isPossible = !over && phase !== "finalizing";
  const cost =
    losses === 0
      ? "nothing"
      : own === losses
        ? `${counted(losses, "loss", "losses")}: content that only the new release holds`
        : `${counted(losses, "loss", "losses")} stay lost${own > 0 ? `, ${own} of them only because of the rollback` : ""}`;
  return facts(
    [
      "Started",
      [
        clock(transaction.started_at_ms, mesh.at_ms),
        ` UTC, ${duration(mesh.at_ms - transaction.started_at_ms)} ago`,
      ],
    ],
    [
      "Longest pause for writes",
      mesh.interruption ?? (transaction.longest_pause_ms === null ? "none yet" : `${transaction.longest_pause_ms} ms`),
    ],
    ["A rollback would lose", isPossible && !isAssessed ? cost : null],
    ["Omitted for old nodes", isAssessed ? losses - own : null],
    ["Losses since the start", over && !isAssessed ? losses : null],
    ["Snapshots from before", transaction.snapshots.length > 0 ? transaction.snapshots.join("; ") : "none"],
  );
}

function agreement({ mesh, managers, node }) {
  const silent = mesh.members.filter((member) => !member.reachable).map((member) => member.id);
  return h(
    "p",
    { class: silent.length > 0 || !mesh.leader ? "warn" : "quiet" },
    !mesh.leader && "The sidecars have no leader, so an upgrade can't continue; ",
    `${mesh.members.length - silent.length} of ${counted(mesh.members.length, "sidecar")} answer ${node}`,
    silent.length > 0 && `, silent: ${silent.join(", ")}`,
    managers.length > 0 && `; watched by ${managers.join(", ")}`,
    ".",
  );
}

export function steps(known) {
  const transaction = known.mesh?.transaction;
  if (!transaction) {
    return null;
  }
  const nodes = new Map(known.mesh.nodes.map((node) => [node.id, node]));
  const standbys = new Set((known.mesh.standbys ?? []).filter(({ state }) => state !== "gone").map(({ node }) => node));
  const batches = transaction.batches.map((batch, number) => {
    const parts = batch.map((id) => part(id, nodes.get(id), transaction, standbys.has(id)));
    return h(
      "li",
      { key: String(number), class: "batch" },
      h("h3", null, `Batch ${number + 1}`),
      h("ul", null, parts),
    );
  });
  return [
    title("steps", "Timeline"),
    timeline(known.mesh),
    !transaction.over && h("ol", { class: batches.length > MANY ? "batches many" : "batches" }, batches),
  ];
}

function part(id, node, transaction, isStandby) {
  const { generation, heading, steps = [], finalized, blocked } = node?.part ?? {};
  const release = generation === "new" ? transaction.to : transaction.from;
  if (!heading) {
    const isFresh = generation === "new";
    const waiting = isStandby ? ", standby" : ", not upgraded yet";
    const ahead = transaction.over || isFresh ? "" : waiting;
    return h(
      "li",
      { key: id, class: "rest", "data-release": isFresh ? "new" : "old" },
      h("b", null, id),
      ` ${release}${finalized ? ", finalized" : ahead}`,
    );
  }
  const done = steps.filter((step) => step.state === "done").length;
  const target = heading === "new" ? transaction.to : transaction.from;
  const words = { done: "done", pending: "under way", ahead: "ahead" };
  return h(
    "li",
    { key: id, class: "part" },
    h(
      "p",
      null,
      h("b", null, id),
      heading === generation ? ` back to ${target}` : ` ${release} to ${target}`,
      `, ${done} of ${steps.length}`,
      blocked && h("b", { class: "bad" }, ", blocked"),
    ),
    h(
      "ol",
      { class: "track", "aria-label": `Steps of ${id}` },
      steps.map((step) =>
        h(
          "li",
          { "data-state": step.state },
          step.step,
          h("span", { class: "spoken" }, ` ${words[step.state]}`),
        ),
      ),
    ),
  );
}
