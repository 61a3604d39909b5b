// Writes with ioredis until SIGTERM, then reads everything back. See mod.rs for arguments and output.
"use strict";
const Redis = require("ioredis");

const ANSWER_MS_MAX = 1000;

const [way, group, ...texts] = process.argv.slice(2);
const addresses = texts.map((text) => {
  const colon = text.lastIndexOf(":");
  return { host: text.slice(0, colon), port: Number(text.slice(colon + 1)) };
});
const options = { commandTimeout: ANSWER_MS_MAX, connectTimeout: ANSWER_MS_MAX };
const client =
  way === "cluster"
    ? new Redis.Cluster(addresses, { redisOptions: options })
    : new Redis({ sentinels: addresses, name: group, ...options });
client.on("error", () => {});
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

let stopped = false;
process.on("SIGTERM", () => (stopped = true));

async function run() {
  let [written, missing, longest, last] = [0, 0, 0, performance.now()];
  while (!stopped) {
    try {
      await client.set(`ioredis:${written}`, written);
    } catch {
      await sleep(10);
      continue;
    }
    written += 1;
    const now = performance.now();
    [longest, last] = [Math.max(longest, now - last), now];
    await sleep(20);
  }
  longest = Math.max(longest, performance.now() - last);
  for (let number = 0; number < written; number += 1) {
    missing += (await client.get(`ioredis:${number}`)) !== String(number);
  }
  console.log(JSON.stringify({ written, missing, longest_pause_ms: Math.round(longest) }));
  process.exit(0);
}
run();
