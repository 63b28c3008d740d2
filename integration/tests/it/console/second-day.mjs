// A second day without `pm`: new code, a trial on some visitors, the rules at the router, backups as files and sets,
// going back to a time, publishing, and undoing a deletion.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { afterJob, configure, deploy, jobEnds, openTab, serves, setVariable, type } from "./application.mjs";
import { accept, agree, choose, confirm, follow, inspect, press, run, submit, tell } from "./browser.mjs";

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

async function deployTwice(page, visitor) {
  await page.goto(`${base}/new/archive`);
  await page.getByLabel("Archive").setInputFiles(archive("first"));
  await run(page, "Show the plan", /says what to run/);
  await submit(page, { "Use this command instead": "python3 -u serve.py $PORT", "Add a database": "PostgreSQL" });
  await run(page, "Update the plan", /serve\.py/);
  await submit(page, { "Variables": "TILL=stolen" });
  await deploy(page, "failed");
  const saved = page.waitForResponse((response) => response.request().method() === "POST");
  await Promise.all([saved, setVariable(page, "TILL", "full", "Only save")]);
  await deploy(page, "done", "Try again");
  const address = await page.locator(".result .address").getAttribute("href");
  await serves(visitor, address, 200, "first");

  await follow(page, "Deploy");
  await page.getByLabel("Archive").setInputFiles(archive("second"));
  await run(page, "Show the plan", /Code: /);
  await inspect(page, modules);
  await deploy(page);
  await serves(visitor, address, 200, "second");
  return address;
}

async function switchReleases(page, visitor, address) {
  await openTab(page, "Deployments");
  await choose(page, "release 2", "Start without traffic");
  await afterJob(page, "Deployments");
  await page.getByLabel("Actions for release 2").click();
  await submit(page, { "Percent of visitors": "50" }, "Send % of visitors");
  await afterJob(page, "Deployments");
  await page.getByText("50 % of visitors").waitFor();
  await choose(page, "release 2", "Stop its instances");
  await afterJob(page, "Deployments");
  await choose(page, "release 2", "Roll back only the code");
  await agree(page);
  await afterJob(page, "Deployments");
  await serves(visitor, address, 200, "first");
  await follow(page, "Deploy");
  await press(page, "Build again");
  await afterJob(page, "Processes");
  assert.equal(await page.getByLabel("Start command").inputValue(), "python3 -u serve.py $PORT");
  assert.equal(await page.getByLabel("Port", { exact: true }).inputValue(), "");
  assert.match(await page.getByLabel("Start timeout").getAttribute("placeholder"), /^\d/);
}

async function route(page, visitor, address) {
  await openTab(page, "Domains");
  await submit(page, { "Hostname": "store.localhost" }, "Add");
  await follow(page, "All domains");
  await submit(page, { "Hostname": "old.localhost", "Redirect to": "store.localhost" }, "Add");
  await follow(page, "All domains");
  await serves(visitor, hostname("old.localhost"), 200, "first");
  assert.equal(visitor.url(), hostname("store.localhost"));

  await openTab(page, "Log drains");
  await submit(page, { "Receiver's address": `${receiver}/drain` }, "Add log drain");
  await page.getByRole("row", { name: "Remove" }).waitFor();
  await openTab(page, "Access");
  await submit(page, { "Error page": "closed today" }, "Set error page");
  await page.getByRole("row", { name: "503" }).waitFor();
  await submit(page, { "Page": "back soon" }, "Begin maintenance");
  await serves(visitor, address, 503, "back soon");
  await inspect(page, modules);
  await press(page, "End maintenance");
  await serves(visitor, address, 200, "first");
  await choose(page, "shop", "Stop");
  await agree(page);
  await afterJob(page, "Overview");
  await serves(visitor, address, 503, "closed today");
  await press(page, "Start");
  await afterJob(page, "Overview");
  await serves(visitor, address, 200, "first");
}

async function goBack(page) {
  await openTab(page, "Data");
  await page.getByText("Automatic backups:").click();
  await press(page, "Save");
  await sql(page, "CREATE TABLE orders AS SELECT 1;", "SELECT 1");
  await openTab(page, "Data");
  await choose(page, "db", "Import or restore");
  await page.getByText("until now").waitFor({ timeout: 60000 });
  // The field has whole seconds.
  const time = Math.ceil(Date.now() / 1000) * 1000;
  const url = page.url();
  await sql(page, "SELECT pg_sleep(1); DELETE FROM orders;", "DELETE 1");
  await page.goto(url);
  await page.getByLabel("Time").evaluate((field, time) => { field.value = localTime(time).slice(0, -4); }, time);
  await run(page, "Restore this moment", /Done/);
  await inspect(page, modules);
  await countsOrders(page, 1);
}

async function restoreFile(page) {
  await openTab(page, "Data");
  const known = await page.getByRole("row", { name: "Backup" }).count();
  await press(page, "Back up now");
  await page.getByRole("row", { name: "Backup" }).nth(known).waitFor();
  const newest = page.getByRole("row", { name: "Backup" }).first();
  const [download] = await Promise.all([page.waitForEvent("download"), choose(newest, "backup", "Download")]);
  assert.match(download.suggestedFilename(), /^shop-db-\d{4}-\d\d-\d\d\.sql\.gz$/);
  await download.saveAs(`${directory}/backup.gz`);
  await choose(newest, "backup", "Delete");
  await agree(page);
  await page.getByRole("row", { name: "Backup" }).nth(known).waitFor({ state: "hidden" });
  await sql(page, "DELETE FROM orders;", "DELETE 1");
  await openTab(page, "Data");
  await choose(page, "db", "Import or restore");
  await page.getByLabel("Downloaded backup").setInputFiles(`${directory}/backup.gz`);
  await run(page, "Upload and restore", /Done/);
  await countsOrders(page, 1);
}

async function restoreSet(page) {
  await configure(page, { "Kept paths": "uploads/" });
  await afterJob(page, "Data");
  await press(page, "Back up all together");
  await page.getByRole("button", { name: "Restore all" }).waitFor();
  await inspect(page, modules);
  await sql(page, "DELETE FROM orders;", "DELETE 1");
  await openTab(page, "Data");
  await confirm(page, "Restore all");
  await page.getByRole("row", { name: "replaced data" }).nth(3).waitFor();
  await page.locator("#services .busy").waitFor({ state: "hidden" });
  // A set that lacks a backup is not offered.
  await choose(page.getByRole("row", { name: "Backup" }).filter({ hasNotText: "expires" }).first(), "backup", "Delete");
  await agree(page);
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
  await page.getByLabel("Replace the data there").check();
  await press(page, "Publish");
  await agree(page);
  await jobEnds(page, "done");
  await inspect(page, modules);
  await afterJob(page, "Publish and delete");
  assert.notEqual(page.url(), shop);
  await submit(page, { "Type its name": "shop" }, "Delete shop");
  await jobEnds(page, "done");
  await page.goto(`${base}/admin/workspaces/live`);
  await press(page.getByRole("row", { name: "shop" }), "Bring back");
  await afterJob(page, "Overview");
  await countsOrders(page, 1);
}

await tell(modules, directory, async (open) => {
  const [page, visitor] = [await open({ timezoneId: "Asia/Kolkata" }), await open()];
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await page.getByRole("heading", { name: "Left to set up" }).waitFor();
  const address = await deployTwice(page, visitor);
  await switchReleases(page, visitor, address);
  await route(page, visitor, address);
  await goBack(page);
  await restoreFile(page);
  await restoreSet(page);
  await publishAndUndelete(page);
});
