// The forms that change the releases of an application.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { jobEnds } from "../application.mjs";
import { agree, choose, follow, inspect, press, run, submit } from "../browser.mjs";
import { api, base, deployShop, eventually, exercise, modules, pathOf, pm, pmJson, project, story } from "./exercise.mjs";

const variable = async (name) => (await pm("env", "get", "shop", name)).replace(/\n$/, "");
const current = async () => (await api("GET", "/v1/applications?name=shop"))[0].current;

async function changeVariables(page, shop) {
  const path = `${shop}/variables`;
  await pm("env", "set", "shop", "API_TOKEN=open-sesame", "GONE=1", `LINK=https://example.com/${"orders/".repeat(12)}`);
  await exercise(page, "/apps/{application}/variables", {
    path, button: "Apply", values: { Name: "SIGN", Value: "sale" }, mistake: [{ Name: "not a name" }, /not a name/],
    mayBeEmpty: true, job: "done", logs: /SIGN/,
  });
  // C10: Enter has added no line break, and leaves a secret as it is.
  assert.equal(await variable("SIGN"), "sale");
  await page.goto(base + path);
  await page.getByLabel("Value of API_TOKEN").press("Enter");
  await page.getByRole("status").getByText("Done").waitFor();
  assert.equal(await variable("API_TOKEN"), "open-sesame");
  // C26
  await inspect(page, modules);

  // C10: the edit of a variable that a colleague has removed is not dropped.
  await page.getByLabel("Value of GONE").fill("2");
  await pm("env", "unset", "shop", "GONE");
  await press(page, "Apply");
  await page.getByRole("alert").getByText(/administrator .*GONE/).waitFor();
  await press(page, "Apply");
  await jobEnds(page, "done");
  assert.equal(await variable("GONE"), "2");

  await exercise(page, "/apps/{application}/configuration", {
    path: `${shop}/configuration`, button: "Review changes", values: { "Start timeout": "2m" },
    mistake: [{ "Start timeout": "soon" }, /soon/], mayBeEmpty: true, job: "done",
  });
}

async function switchReleases(page, shop) {
  const path = `${shop}/deployments`;
  const release = (number) => new RegExp(`Release ${number}(?!\\d)`);
  const previous = await current() - 1;

  // C7: the button names its release, and a colleague's release is not overlooked.
  await page.goto(base + path);
  await choose(page, `release ${previous}`, "Roll back to this");
  await page.getByRole("dialog", { name: "Review" }).waitFor();
  await pm("restart", "shop");
  await agree(page);
  await page.getByRole("alert").getByText(/administrator restarted/).waitFor();
  assert.equal(await current(), previous + 2);

  const route = "/apps/{application}/versions/{version}/{action}";
  await exercise(page, route, { path, row: release(previous), button: "Roll back to this", job: "done" });
  assert.equal(await current(), previous);
  await exercise(page, "/apps/{application}/code-rollback", { path, row: release(1), button: "Roll back only the code", job: "done" });
  await exercise(page, route, { path, row: release(2), button: "Start without traffic", job: "done" });
  await exercise(page, "/apps/{application}/weight", {
    path, row: release(2), button: "Send % of visitors", values: { "Percent of visitors": "5" }, job: "done",
  });
  await pm("rollback", "shop", "--yes");
  await exercise(page, "/apps/{application}/rebuild", { path: `${shop}/deploy`, button: "Build again", job: "done" });
}

async function operate(page, shop) {
  await exercise(page, "/apps/{application}/scale", {
    path: shop, button: "Scale", values: { "Instances of web": "2" },
    mistake: [{ "Instances of web": "99999" }, /99999/], logs: /scaled web from 1 to 2/, shows: "2 of 2 running",
  });
  // C6: automatic scaling would undo this.
  await pm("set", "shop", "scale.min=2", "scale.max=3", "scale.requests=50");
  await page.goto(base + shop);
  await submit(page, { "Instances of web": "1" }, "Scale");
  const command = await page.getByRole("alert").getByText(/scales automatically/).textContent();
  await pm(...command.match(/pm (set .* web) changes/)[1].split(" "));
  await pm("scale", "shop", "web=1");

  await exercise(page, "/apps/{application}/restart", { path: shop, button: "Restart", job: "done", logs: /restarted/ });
  await pm("cron", "add", "shop", "clean", "0 0 29 2 *", "--command", "true");
  await exercise(page, "/apps/{application}/stop", { path: shop, button: "Stop", job: "done", logs: /stopped/ });
  // C17
  await follow(page, "Workers and crons");
  await page.getByRole("row", { name: /clean/ }).waitFor();
  await exercise(page, "/apps/{application}/start", { path: shop, button: "Start", job: "done", logs: /started/ });
}

