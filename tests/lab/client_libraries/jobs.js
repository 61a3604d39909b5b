// Uses ioredis and BullMQ through a link until SIGTERM. Any exception or reconnect is fatal. See mod.rs.
"use strict";
const assert = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const [host, port] = process.argv.at(-1).split(":");
const connection = { host, port: Number(port) };
const fail = (error) => assert.fail(error ?? "a connection was closed");
const connect = () => new Redis(connection).on("error", fail).on("close", fail);
const [client, subscriber, messages, jobs] = [connect(), connect(), [], []];

let stopped = false;
process.on("SIGTERM", () => (stopped = true));

async function run() {
  const queue = new Queue("jobs", { connection }).on("error", fail);
  const work = async (job) => {
    jobs.push(job.data);
    await client.set("bullmq:works", 1);
  };
  new Worker("jobs", work, { connection }).on("error", fail).on("ioredis:close", fail);
  await subscriber.on("message", (_, text) => messages.push(Number(text))).subscribe("node");
  let [written, longest] = [0, 0];
  while (!stopped) {
    const began = performance.now();
    const [count] = await Promise.all([client.incr("node"), client.publish("node", written), queue.add("job", written + 1)]);
    assert.equal(count, ++written);
    longest = Math.max(longest, performance.now() - began);
    await sleep(10);
  }
  for (let tries = 0; tries < 100 && Math.min(jobs.length, messages.length) < written; tries += 1) {
    await sleep(50);
  }
  const wrong = (numbers, first) => Math.abs(numbers.length - written) + numbers.filter((n, i) => n !== i + first).length;
  console.log(JSON.stringify({ written, missing: wrong(messages, 0) + wrong(jobs, 1), longest_pause_ms: Math.round(longest) }));
  process.exit(0);
}
run();
