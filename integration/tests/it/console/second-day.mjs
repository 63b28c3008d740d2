// A second day without `pm`: new code, a trial on some visitors, the rules at the router, backups as files and sets,
// going back to a time, publishing, and undoing a deletion.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { afterJob, configure, jobEnds, serves, type } from "./application.mjs";
import { accept, confirm, follow, inspect, press, run, submit, tell } from "./browser.mjs";

const [, , modules, directory, base, invitation, receiver] = process.argv;
const hostname = (name) => `http://${name}:${new URL(base).port}/`;
const sql = (page, line, expected) => type(page, "The shell of db", line, expected);
const countsOrders = (page, count) => sql(page, "SELECT 'orders=' || count(*) FROM orders;", `orders=${count}`);

/// An archive of the shop with this sign, in which no file says how to start it.
function archive(sign) {
  const code = readFileSync(new URL("app.py", import.meta.url), "utf8").replace('"open"', `"${sign}"`);
  writeFileSync(`${directory}/serve.py`, code);
  return { name: "shop.tar.gz", mimeType: "application/gzip", buffer: execFileSync("tar", ["czC", directory, "serve.py"]) };
}

async function deploy(page, visitor) {
  await page.goto(`${base}/new/archive`);
  await page.getByLabel("Archive").setInputFiles(archive("first"));
  await submit(page, { "Application name": "shop" });
  assert.match(await run(page, "Show the plan", "failed"), /says what to run/);
  await submit(page, { "Start command": "python3 -u serve.py %(port)d", "Database": "PostgreSQL" });
  assert.match(await run(page, "Show the plan"), /serve\.py/);
  await submit(page, { "Port": "8000", "Variables": "TILL=stolen" });
  await run(page, "Deploy", "failed");
  // An emptied field takes its correction back.
  await submit(page, { "Port": "", "Variables": "TILL=full" });
  await run(page, "Deploy");
  await inspect(page, modules);
  await follow(page, "Open the application");
  const address = await page.getByRole("link", { name: "Open" }).getAttribute("href");
  await serves(visitor, address, 200, "first");

  await follow(page, "Releases");
  await page.getByText("New release").click();
  await page.getByLabel("Archive").setInputFiles(archive("second"));
  assert.match(await run(page, "Show the plan"), /code/);
  await run(page, "Deploy");
  await serves(visitor, address, 200, "second");
  await inspect(page, modules);
  return address;
}

async function switchReleases(page, visitor, address) {
  await submit(page, { "Percent of visitors": "50" }, "Send % of visitors");
  await afterJob(page, "shop", "Releases");
  await page.getByText("gets 50 % of visitors").waitFor();
  await press(page, "Stop");
  await afterJob(page, "shop", "Overview");
  await page.getByLabel("Actions for release 2").last().click();
  await confirm(page, "Roll back only the code");
  await afterJob(page, "shop", "Releases");
  await serves(visitor, address, 200, "first");
  await page.getByText("New release").click();
  await press(page, "Build again");
  await afterJob(page, "shop", "Configuration");
  await page.getByText("Overrides the manifest. It runs without").waitFor();
  assert.equal(await page.getByLabel("Port", { exact: true }).inputValue(), "");
  assert.match(await page.getByLabel("Start timeout").getAttribute("placeholder"), /^\d/);
}

async function route(page, visitor, address) {
  await follow(page, "Domains");
  await submit(page, { "Hostname": "store.localhost" }, "Add");
  await follow(page, "All domains");
  await submit(page, { "Hostname": "old.localhost", "Redirect to": "store.localhost" }, "Add");
  await follow(page, "All domains");
  await serves(visitor, hostname("old.localhost"), 200, "first");
  assert.equal(visitor.url(), hostname("store.localhost"));

  await follow(page, "Access");
  await submit(page, { "Receiver's address": `${receiver}/drain` }, "Add log drain");
  await submit(page, { "Error page": "closed today" }, "Set error page");
  await page.getByRole("row", { name: "503" }).waitFor();
  await submit(page, { "Page": "back soon" }, "Begin maintenance");
  await serves(visitor, address, 503, "back soon");
  await inspect(page, modules);
  await press(page, "End maintenance");
  await serves(visitor, address, 200, "first");
  await follow(page, "More");
  await confirm(page, "Stop");
  await afterJob(page, "shop", "More");
  await serves(visitor, address, 503, "closed today");
  await press(page, "Start");
  await afterJob(page, "shop", "Overview");
  await serves(visitor, address, 200, "first");
}

