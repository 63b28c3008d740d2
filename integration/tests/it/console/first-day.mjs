// A first day without `pm`: install a recipe, deploy an archive with a database, add a domain and a password, break the
// application, see why, roll back, and restore a backup. Then axe checks each page, and a viewer looks at them.
import assert from "node:assert/strict";
import { configure, deploy, jobEnds, openTab, retryWith, type } from "./application.mjs";
import { accept, agree, choose, confirm, follow, inspect, press, run, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation, archive] = process.argv;
const PASSWORD = "correct horse battery staple";
const FILE_NAME = "<img src=x onerror=alert(1)>.html";

async function installRecipe(page) {
  await page.getByRole("heading", { name: "Left to set up" }).waitFor();
  await follow(page, "New application");
  await page.getByRole("link", { name: "Radicale" }).click();
  await inspect(page, modules, "-recipe");
  await press(page, "Install");
  await page.locator(".steps [aria-current] [data-since]").waitFor({ timeout: 60000 });
  await inspect(page, modules, "-running");
  // B8: leaving the page loses nothing.
  const job = page.url();
  await follow(page, "Applications");
  await page.goto(job);
  await jobEnds(page, "done");
  await page.getByLabel("Reveal ADMIN_PASSWORD").click();
  await page.locator(".result code", { hasText: /^\w{24}$/ }).waitFor();
  await page.locator(".result", { hasText: /Address.*radicale.*User.*admin.*First steps/ }).waitFor();
  await inspect(page, modules, "-installed");
}

async function deployArchive(page) {
  await page.goto(`${base}/new/archive`);
  await page.getByLabel("Archive").setInputFiles(archive);
  assert.equal(await page.getByLabel("Application name").inputValue(), "shop");
  await page.getByLabel("Application name").fill("radicale");
  await run(page, "Show the plan", /already has an application/);
  await page.getByLabel("Application name").fill("shop");
  await run(page, "Show the plan", /python.*web runs/is);
  await page.getByLabel("Use this command instead").fill("python3 -u app.py $PORT");
  await page.getByLabel("Use this version instead").fill("python 3");
  await page.getByLabel("Add a database").selectOption({ label: "PostgreSQL" });
  await page.getByLabel("Variables").fill("TILL=stolen");
  await inspect(page, modules, "-plan");
  await deploy(page, "failed");
  await page.locator(".trouble .log", { hasText: "there is no till <script>" }).waitFor();
  assert.match(await page.locator("#story").textContent(), /PAASMAKER_VERSIONS/);
  await inspect(page, modules, "-failed");
  await retryWith(page, "TILL", "full");
  await openTab(page, "Overview");
  await page.locator(".parts", { hasText: "PostgreSQL" }).waitFor();
  return page.url();
}

async function protect(page, open) {
  const address = `http://store.localhost:${new URL(base).port}/`;
  await openTab(page, "Domains");
  await page.getByLabel("Hostname").fill("store.localhost");
  await press(page, "Add");
  await page.getByRole("button", { name: "Check again" }).waitFor();
  await openTab(page, "Access");
  await page.getByLabel("Visitor's name").fill("guest");
  await page.getByLabel("Password", { exact: true }).fill(PASSWORD);
  await press(page, "Set password");
  await page.getByRole("row", { name: "guest" }).waitFor();
  const stranger = await open({ httpCredentials: { username: "guest", password: "wrong" } });
  while ((await stranger.goto(address)).status() !== 401);
  const guest = await open({ httpCredentials: { username: "guest", password: PASSWORD } });
  await guest.goto(address);
  assert.equal(await guest.textContent("body"), "open");
  return guest;
}

async function breakAndRollBack(page, guest) {
  await configure(page, { "Start command": "python3 missing.py" });
  await jobEnds(page, "failed");
  await page.locator(".trouble", { hasText: "missing.py" }).first().waitFor();
  await openTab(page, "Overview");
  await inspect(page, modules, "-failed");
  // A form that was opened earlier leaves alone what was changed since.
  const earlier = await page.context().newPage();
  await earlier.goto(`${page.url()}/configuration`);
  await configure(page, { "Memory limit": "300M" });
  await jobEnds(page, "done");
  await configure(earlier, { "Start command": "python3 -m http.server $PORT" });
  await jobEnds(earlier, "done");
  await earlier.close();
  await openTab(page, "Processes");
  assert.equal(await page.getByLabel("Memory limit").inputValue(), "300M");
  await guest.reload();
  assert.match(await guest.textContent("body"), /Directory listing/);
  await openTab(page, "Deployments");
  assert.deepEqual(await page.locator(".status").allTextContents(), ["Current", "Earlier", "Failed", "Earlier", "Failed"]);
  await choose(page, "release", "Roll back to this");
  await page.locator("dialog", { hasText: "command" }).waitFor();
  await inspect(page, modules, "-review");
  await agree(page);
  await jobEnds(page, "done");
  await guest.reload();
  assert.equal(await guest.textContent("body"), "open");
}

async function restore(page) {
  const sql = (line, expected) => type(page, "The shell of db", line, expected);
  await openTab(page, "Data");
  await choose(page, "db", "Import or restore");
  const dump = Buffer.from("CREATE TABLE orders (id int); INSERT INTO orders VALUES (1), (2);");
  await page.getByLabel("Dump or archive").setInputFiles({ name: "dump.sql", mimeType: "text/plain", buffer: dump });
  await run(page, "Import", /Done/);
  await follow(page, "Back to Data");
  const backups = page.getByRole("row", { name: "Backup" });
  const before = await backups.count();
  await press(page, "Back up now");
  await backups.nth(before).waitFor();
  await sql("DELETE FROM orders;", "DELETE 2");
  await openTab(page, "Data");
  await choose(page, "backup", "Restore");
  await agree(page);
  await page.getByRole("row", { name: "replaced data" }).waitFor();
  await page.locator("#services .busy").waitFor({ state: "hidden" });
  await page.getByLabel("Reveal DATABASE_URL").click();
  await page.getByText(/^postgres.*@/).waitFor();
  await sql("SELECT 'orders=' || count(*) FROM orders;", "orders=2");
}

