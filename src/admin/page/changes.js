// Changes of the translation and of the upgrade. Each begins with a question that says what will happen.

import { counted, draw, duration, h } from "/page/view.js";

/** Verbs of `/v1/upgrade/…`: whether they make sense now, and what they do. The API decides what is allowed. */
const VERBS = {
  start: {
    label: "Start an upgrade…",
    confirm: "Start the upgrade",
    fits: (transaction) => !transaction || transaction.over,
    says: ({ form }) =>
      `All nodes are upgraded to ${form.to || "the release below"}, one batch after the other, while they serve; until you finalize, you can request a rollback.`,
  },
  resume: {
    label: "Resume…",
    confirm: "Resume the upgrade",
    main: true,
    fits: (transaction) => transaction.paused,
    says: () => "The upgrade continues at once, and tries steps that have failed again.",
  },
  finalize: {
    label: "Finalize…",
    confirm: "Finalize the upgrade",
    main: true,
    fits: ({ phase }) => phase === "upgraded",
    says: ({ transaction }) =>
      `${known.mesh.standbys ? "Any standby is upgraded first. " : ""}All links switch to ${transaction.to}, and no rollback is possible afterwards.`,
  },
  pause: {
    label: "Pause…",
    confirm: "Pause the upgrade",
    fits: ({ paused }) => !paused,
    says: () => "Running steps finish, and no other starts until you resume the upgrade.",
  },
  abort: {
    label: "Abort…",
    confirm: "Abort the upgrade",
    fits: ({ phase }) => phase === "preflight",
    says: ({ transaction }) =>
      `The upgrade is cancelled before any node changes, and all stay on ${transaction.from}.`,
  },
  assess: {
    label: "Assess a rollback…",
    confirm: "Assess a rollback",
    fits: () => known.mesh.rollback,
    says: ({ transaction }) =>
      `Each shard without a server of ${transaction.from} makes a snapshot, which shows whether that release can hold the data. Nothing is changed.`,
  },
  rollback: {
    label: "Roll back…",
    confirm: "Roll the upgrade back",
    harsh: true,
    fits: ({ phase }) => !["preflight", "finalizing", "rolling-back"].includes(phase),
    says: ({ transaction }) =>
      `All upgraded nodes return to ${transaction.from} with their newest writes${
        mayLose() ? ", except for what that release can't hold" : ""
      }.`,
  },
};

/** Seconds after which a change of the translation ends by itself. */
const TERMS = [
  ["", "the next change"],
  ["600", "10 minutes have passed"],
  ["1800", "30 minutes have passed"],
  ["7200", "2 hours have passed"],
  ["86400", "a day has passed"],
];

/** Kept only as long as the page is open, and nowhere else. */
const memory = { who: "", token: "" };
/** The newest answers of the sidecar. */
let known = null;
/** The question that is asked, with the answer to its last try. */
let asked = null;

const dialog = document.getElementById("question");
dialog.addEventListener("close", () => {
  asked = null;
});

/** Returns the buttons for the verbs that make sense now. */
export function verbs(newest) {
  known = newest;
  if (asked) {
    show();
  }
  const transaction = known.mesh.transaction;
  const isOver = !transaction || transaction.over;
  const fitting = Object.entries(VERBS).filter(
    ([verb, { fits }]) => (verb === "start" || !isOver) && fits(transaction),
  );
  return h(
    "p",
    { class: "buttons" },
    fitting.map(([verb, { label, main }]) =>
      h(
        "button",
        { key: verb, type: "button", class: main && "main", onclick: () => askForVerb(verb) },
        label,
      ),
    ),
  );
}

function askForVerb(verb) {
  const { confirm, says, harsh } = VERBS[verb];
  ask({
    title: `${confirm}?`,
    confirm,
    harsh,
    says: (form) => says({ form, transaction: known.mesh?.transaction }),
    fields: (form) => [
      verb === "start" && target(form),
      verb === "rollback" && mayLose() && check("accept_losses", "Accept that these losses stay lost"),
      verb === "rollback" && isAgainst("memory") && check("evict", "Accept that keys are evicted or writes refused"),
    ],
    // The journal has no field for a reason, so it stands behind the name.
    request: (form) => [
      "POST",
      `/v1/upgrade/${verb}`,
      {
        who: form.reason ? `${form.who || "unnamed"} (${form.reason})` : form.who || undefined,
        ...(verb === "start" && { to: form.to, force: form.force === "on" }),
        ...(verb === "rollback" && { accept_losses: form.accept_losses === "on" }),
        ...(form.evict === "on" && { waive: ["rollback-memory"] }),
      },
    ],
  });
}

const isAgainst = (topic) => known.mesh?.rollback?.findings.some((found) => found.topic === topic && found.answer === "no");
const mayLose = () => known.mesh?.transaction?.losses > 0 || isAgainst("content");

