// A first day without `pm`: install a recipe, deploy an archive with a database, add a domain and a password, break the
// application, see why, roll back, and restore a backup. Then axe checks each page, and a viewer looks at them.
import assert from "node:assert/strict";
import { accept, confirm, follow, inspect, press, run, tell } from "./browser.mjs";
import { configure, jobEnds, type } from "./application.mjs";

const [, , modules, pictures, base, invitation, archive] = process.argv;
const PASSWORD = "correct horse battery staple";
const FILE_NAME = "<img src=x onerror=alert(1)>.html";

async function installRecipe(page) {
  await page.getByRole("heading", { name: "Left to set up" }).waitFor();
  await follow(page, "New application");
  await page.getByRole("link", { name: "radicale" }).click();
  assert.match(await run(page, "Install"), /ADMIN_PASSWORD/);
  await follow(page, "Open the application");
  await page.locator("#head .state", { hasText: "Running" }).waitFor();
}

async function deployArchive(page) {
  await page.goto(`${base}/new/archive`);
  await page.getByLabel("Archive").setInputFiles(archive);
  await page.getByLabel("Application name").fill("radicale");
  await run(page, "Deploy", "already has an application");
  await page.getByLabel("Application name").fill("other-than-in-the-manifest");
  assert.match(await run(page, "Show the plan"), /other-than-in-the-manifest/);
  await page.getByLabel("Application name").fill("shop");
  await page.getByLabel("Start command").fill("python3 -u app.py %(port)d");
  assert.match(await run(page, "Show the plan"), /web/);
  await page.getByLabel("Database").selectOption({ label: "PostgreSQL" });
  await page.getByLabel("Variables").fill("TILL=stolen");
  assert.match(await run(page, "Deploy", "failed"), /there is no till <script>/);
  await page.getByLabel("Variables").fill("TILL=full");
  await run(page, "Deploy");
  await follow(page, "Open the application");
  await page.locator(".parts", { hasText: "PostgreSQL" }).waitFor();
  return page.url();
}

async function protect(page, open) {
  const address = `http://store.localhost:${new URL(base).port}/`;
  await follow(page, "Domains");
  await page.getByLabel("Hostname").fill("store.localhost");
  await press(page, "Add");
  await page.getByRole("button", { name: "Check again" }).waitFor();
  await follow(page, "Access");
  await page.getByLabel("Visitor's name").fill("guest");
  await page.getByLabel("Password").fill(PASSWORD);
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
  await follow(page, "shop");
  // A form that was opened earlier leaves alone what was changed since.
  const earlier = await page.context().newPage();
  await earlier.goto(`${page.url()}/configuration`);
  await configure(page, { "Memory limit": "300M" });
  await jobEnds(page, "done");
  await configure(earlier, { "Start command": "python3 -m http.server %(port)d" });
  await jobEnds(earlier, "done");
  await earlier.close();
  await follow(page, "shop");
  await follow(page, "Configuration");
  assert.equal(await page.getByLabel("Memory limit").inputValue(), "300M");
  await guest.reload();
  assert.match(await guest.textContent("body"), /Directory listing/);
  await follow(page, "Overview");
  await page.locator(".menu summary").first().click();
  await confirm(page, "Roll back to here");
  await jobEnds(page, "done");
  await guest.reload();
  assert.equal(await guest.textContent("body"), "open");
  await follow(page, "shop");
}

async function restore(page) {
  const sql = (line, expected) => type(page, "The shell of db", line, expected);
  await follow(page, "Services");
  await follow(page, "Import or go back");
  const dump = Buffer.from("CREATE TABLE orders (id int); INSERT INTO orders VALUES (1), (2);");
  await page.getByLabel("Dump or archive").setInputFiles({ name: "dump.sql", mimeType: "text/plain", buffer: dump });
  await run(page, "Import");
  await follow(page, "All services");
  const backups = page.getByRole("row", { name: "Backup" });
  const before = await backups.count();
  await press(page, "Back up now");
  await backups.nth(before).waitFor();
  await sql("DELETE FROM orders;", "DELETE 2");
  await follow(page, "Services");
  await confirm(page, "Restore");
  await page.getByRole("row", { name: "replaced data" }).waitFor();
  await page.getByText("Last backup, restore or move").waitFor();
  await sql("SELECT 'orders=' || count(*) FROM orders;", "orders=2");
}

async function downloadFile(page) {
  await page.goto(`${base}/`);
  await follow(page, "radicale");
  const name = await page.locator(".parts a.box b").first().textContent();
  await type(page, `The shell of ${name}`, `echo '<script>' >'${FILE_NAME}' && echo saved=$?`, "saved=0");
  await follow(page, "Services");
  await follow(page, "Files");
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
  await run(page, "Deploy");

  const socket = `${shop.replace("http", "ws")}/terminal/socket`;
  const other = await page.context().newPage();
  await other.goto(base.replace("paasmaker", "unknown"));
  assert.deepEqual([await canConnect(page, socket), await canConnect(other, socket)], [true, false]);
  await other.close();

  const tabs = ["", "logs", "releases", "settings", "configuration", "access", "services", "services/db/data", "domains", "crons", "repository", "terminal", "more"];
  const others = ["", "new/repository", "new/catalog", "new/template", "new/archive", "new/compose", "machines", "machines/1", "storage", "people", "changes"];
  const administration = ["notifications", "workspaces", "workspaces/default", "usage", "backups", "certificates"];
  const all = [...tabs.map((tab) => `${shop}/${tab}`.replace(/\/$/, "")), ...[...others, ...administration.map((tab) => `admin/${tab}`)].map((path) => `${base}/${path}`)];
  for (const url of [...all, `${base}/account`, `${base}/jobs/1`, `${base}/manual/docs/start/console.md`]) {
    assert.equal((await page.goto(url)).status(), 200, url);
    await inspect(page, modules);
  }

  await follow(page, "Users");
  await page.getByLabel("Name").fill("omar");
  await page.locator("select[name=role]").selectOption("viewer");
  await press(page, "Invite");
  const viewer = await open();
  await accept(viewer, await page.locator("[data-copy]").textContent(), PASSWORD);
  await viewer.getByRole("link", { name: "shop", exact: true }).waitFor();
  for (const url of all) {
    await viewer.goto(url);
    assert.deepEqual(await viewer.locator("main form:is([method=post], [data-terminal]) button").allTextContents(), [], url);
  }
});