async function runCommands(page, shop) {
  await exercise(page, "/apps/{application}/run", {
    path: `${shop}/terminal`, button: "Run", values: { "Background command": "echo hello open-sesame" },
    mistake: [{ "Background command": "echo 'open" }, /quot/], job: "done",
  });
  // C5
  await page.locator("#job", { hasText: "Ran echo hello •••" }).waitFor();
  await page.goto(`${base}/changes`);
  await page.getByLabel("Search the audit log").fill("default/shop HELLO succeeded");
  await press(page, "Search");
  await page.waitForURL(/search=/);
  assert.match((await page.locator("tbody tr").allTextContents()).join("|"), /^Succeeded[^|]*Ran echo hello •••[^|]*default\/shop[^|]*$/);
  await inspect(page, modules);

  const { job } = await api("POST", `/v1/applications/${shop.slice(6)}/runs/detached`, { command: ["sleep", "600"] });
  await exercise(page, "/jobs/{job}/abort", { path: `/jobs/${job}`, button: "Cancel it", logs: /aborted/, shows: "Canceled" });
}

/// C6: only the platform's rollbacks are called automatic.
async function cancelAfterRollback(page, shop) {
  await pm("rollback", "shop", "--yes");
  const { job } = await pmJson("deploy", project("shop", "", "import time\ntime.sleep(600)\n"), "--yes", "--detach");
  await pm("job", "abort", `${job}`);
  await page.goto(base + shop);
  await page.locator("#timeline", { hasText: "canceled" }).waitFor();
  assert.doesNotMatch(await page.locator("main").textContent(), /rolled back automatically/);
}

async function publishAndDelete(page, shop) {
  const path = `${shop}/more`;
  await pm("workspace", "create", "live");
  await exercise(page, "/apps/{application}/publish", { path, button: "Publish", job: "done" });
  await exercise(page, "/apps/{application}/copy", { path, button: "Deploy", job: "done" });
  await exercise(page, "/apps/{application}/delete", {
    path, button: "Delete shop", values: { "Type its name": "shop" }, mistake: [{ "Type its name": "shoe" }, /did not type/],
    job: "done", logs: /^deleted/,
  });
  // C24
  await exercise(page, "/admin/workspaces/{workspace}/undelete", {
    path: "/admin/workspaces/default", row: "shop", button: "Bring back", job: "done",
  });
}

async function addApplications(page) {
  // C19
  await page.goto(`${base}/new/template`);
  await submit(page, { "Template": "nothing", "Application name": "tt" });
  assert.doesNotMatch(await run(page, "Show the plan", /no template of this name.*Choose django/), /why:|SSH/);

  // C20
  const source = project("planned", "services:\n  - {name: db, plugin: paasmaker.service.postgres}\n");
  const manifest = readFileSync(`${source}/manifest.yml`, "utf8");
  writeFileSync(`${source}/manifest.yml`, manifest.replace("name: planned", "name: planned, release: {commands: [python3 migrate.py]}"));
  const archive = { name: "planned.tar.gz", mimeType: "application/gzip", buffer: execFileSync("tar", ["czC", source, "."]) };
  await exercise(page, "/new/{source}", {
    path: "/new/archive", button: "Show the plan", values: { "Archive": archive, "Application name": "planned" },
    mistake: [{ "Application name": "shop" }, /already has an application/], says: /Plan/, isInspected: true,
  });
  assert.match(await page.locator(".outcome").textContent(), /^(?=.*migrate\.py)(?=.*db: PostgreSQL)/s);

  // C11: the next plan shows what a refused deployment has left, and that can be deleted.
  await pm("env", "set", "planned", "LEFT=over");
  await pm("service", "create", "planned", "cache", "--plugin", "paasmaker.service.filesystem");
  await run(page, "Update the plan", /earlier attempt.*cache.*LEFT/);
  await page.goto(`${base}${await pathOf("planned")}/more`);
  await submit(page, { "Type its name": "planned" }, "Delete planned");
  await page.getByRole("heading", { name: "Applications" }).waitFor();
  await eventually(async () => assert.deepEqual(await api("GET", "/v1/applications?name=planned"), []));

  // C17
  await deployShop("shop.example");
  await page.reload();
  await page.getByRole("link", { name: "shop.example", exact: true }).waitFor();
}

await story(async (page) => {
  const shop = await deployShop("shop");
  await deployShop("shop", "", "# The second release.\n");
  for (const steps of [addApplications, changeVariables, switchReleases, operate, runCommands, cancelAfterRollback, publishAndDelete]) {
    await steps(page, shop);
  }
});
