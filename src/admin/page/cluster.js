// Nodes, and the replication links between them.

import { lag, tiles } from "/page/charts.js";
import { bytes, counted, h, prose, title } from "/page/view.js";

/** Number of replicas from which they stand in several columns. */
const MANY = 8;
/** Age up to which a refused link counts as refused now. The sidecars report problems to each other for as long. */
const REFUSED_MS = 60_000;
/** Problems that concern a peer, but are no refused links. */
const NO_REFUSAL = ["missing-dial", "no-master", "outside-replica"];
/** Verdict and text for each state of a link that the sidecars report. */
const LINKS = {
  translated: { verdict: "rewrite", text: "translated" },
  "passed-through": { verdict: "same", text: "passed through" },
  bypassing: {
    verdict: "bypass",
    text: "bypasses Segue",
    detail: "The link passes no sidecar. If it is older than the sidecars, that changes when it reconnects.",
  },
  down: { verdict: "refused", text: "down" },
};
const ROLES = { master: "master", secondary: "replica", witness: "witness", unknown: "role unknown" };

export function cluster(known) {
  const nodes = known.mesh?.nodes ?? linked(known);
  const links = openLinks(known.status.links);
  const releases = [...new Set(nodes.map((node) => node.release).filter(Boolean))].sort(inOrder);
  const context = { known, nodes, links, releases, shown: new Set() };
  const shards = new Map();
  for (const node of nodes.filter((node) => node.role !== "witness")) {
    shards.set(node.shard, [...(shards.get(node.shard) ?? []), node]);
  }
  const isSharded = shards.size > 1;
  const trees = [...shards]
    .sort(([one], [other]) => (one ?? 0) - (other ?? 0))
    .map(([shard, members]) =>
      h(
        "li",
        { key: `shard ${shard}`, class: "shard" },
        isSharded && h("h3", null, shard === undefined ? "No shard" : `Shard ${shard}`),
        forest(members, context),
      ),
    );
  const witnesses = nodes.filter((node) => node.role === "witness");
  return [
    title(
      "cluster",
      "Cluster",
      h("small", null, [counted(nodes.length, "node"), ...releases].join(" · ")),
    ),
    !known.mesh &&
      h("p", { class: "note" }, "Without a mesh, only this node and the other ends of its links are known."),
    h("ul", { class: isSharded ? "shards" : "shards single" }, trees),
    witnesses.length > 0 &&
      h(
        "ul",
        { class: "witnesses" },
        witnesses.map((node) => h("li", { key: node.id }, box(node, context))),
      ),
    known.mesh && tiles(known.mesh),
  ];
}

/** Returns the replication trees, each below a node without a source. */
function forest(members, context) {
  const masters = members.filter((node) => node.role === "master");
  const only = masters.length === 1 ? masters[0].id : undefined;
  const isHere = new Set(members.map((node) => node.id));
  const parent = (node) => {
    // Just after a switchover, the new master's last report still has its former source.
    const source = node.role === "master" ? undefined : (node.replication?.source ?? node.follows ?? only);
    return isHere.has(source) && source !== node.id ? source : undefined;
  };
  const children = (id) => members.filter((node) => parent(node) === id && !context.shown.has(node.id));
  const tree = (node) => {
    context.shown.add(node.id);
    const below = children(node.id);
    below.forEach((child) => context.shown.add(child.id));
    return [
      box(node, context),
      below.length > 0 &&
        h(
          "ul",
          { class: below.length > MANY ? "replicas many" : "replicas" },
          below.map((child) =>
            h(
              "li",
              { key: child.id },
              line(child, node, context),
              h("div", { class: "branch" }, tree(child)),
            ),
          ),
        ),
    ];
  };
  const roots = members.filter((node) => parent(node) === undefined);
  const trees = roots.map((node) => h("div", { key: node.id, class: "tree" }, tree(node)));
  // Stores that follow each other in a circle are below no master.
  const rest = members.filter((node) => !context.shown.has(node.id));
  return [trees, rest.map((node) => h("div", { key: node.id, class: "tree" }, box(node, context)))];
}

function line(replica, master, context) {
  const { verdict, text, detail } = link(replica, master, context);
  return h(
    "div",
    { class: "link", "data-verdict": verdict, title: detail },
    h("span", { class: "verdict" }, text),
    h("span", { class: "line", "data-verdict": verdict, "aria-hidden": "true" }),
  );
}

/** Returns the verdict of the link between a replica and its master. */
function link(replica, master, { links }) {
  const refused = [
    [master, replica],
    [replica, master],
  ].flatMap(([node, peer]) =>
    node.problems.filter((problem) => problem.peer === peer.id && !NO_REFUSAL.includes(problem.reason)),
  )[0];
  if (refused) {
    return { verdict: "refused", text: `refused: ${refused.reason}`, detail: refused.detail };
  }
  const open = links.get(`${replica.id} ${master.id}`);
  const own = { rewrite: LINKS.translated, same: LINKS["passed-through"] }[open?.verdict];
  const silent = replica.reachable ? { verdict: "unseen", text: "not reported" } : LINKS.down;
  return LINKS[replica.replication?.link] ?? own ?? silent;
}