function target(form) {
  const releases = known.tables.releases[known.status.node.protocol] ?? [];
  const isUnknown =
    form.to && releases.length > 0 && !releases.some((release) => `${form.to}.`.startsWith(`${release}.`));
  return [
    field("to", "New release", {
      required: true,
      list: "releases",
      placeholder: releases.at(-1),
      pattern: "\\S+",
    }),
    h(
      "datalist",
      { id: "releases" },
      releases.map((release) => h("option", { value: release })),
    ),
    isUnknown && check("force", "Upgrade although this Segue does not know the release"),
    h("p", null, rehearsed(known.mesh)),
    h("p", null, h("button", { type: "button", onclick: plan }, "List the steps first")),
    asked.plan &&
      h(
        "div",
        { class: "plan", tabindex: "0", role: "region", "aria-label": "Steps of this upgrade" },
        h(
          "p",
          null,
          `${asked.plan.from} to ${asked.plan.to}, in this order: ${asked.plan.batches.map((batch) => batch.join(" + ")).join(", ")}. The master is ${asked.plan.master}.`,
        ),
        h(
          "ol",
          null,
          asked.plan.steps.map((step) =>
            h("li", null, h("b", null, `${step.node ?? "all"}: ${step.step}`), ` ${step.does}`),
          ),
        ),
      ),
  ];
}

/** Tells what the last rehearsal has found, and on which node it was. */
function rehearsed({ at_ms: now, rehearsal, node, nodes }) {
  const all = [{ id: node, rehearsal }, ...nodes].filter((each) => each.rehearsal);
  if (all.length === 0) {
    return [
      "No rehearsal on this node yet, and none is known of the others: ",
      h("code", null, "segue rehearse"),
      " shows what a replica would get.",
    ];
  }
  const last = all.reduce((one, other) => (other.rehearsal.at_ms > one.rehearsal.at_ms ? other : one));
  const { at_ms: at, release, keys, differences, losses } = last.rehearsal;
  const found = [
    counted(keys, "key") + " compared",
    counted(differences, "difference"),
    counted(losses, "loss", "losses"),
  ].join(", ");
  return `Last rehearsal on ${last.id}, ${duration(now - at)} ago, to ${release}: ${found}.`;
}

async function plan() {
  const question = asked;
  const { to, force } = values();
  const answer = await send("POST", "/v1/upgrade/plan", { to: to ?? "", force: force === "on" });
  Object.assign(question, { plan: answer.ok ? answer.body : null, refusal: answer.error });
  show();
}

/** Begins modes that only show what a release would lose. */
const SHADOW = "shadow:";
/** Begins the values of choices that name a single peer. */
const PEER = "peer ";

const peerOf = (scope) => (scope?.startsWith(PEER) ? scope.slice(PEER.length) : undefined);

/** Mode that removes the settings of a peer. */
const INHERIT = "inherit";
/** Values of the choice of a rule that name none. */
const [RULES_AS_THEY_ARE, ALL_RULES] = ["", "all"];

/** Returns the stores that this one may be linked with. */
function peers() {
  const { links, node, translation } = known.status;
  const ends = links.filter((link) => !link.bus && link.verdict !== "client");
  const names = [
    ...ends.flatMap((link) => [link.dialer.peer, link.listener.peer]),
    ...(translation.peers ?? []).map(({ peer }) => peer),
    ...(known.mesh?.nodes ?? []).filter(({ store }) => store).map(({ id }) => id),
  ];
  return [...new Set(names)].filter((name) => name && name !== node.id);
}

