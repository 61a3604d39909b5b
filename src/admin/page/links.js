// The links of this node, and the ones that it has refused.

import { bytes, clock, counted, duration, h, prose, remedy, table, title } from "/page/view.js";

const LINKS_SHOWN_MAX = 16;
/** Largest number of links in the list that opens, because a sidecar may have thousands. */
const LINKS_LISTED_MAX = 200;
const REFUSALS_SHOWN_MAX = 5;
const HEADINGS = [
  "From",
  "To",
  "Verdict",
  "#Sent",
  "#Answered",
  "#Rewritten",
  "#Losses",
  "#Shift",
  "#Held",
  "#Age",
];

export function links({ status }) {
  // A connection that never replicates, such as a Sentinel's, stays in its handshake.
  const isClient = (link) => ["client", "handshake"].includes(link.verdict);
  const [clients, others] = [status.links.filter(isClient), status.links.filter((link) => !isClient(link))];
  if (others.length === 0 && status.limits.every((limit) => limit.hits === 0)) {
    return null;
  }
  const list = (label, some) => table(label, HEADINGS, some.map(row));
  const more = others.slice(LINKS_SHOWN_MAX, LINKS_LISTED_MAX);
  const hidden = [
    others.length > LINKS_LISTED_MAX && counted(others.length - LINKS_LISTED_MAX, "more link"),
    clients.length > 0 && counted(clients.length, "client connection"),
  ].filter(Boolean);
  return [
    title("links", `Links of ${status.node.id}`, h("small", null, counted(others.length, "replication link"))),
    others.length > 0 && list("Links", others.slice(0, LINKS_SHOWN_MAX)),
    more.length > 0 &&
      h("details", null, h("summary", null, `${more.length} more`), list("More links", more)),
    hidden.length > 0 &&
      h(
        "p",
        { class: "quiet" },
        `Not listed: ${hidden.join(", ")}. `,
        h("code", null, "segue status --details"),
        " lists all.",
      ),
    status.limits
      .filter((limit) => limit.hits > 0)
      .map(({ limit, max, hits }) =>
        h(
          "p",
          { key: limit, class: "warn" },
          `The limit ${limit} (${max}) was reached ${counted(hits, "time")} since the start.`,
        ),
      ),
    status.links
      .flatMap((link) =>
        [link.dialer, link.listener]
          .filter((end) => end.lacks.length > 0)
          .map((end) =>
            h(
              "p",
              { key: `${link.id} ${end.address}`, class: "warn" },
              `${end.peer ?? end.address} lacks ${end.lacks.join(", ")}.`,
            ),
          ),
      )
      .slice(0, LINKS_SHOWN_MAX),
  ];
}

function row(link) {
  const end = ({ peer, address, release, tls }) => [
    peer && h("b", null, `${peer} `),
    release && `${release.release} `,
    h("small", null, [address, tls].filter(Boolean).join(", ")),
  ];
  const verdict = link.verdict === "rewrite" && link.target ? `rewrite to ${link.target}` : link.verdict;
  return [
    end(link.dialer),
    end(link.listener),
    h(
      "span",
      { class: "verdict", "data-verdict": link.verdict },
      link.bus ? "bus, " : "",
      verdict,
      link.unspoken && `, can't be pinned to ${link.unspoken}`,
    ),
    bytes(link.bytes_from_listener),
    bytes(link.bytes_from_dialer),
    link.messages_rewritten,
    link.losses,
    link.offset_shift_bytes > 0 || link.own_offsets ? `+${link.offset_shift_bytes}` : link.offset_shift_bytes,
    bytes(link.held_bytes),
    duration(link.age_s * 1000),
  ];
}

/** Returns the remedy as `segue status` does: for a loss, it depends on what would be lost. */
function advice({ reason, detail }, { tables }) {
  const kind = reason === "loss" && detail.split(" cannot represent ")[1]?.split(":")[0];
  return tables.refused_losses[kind] ?? tables.refusals[reason];
}

export function refusals(known) {
  const { status, mesh, now } = known;
  const own = status.refusals.map((each) => ({ ...each, node: status.node.id }));
  const isRefusal = (problem) => problem.reason in known.tables.refusals;
  // The other nodes report only what they refuse now, without a time.
  const others = (mesh?.nodes ?? [])
    .filter((node) => node.id !== status.node.id)
    .flatMap((node) => node.problems.filter(isRefusal).map((problem) => ({ ...problem, node: node.id })));
  const all = [...others, ...own];
  const isLinked = ({ peer, at_unix_s, listen }) =>
    status.links.some(
      (link) =>
        link.listen === listen &&
        ["same", "rewrite"].includes(link.verdict) &&
        now / 1000 - link.age_s > at_unix_s &&
        [link.dialer.peer, link.listener.peer].includes(peer ?? ""),
    );
  const item = (each, number) =>
    h(
      "li",
      { key: `${each.node} ${each.at_unix_s} ${number}` },
      h(
        "p",
        null,
        h("b", { class: "bad" }, each.reason),
        ` ${each.peer ?? "unknown peer"}, refused by ${each.node}`,
        h(
          "small",
          null,
          " ",
          each.at_unix_s
            ? [
                clock(each.at_unix_s * 1000, now),
                ` UTC, ${duration(now - each.at_unix_s * 1000)} ago, at ${each.listen}`,
                each.count > 1 ? `, ${each.count} times` : "",
              ]
            : "within the last minute",
        ),
      ),
      h("p", null, prose(each.detail), "."),
      isLinked(each) ? h("p", { class: "good" }, "Its link has come up since.") : remedy(advice(each, known)),
    );
  const older = all.slice(REFUSALS_SHOWN_MAX);
  if (all.length === 0) {
    return null;
  }
  return [
    title("refusals", "Refused links", h("small", null, "newest first")),
    h("ul", { class: "entries" }, all.slice(0, REFUSALS_SHOWN_MAX).map(item)),
    older.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, `${older.length} older`),
        h("ul", { class: "entries" }, older.map(item)),
      ),
  ];
}