function openLinks(links) {
  const found = new Map();
  for (const link of links.filter((link) => !link.bus && link.verdict !== "client")) {
    const ends = `${link.dialer.peer} ${link.listener.peer}`;
    // A full sync over two connections has two links, of which the translated one tells more.
    if (found.get(ends)?.verdict !== "rewrite") {
      found.set(ends, link);
    }
  }
  return found;
}

function box(node, { known, releases }) {
  const member = known.mesh?.mesh.members.find((member) => member.id === node.id);
  const silent = member && !member.reachable;
  const isWorkedOn = Boolean(node.part?.heading);
  const behind = node.replication?.lag_bytes ?? node.behind_bytes;
  const isInSync = node.in_sync && node.replication?.link !== "down";
  const states = [
    ROLES[node.role] ?? node.role,
    node.reachable &&
      node.role === "secondary" &&
      (isInSync ? "in sync" : h("b", { class: "warn" }, "not in sync")),
    node.reachable && behind > 0 && `${bytes(behind)} behind`,
    !node.reachable &&
      node.store &&
      h(
        "b",
        { class: isWorkedOn ? "warn" : "bad" },
        isWorkedOn ? "down for its upgrade" : "server does not answer",
      ),
    silent && h("b", { class: "bad" }, "sidecar does not answer"),
  ].filter(Boolean);
  return h(
    "article",
    { class: `node ${node.role}`, "data-release": kind(node.release, releases, known), "aria-label": `Node ${node.id}` },
    h(
      "p",
      { class: "name" },
      h("b", null, node.id),
      known.mesh && h("small", null, node.store),
      node.release && h("span", { class: "release" }, node.release),
    ),
    h(
      "p",
      { class: "state" },
      states.map((state, number) => [number > 0 && ", ", state]),
    ),
    node.role === "secondary" && lag(node.id),
    node.part?.blocked && h("p", { class: "bad" }, `blocked: ${node.part.blocked}`),
    problems(node, known).map((problem) => h("p", { class: "bad" }, prose(problem))),
  );
}

/** Describes the problems that a node reports. A sidecar without a mesh reports only its refusals. */
function problems(node, { mesh }) {
  if (!mesh?.causes) {
    return node.problems.map(({ peer, reason }) => `Refuses ${peer ?? "a peer"}: ${reason}`);
  }
  return [...new Set(node.problems.map(({ reason }) => reason))]
    .flatMap((reason) => mesh.causes.filter((cause) => cause.node === node.id && cause.code === reason))
    .map((cause) => `${cause.problem}.`);
}

/** Returns the colour of a release: old or new in an upgrade, else by its place among those that run. */
function kind(release, releases, { mesh }) {
  const runs = (named) => release === named || release?.startsWith(`${named}.`);
  const transaction = mesh?.transaction;
  if (!release) {
    return "unknown";
  }
  if (transaction && (runs(transaction.from) || runs(transaction.to))) {
    return runs(transaction.to) ? "new" : "old";
  }
  const at = releases.indexOf(release);
  return at === 0 ? "old" : at === releases.length - 1 ? "new" : "other";
}

function inOrder(one, other) {
  return one.localeCompare(other, "en", { numeric: true });
}

/** Returns this node and the other ends of its links, in the form that nodes of a mesh have. */
function linked({ status, now }) {
  const { node } = status;
  const entry = (id, release, role) => ({
    id,
    release,
    role,
    store: true,
    reachable: true,
    in_sync: true,
    problems: [],
    part: null,
    follows: null,
  });
  const own = { ...entry(node.id, node.release?.release, "unknown"), store: node.store };
  if (!node.store) {
    own.role = "witness";
  }
  const found = new Map([[node.id, own]]);
  for (const link of openLinks(status.links).values()) {
    for (const end of [link.dialer, link.listener].filter((end) => end.peer)) {
      found.set(end.peer, found.get(end.peer) ?? entry(end.peer, end.release?.release, "unknown"));
    }
    const [replica, master] = [found.get(link.dialer.peer), found.get(link.listener.peer)];
    if (replica && master) {
      Object.assign(replica, { role: "secondary", follows: master.id });
      master.role = master.role === "unknown" ? "master" : master.role;
    }
  }
  for (const refusal of status.refusals.filter(
    (refusal) => refusal.peer && now - refusal.at_unix_s * 1000 < REFUSED_MS,
  )) {
    if (!found.has(refusal.peer)) {
      found.set(refusal.peer, { ...entry(refusal.peer, null, "unknown"), follows: node.id });
      own.problems.push(refusal);
    }
  }
  return [...found.values()];
}