/** Asks for another translation of this node, of one peer or of all nodes. */
export function changeTranslation(newest) {
  known = newest;
  const { mode, loss } = known.status.translation;
  const releases = known.tables.releases[known.status.node.protocol] ?? [];
  const shadows = releases.map((release) => SHADOW + release);
  const modes = [...new Set(["auto", "off", ...releases, ...shadows, mode])];
  const rules = known.tables.rules[known.status.node.protocol] ?? [];
  const effects = {
    auto: "each replica gets the form of its own release",
    off: "all bytes pass unchanged, also to replicas that can't read them",
  };
  ask({
    title: "Change the translation?",
    confirm: "Change the translation",
    says: (form) => {
      const chosen = form.mode ?? mode;
      const effect =
        effects[chosen] ??
        (chosen.startsWith(SHADOW)
          ? `links are as with auto, and the losses show what ${chosen.slice(SHADOW.length)} could not hold`
          : `no replica gets anything newer than ${chosen}`);
      const peer = peerOf(form.scope);
      const where =
        form.scope === "all"
          ? "On all nodes"
          : `On the links of ${known.status.node.id}${peer ? ` with ${peer}` : ""}`;
      if (chosen === INHERIT) {
        return `${where}, the settings of ${known.status.node.id} apply again; affected links are closed and resume.`;
      }
      return `${where}, ${effect}; affected links are closed and resume.`;
    },
    fields: (form) => [
      choice(
        "mode",
        "Mode",
        [
          ...modes.map((each) => [each, each]),
          ...(peerOf(form.scope) ? [[INHERIT, "as the other links of this node"]] : []),
        ],
        mode,
      ),
      form.mode !== INHERIT && [
        choice(
          "loss",
          "Content that a replica can't hold",
          [
            ["refuse", "refuse its link"],
            ["degrade", "omit it, and count it"],
          ],
          loss,
        ),
        form.scope !== "all" &&
          rules.length > 0 &&
          choice(
            "rule",
            "Rules of the translation",
            [
              [RULES_AS_THEY_ARE, "as they are"],
              [ALL_RULES, "all apply"],
              ...rules.map((rule) => [rule, `all but ${rule}`]),
            ],
            RULES_AS_THEY_ARE,
          ),
      ],
      choice(
        "scope",
        "For",
        [
          ["one", `${known.status.node.id} only`],
          ["all", "all nodes of the mesh"],
          ...peers().map((peer) => [PEER + peer, `${known.status.node.id} with ${peer} only`]),
        ],
        "one",
      ),
      form.mode !== INHERIT && choice("for_s", "Until", TERMS, ""),
      ((form.mode ?? mode) === "off" ||
        Boolean(form.rule) ||
        (form.loss === "refuse" && (loss !== "refuse" || form.scope !== "one"))) &&
        check("force", "Even if a peer depends on the translation"),
    ],
    request: ({ mode, loss, rule, scope, who, reason, force, for_s: time }) => [
      "PUT",
      scope === "all" ? "/v1/translation/all" : "/v1/translation",
      {
        mode,
        loss,
        without_rules: rule ? (rule === ALL_RULES ? [] : [rule]) : undefined,
        peer: peerOf(scope),
        who: who || undefined,
        reason: reason || undefined,
        force: force === "on",
        for_s: time ? Number(time) : undefined,
      },
    ],
  });
}

function field(name, label, attributes) {
  return h(
    "label",
    { key: name },
    label,
    h("input", { name, autocomplete: "off", oninput: show, ...attributes }),
  );
}

function check(name, label) {
  return h("label", { key: name, class: "check" }, h("input", { type: "checkbox", name }), label);
}

function choice(name, label, options, selected) {
  return h(
    "label",
    { key: name },
    label,
    h(
      "select",
      { name, onchange: show },
      options.map(([value, text]) => h("option", { key: value, value, selected: value === selected }, text)),
    ),
  );
}

function values() {
  const form = dialog.querySelector("form");
  return form ? Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, value.trim()])) : {};
}

function ask(question) {
  draw(dialog);
  asked = question;
  // The sentence depends on the fields, which the first pass makes.
  show();
  show();
  dialog.showModal();
}

function show() {
  const { title, says, fields, confirm, harsh, refusal, isBusy, needsToken } = asked;
  const form = values();
  draw(
    dialog,
    h(
      "form",
      { onsubmit: submit },
      h("h2", { id: "question-title" }, title),
      h("p", { id: "question-says" }, says(form)),
      fields(form),
      h(
        "div",
        { class: "pair" },
        field("who", "Your name", { value: memory.who, maxlength: "80" }),
        field("reason", "Reason, for the audit log", { maxlength: "200" }),
      ),
      needsToken &&
        field("token", "Token of this sidecar, kept until the page is closed", {
          type: "password",
          required: true,
        }),
      h(
        "div",
        { class: "answer" },
        h(
          "p",
          { class: "buttons" },
          h(
            "button",
            { class: harsh ? "harsh" : "main", disabled: isBusy },
            isBusy ? "Waiting for the answer…" : confirm,
          ),
          h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
        ),
        h("p", { class: "refusal", role: "alert" }, refusal && [h("b", null, "Refused: "), refusal]),
      ),
    ),
  );
}

async function submit(event) {
  event.preventDefault();
  const question = asked;
  if (question.isBusy) {
    return;
  }
  const form = values();
  memory.who = form.who;
  memory.token = form.token || memory.token;
  Object.assign(question, { isBusy: true, refusal: null });
  show();
  const answer = await send(...question.request(form));
  Object.assign(question, {
    isBusy: false,
    refusal: answer.error,
    needsToken: question.needsToken || answer.status === 401,
  });
  document.dispatchEvent(new Event("changed"));
  if (asked !== question) {
    return;
  }
  if (answer.ok) {
    dialog.close();
  } else {
    show();
  }
}

async function send(method, path, body) {
  const headers = { "content-type": "application/json" };
  if (memory.token) {
    headers.authorization = `Bearer ${memory.token}`;
  }
  try {
    const answer = await fetch(path, { method, headers, body: JSON.stringify(body), cache: "no-store" });
    const content = await answer.json();
    return { ok: answer.ok, status: answer.status, body: content, error: answer.ok ? null : content.error };
  } catch {
    return {
      ok: false,
      error:
        "the sidecar does not answer; the change may still take effect, so look at the page before you try again",
    };
  }
}
