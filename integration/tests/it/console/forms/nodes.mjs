// The forms that need three nodes: a bucket for the cluster, a move, a standby, a takeover, and a node that fails.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { inspect } from "../browser.mjs";
import { api, base, deployShop, directory, eventually, exercise, modules, pm, story } from "./exercise.mjs";

const bucket = JSON.parse(process.argv[5]);
const SERVICE = "/apps/{application}/services/{service}";
const FILES = "services:\n  - {name: files, plugin: paasmaker.service.filesystem}\n";
const TICKS = `import threading, time
def tick():
    while True:
        print('tick', time.time(), flush=True)
        time.sleep(0.5)
threading.Thread(target=tick, daemon=True).start()
`;
/// A worker that handles the signal to stop, but never finishes.
const WORKER = `  - name: worker
    standalone: true
    quantity: 3
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: "sh -c 'trap : TERM; while :; do sleep 1; done'", standalone_wait: 1}}
`;

const view = async (name) => (await api("GET", `/v1/applications?name=${name}`))[0];
const files = async () => (await view("shop")).services[0];
const hearts = async () => (await api("GET", "/v1/nodes")).map((entry) => entry.node ?? entry).filter((node) => node.description.roles.includes("heart"));
const liveNode = async () => (await files()).copies.find((copy) => copy.kind === "live").nodes[0];
const agentOf = (node) => Number(readFileSync(`${directory}/cluster/${node.description.name}/lock`, "utf8"));

async function homeOfFiles() {
  const id = await liveNode();
  return (await hearts()).find((node) => node.id === id);
}

/// C23
async function backUpCluster(page) {
  const passphrase = "correct horse battery staple";
  await exercise(page, "/admin/backups", {
    path: "/admin/backups", button: "Test and use this bucket",
    values: {
      "Bucket": "s3://backups/cluster", "Endpoint": bucket.endpoint, "Access key": bucket.accessKey, "Secret key": bucket.secretKey,
      "Passphrase": passphrase, "Repeat passphrase": passphrase,
    },
    mistake: [{ "Secret key": "wrong" }, /key/], says: /\w/, shows: /Encryption\s*On.*Backed up/, isInspected: true,
  });
  assert.equal((await api("GET", "/v1/cluster/backups")).backups.length, 1);
}

async function moveAndCopy(page, shop) {
  const path = `${shop}/data`;
  const home = await liveNode();
  const target = (await hearts()).find((node) => node.id !== home);
  await exercise(page, `${SERVICE}/move`, {
    path, button: "Move", values: { "Move to": target.description.name }, says: /Ordered/, logs: /moved/, shows: /Moved/,
  });
  await eventually(async () => assert.deepEqual([await liveNode(), (await files()).job ?? null], [target.id, null]));

  await exercise(page, `${SERVICE}/standby`, { path, button: "Add a standby", says: /standby|Ordered/, logs: /standby/ });
  await page.locator(".state.good", { hasText: "Standby" }).waitFor({ timeout: 120000 });
  await inspect(page, modules);
}

async function drain(page) {
  const home = await liveNode();
  await deployShop("queue", WORKER);
  const { node } = (await view("queue")).versions[0].instance_types.find((type) => type.name === "worker").instances.find((one) => one.node !== home);
  const path = `/machines/${node}`;
  await exercise(page, "/machines/{node}/drain", { path, button: "Drain", logs: /drain/, shows: "Draining" });
  await exercise(page, "/machines/{node}/stop-workers", { path, button: "Stop waiting", says: /\w/ });
  await exercise(page, "/machines/{node}/undrain", { path, button: "Return to service", says: /\w/, shows: "Active" });
}

async function failNode(page, shop) {
  const home = await homeOfFiles();
  const logs = await page.context().newPage();
  await logs.goto(`${base}${await deployShop("clock", "    quantity: 3\n", TICKS)}/logs`);
  const ticks = async () => (await logs.locator(".log").textContent()).match(/tick \S+/g) ?? [];

  const agent = agentOf(home);
  process.kill(agent, "SIGSTOP");
  await page.goto(`${base}/machines`);
  await page.getByRole("heading", { name: `Node ${home.id} (${home.description.name}) is down` }).waitFor({ timeout: 120000 });
  // The other nodes' lines keep coming, and none comes twice.
  const count = (await ticks()).length;
  await eventually(async () => assert.ok((await ticks()).length > count + 5));
  const all = await ticks();
  assert.equal(new Set(all).size, all.length);

  await exercise(page, `${SERVICE}/takeover`, { path: `${shop}/data`, button: "Take over", says: /take over|Ordered/, logs: /take over/ });
  await eventually(async () => assert.notEqual(await liveNode(), home.id));
  assert.equal(await eventually(() => pm("run", "shop", "--", "cat", "/data/files/a.txt"), 120000), "first\n");
  process.kill(agent, "SIGCONT");
}

/// A takeover that nobody has confirmed leaves a loss to accept.
async function loseNode(page, shop) {
  await pm("service", "standby", "shop", "files", "--automatic");
  await page.goto(`${base}${shop}/data`);
  await page.locator(".state.good", { hasText: "Standby" }).waitFor({ timeout: 120000 });
  const home = await homeOfFiles();
  const enabled = Date.now();
  await eventually(async () => {
    const { automatic, at } = (await files()).standby;
    assert.ok(automatic.is_fenced && !automatic.obstacle && at > enabled, JSON.stringify({ automatic, at }));
  }, 120000);

  process.kill(agentOf(home), "SIGKILL");
  // It outlives the agent, and would keep the lease.
  execFileSync("pkill", ["-KILL", "--full", `fence ${directory}/cluster/${home.description.name}/`]);

  await exercise(page, "/apps/{application}/losses/accept", { path: shop, button: "Accept the loss", logs: /accepted the losses/ });
  await exercise(page, "/machines/{node}/remove", { path: `/machines/${home.id}`, button: "Remove", opens: "Add a node", logs: /removed/ });
}

await story(async (page) => {
  const shop = await deployShop("shop", FILES);
  await pm("run", "shop", "--", "sh", "-c", "echo first >/data/files/a.txt");
  for (const steps of [backUpCluster, moveAndCopy, drain, failNode, loseNode]) await steps(page, shop);
});
