// The forms for the databases and files of an application.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { follow, inspect } from "../browser.mjs";
import { api, base, deployShop, download, eventually, exercise, modules, pm, story } from "./exercise.mjs";

const SERVICE = "/apps/{application}/services/{service}";
const ORDERED = /Ordered\. Job \d+ has the result/;
/// The shop writes uploads where nothing keeps them.
const UPLOADS = "import os\nos.makedirs('uploads', exist_ok=True)\nopen('uploads/a.jpg', 'w').write('x' * 5000)\n";

const service = async (name, application = "shop") => {
  const [view] = await api("GET", `/v1/applications?name=${application}`);
  return view.services.find((one) => one.name === name);
};
const isIdle = (...names) => eventually(async () => {
  for (const name of names) assert.equal((await service(name)).job ?? null, null);
}, 120000);
const file = (name, content) => ({ name, mimeType: "application/octet-stream", buffer: Buffer.from(content) });

async function add(page, path) {
  await exercise(page, "/apps/{application}/services", {
    path, button: "Add", values: { Name: "files", Type: "File storage" }, mistake: [{ Name: "no name!" }, /name/], job: "done",
  });
  await pm("service", "create", "shop", "db", "--plugin", "postgres");
  await pm("run", "shop", "--", "sh", "-c", "echo first >/data/files/a.txt");
  // C24
  await page.goto(base + path);
  await page.locator("dd", { hasText: "/data/files" }).waitFor();
}

/// C1, C3
async function restoreRubbish(page, shop) {
  await exercise(page, `${SERVICE}/data`, {
    path: `${shop}/services/db/data`, button: "Upload and restore", values: { "Downloaded backup": file("db.sql", "this is no backup at all;\n") },
    says: /^(?!.*Done)/s,
  });
  await page.goto(base + shop);
  await page.locator("#timeline li.bad", { hasText: /Failed.*Ordered a restore/ }).waitFor();
  assert.match(await pm("user", "audit", "--search", "failed restore"), /ordered a restore of `db` \(job \d+: failed\)/);
  await inspect(page, modules);

  const uploaded = (await service("db")).backups.filter((backup) => backup.occasion === "upload");
  await page.goto(`${base}/storage`);
  const row = await page.getByRole("row", { name: "db of shop" }).textContent();
  for (const { size } of uploaded) assert.ok(!row.includes(`${size} B`), row);
}

async function backUpAndRestore(page, shop) {
  const path = `${shop}/data`;
  await exercise(page, `${SERVICE}/backup`, { path, row: /^files/, button: "Back up now", says: ORDERED, logs: /ordered a backup of files/, shows: "Last backup" });
  await isIdle("files");
  const { number } = (await service("files")).backups[0];
  const backup = `${shop}/services/files/backups/${number}/files`;

  await download(page, `${SERVICE}/export`, { path, row: /^db/, button: "Download the data" });
  await download(page, `${SERVICE}/backups/{backup}/download`, { path, row: /^files/, button: "Download" });
  assert.equal(`${await download(page, `${SERVICE}/files`, { path: `${shop}/services/files/files`, button: "Download" })}`, "first\n");
  assert.equal(`${await download(page, `${SERVICE}/backups/{backup}/files`, { path: backup, button: "Download" })}`, "first\n");
  await exercise(page, `${SERVICE}/backups/{backup}/files/restore`, { path: backup, button: "Restore", opens: "The files were restored" });

  // C15: a restore that succeeds says so.
  await exercise(page, `${SERVICE}/restore`, {
    path, row: /^files/, button: "Restore", says: ORDERED, logs: /ordered a restore of files/, shows: /Restored.*from backup/, isInspected: true,
  });
  await isIdle("files");
  await exercise(page, `${SERVICE}/backups/{backup}/delete`, { path, row: /^files/, button: "Delete", logs: /deleted backup/ });
  await exercise(page, `${SERVICE}/plan`, {
    path, row: /^db/, button: "Save", values: { "keep the last": "3" }, logs: /backup schedule/, shows: "last 3 kept",
  });

  await exercise(page, "/apps/{application}/backup-sets", { path, button: "Back up all together", says: /Ordered|Backed up/, logs: /backed up all/, shows: "Restore all" });
  await isIdle("files", "db");
  await exercise(page, "/apps/{application}/backup-sets/restore", { path, button: "Restore all", says: /Ordered|Restored/, logs: /restored a set/ });
  await isIdle("files", "db");
}

async function prove(page, shop) {
  const path = `${shop}/recovery`;
  await exercise(page, "/apps/{application}/rehearsals", { path, button: "Prove it now", job: "done", logs: /rehearsed its recovery/ });
  await exercise(page, "/apps/{application}/recovery", {
    path, button: "Save schedule", values: { "Scheduled proofs": "Every 30d" }, logs: /scheduled a proof/, shows: "Every 30d",
  });
}

async function endSession(page, shop) {
  const query = "BEGIN; SELECT pg_sleep(600);";
  const client = execFile(process.env.PM, ["service", "shell", "shop", "db"]);
  client.stdin.end(query);
  await exercise(page, `${SERVICE}/sessions/{process}/end`, { path: `${shop}/data`, button: "End session", says: /session|Done/i });
  await eventually(() => assert.notEqual(client.exitCode, null));
}

async function shareAndRemove(page, shop) {
  await exercise(page, `${SERVICE}/rotate`, { path: `${shop}/data`, row: /^db/, button: "Change the password", job: "done" });

  const blog = await deployShop("blog");
  await page.goto(`${base}${blog}/data`);
  await follow(page, "Use a service of another application");
  await exercise(page, "/apps/{application}/services-of", {
    path: `${blog}/services-of`, button: "Add", values: { Service: "default / shop / db", as: "orders" }, job: "done",
  });
  // C24
  await exercise(page, `${SERVICE}/detach`, { path: `${blog}/data`, row: /^orders/, button: "Detach", job: "done" });

  await pm("service", "detach", "shop", "files", "--yes");
  const label = "To delete its data and all but a final backup, type its name";
  await exercise(page, `${SERVICE}/delete`, {
    path: `${shop}/data`, button: "Delete data", values: { [label]: "files" }, mistake: [{ [label]: "db" }, /did not type/], logs: /deleted the service files/,
  });
}

/// C24
async function seeUnkeptFiles(page) {
  const notes = await deployShop("notes");
  await pm("app", "exec", "notes", "--", "python3", "-c", UPLOADS);
  const warning = page.getByText(/has written .* to uploads/);
  await eventually(async () => {
    await page.goto(`${base}${notes}/data`);
    assert.ok(await warning.isVisible());
  });

  // It outlasts a live update.
  await pm("stop", "notes", "--yes");
  await page.locator("#head").getByText("Stopped").waitFor();
  assert.ok(await warning.isVisible());
  await inspect(page, modules);
}

await story(async (page) => {
  const shop = await deployShop("shop");
  await add(page, `${shop}/data`);
  for (const steps of [restoreRubbish, backUpAndRestore, prove, endSession, shareAndRemove, seeUnkeptFiles]) await steps(page, shop);
});
