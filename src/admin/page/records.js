// What was omitted, how links are translated, and who changed what.

import { changeTranslation } from "/page/changes.js";
import { clock, counted, duration, facts, h, prose, table, title } from "/page/view.js";

const LOSSES_SHOWN_MAX = 20;
const ENTRIES_SHOWN_MAX = 8;
/** Time before a certificate expires from which the page warns. */
const RENEWAL_MS = 14 * 24 * 60 * 60 * 1000;

export function losses({ losses, tables, now }) {
  const { total, counts, recent } = losses;
  if (total === 0 && !losses.shadow) {
    return null;
  }
  const kinds = [...new Set(counts.map((each) => each.kind))].filter((kind) => tables.losses[kind]);
  const where = (loss) => (loss.key === null ? "" : ` (key "${loss.key}" in database ${loss.db})`);
  return [
    title(
      "losses",
      "Losses",
      h(
        "small",
        null,
        `${counted(total, "loss", "losses")} since this sidecar started`,
      ),
    ),
    counts.length > 0 &&
      table(
        "Losses",
        ["Kind", "Grade", "For", "#Count"],
        counts.map((each) => [
          h("b", null, each.kind),
          each.grade,
          each.peer ?? "unknown",
          each.count.toLocaleString("en"),
        ]),
      ),
    kinds.map((kind) =>
      h("p", { key: kind, class: "remedy" }, h("b", null, `${kind}: `), prose(tables.losses[kind])),
    ),
    losses.shadow &&
      h(
        "p",
        { class: "note" },
        `Shadow: ${counted(losses.shadow.total, "more loss", "more losses")} only if the links were translated. `,
        h("code", null, "segue losses"),
        " lists them.",
      ),
    recent.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, "Newest losses"),
        h(
          "ul",
          { class: "entries" },
          recent
            .slice(0, LOSSES_SHOWN_MAX)
            .map((loss) =>
              h(
                "li",
                null,
                h(
                  "small",
                  null,
                  `${duration(now - loss.at_unix_s * 1000)} ago, ${loss.peer ?? "unknown peer"}: `,
                ),
                `${loss.kind}: ${loss.what}${where(loss)}`,
              ),
            ),
        ),
        recent.length > LOSSES_SHOWN_MAX &&
          h(
            "p",
            { class: "quiet" },
            `${recent.length - LOSSES_SHOWN_MAX} more: `,
            h("code", null, "segue losses --json"),
          ),
      ),
  ];
}

export function translation(known) {
  const { config } = known.status;
  const { translation: settings, certificates } = known.status;
  const { mode, loss, spoken, mode_ends: modeEnds, loss_ends: lossEnds } = settings;
  const shared = known.mesh?.translations[0];
  return [
    title("translation", "Translation"),
    config.last_error &&
      h(
        "div",
        { class: "alarm" },
        h(
          "p",
          null,
          h("b", null, "The last reload failed, the previous config stays in use: "),
          config.last_error,
        ),
      ),
    (config.warnings ?? []).map((warning) =>
      h("p", { key: warning, class: "warn" }, "The config has a problem in line ", warning),
    ),
    (certificates ?? [])
      .filter(({ ends_at_unix_s: end }) => end * 1000 - known.now < RENEWAL_MS)
      .map(({ table: owner, ends_at_unix_s: end }) =>
        h("p", { class: "warn" }, `A ${owner} certificate expires on `, clock(end * 1000), " UTC. Renew it."),
      ),
    facts(
      ["Mode of this node", mode + ends(modeEnds)],
      [
        "Content that a replica can't hold",
        (loss === "refuse" ? "its link is refused (refuse)" : "is omitted and counted (degrade)") +
          ends(lossEnds),
      ],
      ["Rules that don't apply", rules(settings)],
      ...(settings.peers ?? []).map((each) => [
        `With ${each.peer}`,
        [
          `${each.mode}${ends(each.mode_ends)}`,
          `${each.loss}${ends(each.loss_ends)}`,
          rules(each) && `without ${rules(each)}`,
        ]
          .filter(Boolean)
          .join(", "),
      ]),
      ["Pinned by an upgrade", spoken && pin(spoken, mode)],
      [
        "Set for all nodes",
        shared && [
          `${shared.mode}, ${shared.loss}${term(shared)} by ${shared.who}, `,
          clock(shared.at_unix_s * 1000, known.now),
          " UTC",
        ],
      ],
    ),
    h(
      "p",
      { class: "buttons" },
      h("button", { type: "button", onclick: () => changeTranslation(known) }, "Change the translation…"),
    ),
  ];
}

/** Names the rules that are switched off. */
function rules({ without_rules: names, rules_end: end }) {
  return names?.length > 0 ? `${names.join(", ")}${ends(end)}` : null;
}

/** Tells when a setting ends, if it holds for a while only. */
function ends(end) {
  return end ? `, for ${duration(end.in_s * 1000)}, then ${end.then}` : "";
}

/** Tells for how long a change was made. */
function term({ for_s: time, over: isOver }) {
  return time ? `, for ${duration(time * 1000)}${isOver ? ", now expired," : ""}` : "";
}

function pin({ release, who, in_force: inForce, orphaned, exceeded_by: content }, mode) {
  if (content) {
    return `no longer to ${release}, which can't hold ${content}: a rollback would lose it`;
  }
  if (!inForce) {
    return `not to ${release}: mode ${mode} takes precedence`;
  }
  return `to ${release} by ${who}${orphaned ? "; restore the [mesh], or set the mode to auto" : ""}`;
}

/** Returns who changed what, when and why, newest first, and below it what the nodes have noted. */
export function audit({ audit: recorded, mesh, now }) {
  const journal = mesh?.journal ?? [];
  const changes = recorded.entries.map(({ at_unix_s: at, who, what, why, forced }) => ({
    at: at * 1000,
    who,
    what: forced ? `${what}, forced` : what,
    why,
  }));
  if (changes.length === 0 && journal.length === 0) {
    return null;
  }
  return [
    title("audit", "Audit log", h("small", null, "times in UTC")),
    log(changes, now),
    journal.length > 0 && [
      h("h3", null, "Journal of the upgrades"),
      log(
        journal.map(({ at_ms: at, node, text }) => ({ at, who: node ?? "all nodes", what: text })),
        now,
      ),
    ],
  ];
}

/** Returns the newest entries as a list, and the others in one that opens. */
function log(entries, now) {
  const item = ({ at, who, what, why }) =>
    h(
      "li",
      null,
      clock(at, now),
      " ",
      h("b", null, who),
      " ",
      h("span", null, prose(what)),
      " ",
      why && h("span", { class: "quiet" }, why),
    );
  const older = entries.slice(ENTRIES_SHOWN_MAX);
  return [
    entries.length > 0 && h("ul", { class: "log" }, entries.slice(0, ENTRIES_SHOWN_MAX).map(item)),
    older.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, `${older.length} older`),
        h("ul", { class: "log" }, older.map(item)),
      ),
  ];
}