async function goBack(page) {
  await follow(page, "Services");
  await page.getByText("Automatic backups:").click();
  await press(page, "Save");
  await sql(page, "CREATE TABLE orders AS SELECT 1;", "SELECT 1");
  await follow(page, "Services");
  await follow(page, "Import or go back");
  await page.getByText("until now").waitFor({ timeout: 60000 });
  // The field has whole seconds.
  const time = Math.ceil(Date.now() / 1000) * 1000;
  const url = page.url();
  await sql(page, "SELECT pg_sleep(1); DELETE FROM orders;", "DELETE 1");
  await page.goto(url);
  await page.getByLabel("Time").evaluate((field, time) => { field.value = localTime(time).slice(0, -4); }, time);
  await run(page, "Go back");
  await inspect(page, modules);
  await countsOrders(page, 1);
}

async function restoreFile(page) {
  await follow(page, "Services");
  const known = await page.getByRole("row", { name: "Backup" }).count();
  await press(page, "Back up now");
  await page.getByRole("row", { name: "Backup" }).nth(known).waitFor();
  const newest = page.getByRole("row", { name: "Backup" }).first();
  const [download] = await Promise.all([page.waitForEvent("download"), press(newest, "Download")]);
  await download.saveAs(`${directory}/backup.gz`);
  await confirm(newest, "Delete");
  await page.getByRole("row", { name: "Backup" }).nth(known).waitFor({ state: "hidden" });
  await sql(page, "DELETE FROM orders;", "DELETE 1");
  await follow(page, "Services");
  await follow(page, "Import or go back");
  await page.getByLabel("Downloaded backup").setInputFiles(`${directory}/backup.gz`);
  await run(page, "Upload and restore");
  await countsOrders(page, 1);
}

async function restoreSet(page) {
  await configure(page, { "Kept paths": "uploads/" });
  await afterJob(page, "shop", "Services");
  await press(page, "Back up all together");
  await page.getByRole("button", { name: "Restore all" }).waitFor();
  await inspect(page, modules);
  await sql(page, "DELETE FROM orders;", "DELETE 1");
  await follow(page, "Services");
  await confirm(page, "Restore all");
  await page.getByRole("row", { name: "replaced data" }).nth(3).waitFor();
  await page.locator("#services .busy").waitFor({ state: "hidden" });
  // A set that lacks a backup is not offered.
  await confirm(page.getByRole("row", { name: "Backup" }).filter({ hasNotText: "expires" }).first(), "Delete");
  await page.getByRole("button", { name: "Restore all" }).waitFor({ state: "hidden" });
  await countsOrders(page, 1);
}

async function publishAndUndelete(page) {
  const shop = page.url().replace("terminal", "more");
  await page.goto(`${base}/admin/workspaces`);
  await submit(page, { "Name": "Live", "Short name for hostnames": "live" }, "Create");
  await page.getByRole("link", { name: "Live" }).waitFor();
  await page.goto(shop);
  await inspect(page, modules);
  await press(page, "Publish");
  await press(page, "Apply");
  await jobEnds(page, "done");
  await inspect(page, modules);
  await afterJob(page, "shop", "More");
  assert.notEqual(page.url(), shop);
  await submit(page, { "Type its name": "shop" }, "Delete shop");
  await jobEnds(page, "done");
  await page.goto(`${base}/admin/workspaces/live`);
  await submit(page, { "Deleted application": "shop" }, "Bring back");
  await afterJob(page, "shop", "Overview");
  await countsOrders(page, 1);
}

async function warnOfUnusedCommand(page) {
  const manifest = readFileSync(new URL("manifest.yml", import.meta.url), "utf8");
  writeFileSync(`${directory}/manifest.yml`, manifest.replace("name: web", "name: till").replace("app.py", "serve.py"));
  execFileSync("tar", ["czf", "till.tgz", "manifest.yml", "serve.py"], { cwd: directory });
  await page.goto(`${base}/new/archive`);
  await page.getByLabel("Archive").setInputFiles(`${directory}/till.tgz`);
  await submit(page, { "Application name": "till", "Start command": "false" });
  assert.match(await run(page, "Deploy"), /there is no type `web`/);
}

await tell(modules, directory, async (open) => {
  const [page, visitor] = [await open({ timezoneId: "Asia/Kolkata" }), await open()];
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await page.getByRole("heading", { name: "Left to set up" }).waitFor();
  const address = await deploy(page, visitor);
  await switchReleases(page, visitor, address);
  await route(page, visitor, address);
  await goBack(page);
  await restoreFile(page);
  await restoreSet(page);
  await publishAndUndelete(page);
  await warnOfUnusedCommand(page);
});
