// Compiles descriptions with the official compiler: node compile.js FILE… writes a Python module for each.
const fs = require("fs");
const compiler = require("kaitai-struct-compiler");
const yaml = require("js-yaml");

// Stands in for the two varint types of Kaitai's format library, which is not part of the compiler.
async function importYaml(path) {
  const id = path.split("/").pop();
  const group = (at) => `(groups[${at}] & 127)`;
  const cases = [];
  let value = group(0);
  for (let at = 1; at < 5; at++) {
    const longer = id.endsWith("le") ? `${value} + (${group(at)} << ${7 * at})` : `(${value}) * 128 + ${group(at)}`;
    cases.push(`groups.size == ${at} ? ${value} : `);
    value = longer;
  }
  const seq = [{ id: "groups", type: "u1", repeat: "until", "repeat-until": "_ < 128" }];
  return { meta: { id }, seq, instances: { value: { value: cases.join("") + value } } };
}

async function main() {
  for (const file of process.argv.slice(2)) {
    const description = yaml.load(fs.readFileSync(file, "utf8"));
    const modules = await compiler.compile("python", description, { importYaml }, false);
    for (const [name, text] of Object.entries(modules)) fs.writeFileSync(name, text);
  }
}

main().catch((error) => {
  console.error(String(error.message || error));
  process.exit(1);
});
