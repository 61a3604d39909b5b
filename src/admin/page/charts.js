// Lag and write rate since the page was opened, and the timeline of an upgrade.

import { bytes, clock, duration, h } from "/page/view.js";

/** Number of samples in a chart, of which there is one a second. */
const SAMPLES_MAX = 120;
const ROWS_MAX = 24;
/** Kind of each step. All others are checks. */
const KINDS = {
  "move-master": "switchover",
  stop: "restart",
  "set-aside": "restart",
  install: "restart",
  start: "restart",
  "catch-up": "sync",
};

const series = new Map();
/** The latest report of each master, with the rate since the one before. */
let masters = new Map();

function add(name, value) {
  series.set(name, [...(series.get(name) ?? []), value].slice(-SAMPLES_MAX));
}

/** Adds a sample to each chart. */
export function record({ mesh }) {
  const nodes = (mesh?.nodes ?? []).filter((node) => node.replication);
  const withRate = ({ id, replication: { at_ms: at, offset } }) => {
    const before = masters.get(id);
    const rate = before && (Math.max(0, offset - before.offset) * 1000) / (at - before.at);
    return [id, before && at <= before.at ? before : { at, offset, rate }];
  };
  masters = new Map(nodes.filter((node) => node.role === "master").map(withRate));
  const rates = [...masters.values()].map(({ rate }) => rate).filter(Number.isFinite);
  if (rates.length > 0) {
    add(
      "rate",
      rates.reduce((sum, rate) => sum + rate),
    );
  }
  const lagging = nodes.filter((node) => node.replication.lag_bytes !== null);
  lagging.forEach((node) => add(`lag ${node.id}`, node.replication.lag_bytes));
  if (lagging.length > 0) {
    add("lag", Math.max(...lagging.map((node) => node.replication.lag_bytes)));
  }
}

function chart(name, label) {
  const values = series.get(name) ?? [];
  if (values.length < 2) {
    return null;
  }
  const top = Math.max(1, ...values);
  const point = (value, number) => `${(number * 100) / (values.length - 1)} ${96 - (value * 92) / top}`;
  const curve = `M${values.map(point).join("L")}`;
  return h(
    "svg",
    { class: "chart", viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img" },
    h("title", null, `${label}, at most ${bytes(Math.round(Math.max(...values)))} in the last ${values.length} s`),
    h("path", { class: "area", d: `${curve}V100H0Z` }),
    h("path", { class: "curve", d: curve }),
  );
}

/** Returns the chart of a replica's lag. */
export function lag(id) {
  return chart(`lag ${id}`, `Lag of ${id}`);
}

/** Returns the cluster's figures. */
export function tiles({ mesh, nodes }) {
  const latest = (name, unit) =>
    series.has(name) ? bytes(Math.round(series.get(name).at(-1))) + unit : h("small", null, "measuring");
  const share = (all, isGood) => {
    const good = all.filter(isGood).length;
    return h("span", { class: good < all.length && "warn" }, `${good} of ${all.length}`);
  };
  const replicas = nodes.filter((node) => node.role === "secondary");
  const tile = (name, ...value) => h("div", { key: name }, h("dt", null, name), h("dd", null, value));
  return h(
    "dl",
    { class: "tiles" },
    tile("Write rate", latest("rate", "/s"), chart("rate", "Replicated bytes per second")),
    tile("Largest lag", latest("lag", ""), chart("lag", "Largest lag")),
    tile(
      "Replicas in sync",
      share(replicas, (node) => node.reachable && node.in_sync),
    ),
    tile(
      "Sidecars that answer",
      share(mesh.members, (member) => member.reachable),
    ),
  );
}

/** Returns a bar for each step in the journal. The first line of a step begins with its name. */
export function timeline({ journal, transaction, at_ms: now }) {
  const lines = journal.filter((line) => line.transaction === transaction.id && line.action).reverse();
  const steps = new Map();
  for (const { action, node, text, at_ms: at } of lines) {
    steps.set(action, { node, name: text.split(" ")[0], from: at, ...steps.get(action), to: at });
  }
  for (const { id } of transaction.pending.filter((step) => steps.has(step.id))) {
    steps.get(id).to = now;
  }
  const all = [...steps.values()];
  if (all.length === 0) {
    return null;
  }
  const [from, to] = [all[0].from, Math.max(...all.map((step) => step.to))];
  const percent = (ms) => (ms * 100) / Math.max(1, to - from);
  const bar = (step) =>
    h(
      "rect",
      {
        "data-kind": KINDS[step.name] ?? "checks",
        x: `${Math.min(99.5, percent(step.from - from))}%`,
        width: `${Math.max(0.5, percent(step.to - step.from))}%`,
        height: "100%",
      },
      h("title", null, `${step.name}: ${((step.to - step.from) / 1000).toFixed(1)} s`),
    );
  const nodes = transaction.batches.flat().filter((id) => all.some((step) => step.node === id));
  const row = (id) => [
    h("b", null, id),
    h("svg", { role: "img", "aria-label": `Steps of ${id}` }, all.filter((step) => step.node === id).map(bar)),
  ];
  const kinds = ["checks", ...new Set(Object.values(KINDS))];
  return h(
    "div",
    { class: "timeline" },
    nodes.slice(-ROWS_MAX).map(row),
    h("p", { class: "axis" }, clock(from, now), h("span", null, duration(to - from)), clock(to, now)),
    h(
      "p",
      { class: "key" },
      kinds.map((kind) => h("span", { "data-kind": kind }, kind)),
    ),
  );
}