async function downloadFile(page) {
  await page.goto(`${base}/`);
  await follow(page, "radicale");
  const name = await page.locator(".parts a.box[href$=data] b").first().textContent();
  await type(page, `The shell of ${name}`, `echo '<script>' >'${FILE_NAME}' && echo saved=$?`, "saved=0");
  await openTab(page, "Data");
  await choose(page, name, "Browse the files");
  const row = page.getByRole("row", { name: FILE_NAME });
  await row.waitFor();
  // Listing files is a job, so a page that followed changes would start one after another.
  assert.equal(await page.locator("main[data-live]").count(), 0);
  const [download] = await Promise.all([page.waitForEvent("download"), row.getByRole("button").click()]);
  assert.equal(Buffer.concat(await (await download.createReadStream()).toArray()).toString(), "<script>\n");
  await inspect(page, modules);
  await follow(page, "Audit log");
  await page.getByRole("row", { name: /pm service client shell db.*grace/ }).first().waitFor();
}

async function administer(page) {
  await follow(page, "Administration");
  await page.getByLabel("Kind").selectOption("webhook");
  await page.getByLabel("Address").fill("https://hooks.invalid/token");
  await press(page, "Add channel");
  await confirm(page, "Remove");
  await page.getByText("Nobody is notified").waitFor();
  await follow(page, "Workspaces");
  await page.getByLabel("Name", { exact: true }).fill("Live");
  await page.getByLabel("Short name").fill("live");
  await press(page, "Create");
  await follow(page, "Live");
  await page.getByLabel("Name", { exact: true }).fill("REGION");
  await press(page, "Set variable");
  await page.getByRole("row", { name: "REGION" }).waitFor();
  await page.getByLabel("Registry", { exact: true }).fill("images.invalid");
  await page.getByLabel("Mirror").fill("mirror.invalid");
  await press(page, "Add registry");
  await page.getByRole("row", { name: "images.invalid" }).waitFor();
}

/// True if a page can open the terminal's socket with the cookies of its browser.
const canConnect = (page, url) => page.evaluate((url) => new Promise((resolve) => {
  Object.assign(new WebSocket(url), { onopen: () => resolve(true), onerror: () => resolve(false) });
}), url);

await tell(modules, pictures, async (open) => {
  const page = await open();
  await page.goto(base);
  await inspect(page, modules);
  await accept(page, `${base}/invitation#${invitation}`, PASSWORD);
  await installRecipe(page);
  const shop = await deployArchive(page);
  const guest = await protect(page, open);
  await breakAndRollBack(page, guest);
  await restore(page);
  await downloadFile(page);
  await administer(page);
  await page.goto(`${base}/new/template`);
  await page.getByLabel("Template", { exact: true }).fill("static");
  await page.getByLabel("Application name").fill("site");
  await run(page, "Show the plan");
  await deploy(page);

  const socket = `${shop.replace("http", "ws")}/terminal/socket`;
  const other = await page.context().newPage();
  await other.goto(base.replace("paasmaker", "unknown"));
  assert.deepEqual([await canConnect(page, socket), await canConnect(other, socket)], [true, false]);
  await other.close();

  const tabs = ["", "deployments", "deploy", "logs", "variables", "data", "services/db/data", "terminal", "configuration", "access", "domains", "background", "repository", "log-drains", "more"];
  for (const [old, tab] of [["releases", "deployments"], ["settings", "variables"], ["services", "data"], ["crons", "background"]]) {
    await page.goto(`${shop}/${old}`);
    assert.equal(page.url(), `${shop}/${tab}`);
  }
  const others = ["", "new/repository", "new/catalog", "new/template", "new/archive", "new/compose", "machines", "machines/1", "storage", "people", "changes"];
  const administration = ["notifications", "workspaces", "workspaces/default", "usage", "backups", "certificates"];
  const all = [...tabs.map((tab) => `${shop}/${tab}`.replace(/\/$/, "")), ...[...others, ...administration.map((tab) => `admin/${tab}`)].map((path) => `${base}/${path}`)];
  for (const url of [...all, `${base}/account`, `${base}/jobs/1`, `${base}/manual/docs/start/console.md`]) {
    assert.equal((await page.goto(url)).status(), 200, url);
    // Only logs and the terminal look like one, and only the manual has commands.
    const terminals = page.locator("main pre:not(.manual *, .terminal *, .log-frame *, .trouble *)");
    assert.deepEqual(await terminals.allTextContents(), [], url);
    await inspect(page, modules);
  }

  await follow(page, "Users");
  await page.getByLabel("Name").fill("omar");
  await page.locator("select[name=role]").selectOption("viewer");
  await page.locator("select[name=place]").selectOption({ label: "Whole cluster" });
  await press(page, "Invite");
  const viewer = await open();
  await accept(viewer, await page.locator("[data-copy]").textContent(), PASSWORD);
  await viewer.getByRole("link", { name: "shop", exact: true }).waitFor();
  for (const url of all) {
    await viewer.goto(url);
    // C25: everybody may have a channel of their own.
    const allowed = url.endsWith("/admin/notifications") ? ["Add channel"] : [];
    assert.deepEqual(await viewer.locator("main form:is([method=post], [data-terminal]) button").allTextContents(), allowed, url);
  }
});
