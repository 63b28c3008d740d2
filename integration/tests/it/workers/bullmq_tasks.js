// BullMQ's worker. With the argument `feed`, it adds a task to the queue for each line of its input.

const { execFile } = require("node:child_process");
const { appendFileSync, existsSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { promisify } = require("node:util");
const { Queue, Worker } = require("bullmq");

const { LEDGER, PM_INSTANCE, REDIS_URL } = process.env;
const connection = { url: REDIS_URL };

function record(event, number) {
  appendFileSync(`${LEDGER}/tasks`, `${event} ${number} ${PM_INSTANCE}\n`);
}

async function work({ data: { number } }) {
  record("started", number);
  const lock = `${LEDGER}/${number}.lock`;
  if (existsSync(lock)) {
    await promisify(execFile)("flock", ["--shared", lock, "true"]);
  }
  record("finished", number);
}

async function feed() {
  const queue = new Queue("tasks", { connection });
  for await (const number of createInterface({ input: process.stdin })) {
    await queue.add("work", { number });
  }
  await queue.close();
}

function startWorker() {
  const worker = new Worker("tasks", work, { connection });
  process.on("SIGTERM", async () => {
    await worker.close();
    process.exit(0);
  });
}

if (process.argv[2] === "feed") {
  feed();
} else {
  startWorker();
}
