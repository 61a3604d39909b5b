// Draws the page: elements as values, which replace only what has changed. Focus, selected text and open lists stay.
//
// Text from outside becomes a text node or an attribute, never markup.

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "path", "rect", "title"]);

/** Returns an element as a value. Attributes that begin with `on` are handlers, and `key` identifies it in a list. */
export function h(tag, attributes, ...children) {
  const { key, ...rest } = attributes ?? {};
  return { tag, key, attributes: rest, children };
}

/** Makes these values the children of an element. Empty values are left out. */
export function draw(parent, ...values) {
  const wanted = values
    .flat(Infinity)
    .filter((value) => value !== null && value !== undefined && value !== false);
  const keyed = new Map(
    [...parent.childNodes].filter((node) => node.key !== undefined).map((node) => [node.key, node]),
  );
  let next = parent.firstChild;
  for (const value of wanted) {
    const node = find(value, next, keyed) ?? create(value);
    if (node === next) {
      next = next.nextSibling;
    } else {
      parent.insertBefore(node, next);
    }
    update(node, value);
  }
  while (next) {
    const gone = next;
    next = next.nextSibling;
    gone.remove();
  }
}

function find(value, next, keyed) {
  if (typeof value !== "object") {
    return next?.nodeType === Node.TEXT_NODE ? next : undefined;
  }
  const node = value.key === undefined ? next : keyed.get(value.key);
  return node?.localName === value.tag && node.key === value.key ? node : undefined;
}

function create(value) {
  if (typeof value !== "object") {
    return document.createTextNode("");
  }
  const node = SVG_TAGS.has(value.tag)
    ? document.createElementNS(SVG, value.tag)
    : document.createElement(value.tag);
  node.key = value.key;
  return node;
}

function update(node, value) {
  if (typeof value !== "object") {
    if (node.data !== String(value)) {
      node.data = String(value);
    }
    return;
  }
  const before = node.drawn ?? {};
  for (const name of Object.keys({ ...before, ...value.attributes })) {
    const wanted = value.attributes[name];
    if (name.startsWith("on")) {
      node[name] = wanted ?? null;
    } else if (wanted !== before[name]) {
      set(node, name, wanted);
    }
  }
  node.drawn = value.attributes;
  draw(node, value.children);
}

function set(node, name, wanted) {
  if (wanted === undefined || wanted === null || wanted === false) {
    node.removeAttribute(name);
  } else {
    node.setAttribute(name, wanted === true ? "" : wanted);
  }
}

/** Returns the heading of a section, to which its `aria-labelledby` refers. */
export function title(section, text, ...more) {
  return h("h2", { id: `${section}-title` }, text, ...more);
}

/** Returns a table that scrolls by itself on a narrow screen. A heading that begins with `#` is of a column of numbers. */
export function table(label, headings, rows) {
  const isNumber = headings.map((heading) => heading.startsWith("#"));
  const cell = (text, column) => h("td", { class: isNumber[column] && "number" }, text);
  return h(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": label },
    h(
      "table",
      null,
      h(
        "thead",
        null,
        h(
          "tr",
          null,
          headings.map((heading, column) =>
            h("th", { scope: "col", class: isNumber[column] && "number" }, heading.replace("#", "")),
          ),
        ),
      ),
      h(
        "tbody",
        null,
        rows.map((row) => h("tr", null, row.map(cell))),
      ),
    ),
  );
}

/** Returns pairs of a name and a value. Pairs without a value are left out. */
export function facts(...pairs) {
  const known = pairs.filter(([, value]) => value !== null && value !== undefined && value !== "");
  return h(
    "dl",
    { class: "facts" },
    known.map(([name, value]) => h("div", { key: name }, h("dt", null, name), h("dd", null, value))),
  );
}

/** Returns a remedy, which the commands show in the same words. */
export function remedy(text) {
  return text && h("p", { class: "remedy" }, h("b", null, "What to do: "), prose(text));
}

/** Returns a message of Segue with the commands in it set as code. */
export function prose(text) {
  return text.split(/`([^`]+)`/).map((part, number) => (number % 2 === 1 ? h("code", null, part) : part));
}

/** Formats a time in its two largest units, as the commands do. */
export function duration(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  const parts = [
    [86400, "d"],
    [3600, "h"],
    [60, "m"],
    [1, "s"],
  ];
  const first = Math.max(
    0,
    parts.findIndex(([unit]) => s >= unit),
  );
  if (s < 60) {
    return `${s}s`;
  }
  const [[unit, name], [lower, lowerName]] = [parts[first], parts[first + 1]];
  return `${Math.floor(s / unit)}${name} ${Math.floor((s % unit) / lower)}${lowerName}`;
}

/** Formats a point in time in UTC, as the logs do. The day is omitted if it is that of `now`. */
export function clock(ms, now) {
  const text = new Date(ms).toISOString();
  const [day, time] = [text.slice(0, 10), text.slice(11, 19)];
  const isToday = now !== undefined && new Date(now).toISOString().startsWith(day);
  return h("time", { datetime: text, title: `${day} ${time} UTC` }, isToday ? time : `${day} ${time}`);
}

/** Formats a number of bytes, such as `1.50 MiB`. */
export function bytes(count) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let [value, unit] = [count, 0];
  while (value >= 1024 && unit < units.length - 1) {
    [value, unit] = [value / 1024, unit + 1];
  }
  return `${unit === 0 ? value : value.toFixed(2)} ${units[unit]}`;
}

/** Returns `1 node` or `3 nodes`. */
export function counted(count, noun, plural = `${noun}s`) {
  return `${count.toLocaleString("en")} ${count === 1 ? noun : plural}`;
}
