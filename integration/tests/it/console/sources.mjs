// Applications from an image, a compose file, a recipe and a private repository, and new releases of them.
import assert from "node:assert/strict";
import { afterJob, configure, serves } from "./application.mjs";
import { accept, confirm, follow, inspect, press, run, submit, tell } from "./browser.mjs";

const [, , modules, directory, base, invitation, registry, repository] = process.argv;
const login = { "Username": "ada", "Token or password": process.env.FORGE_PASSWORD };

/// Opens the application that a form has deployed, and returns its address.
async function openApplication(page) {
  await follow(page, "Open the application");
  return page.getByRole("link", { name: "Open", exact: true }).getAttribute("href");
}

async function update(page, values) {
  await follow(page, "Releases");
  await page.getByText("New release").click();
  await submit(page, values);
  assert.equal(await page.getByRole("button", { name: "Deploy" }).count(), 0);
  await run(page, "Show the plan");
  return run(page, "Deploy");
}

async function deployImage(page, visitor) {
  await page.goto(`${base}/new/image`);
  await submit(page, { "Image": "site", "Application name": "site" });
  await run(page, "Deploy", "Add the tag");
  await submit(page, { "Image": "site:1", "Volume": "/data" });
  await run(page, "Deploy");
  await inspect(page, modules);
  const address = await openApplication(page);
  await serves(visitor, address, 200, "version 1");
  await configure(page, { "Kept paths": "/data/\n/var/mail/" });
  await afterJob(page, "site", "Configuration");
  assert.match(await page.getByLabel("Kept paths").inputValue(), /\/var\/mail/);
  await update(page, { "Image": "site:2" });
  await serves(visitor, address, 200, "version 2");
  await press(page, "Pull newer images");
  await page.getByRole("alert").getByText(/newer|same/).waitFor();
}

async function deployCompose(page, visitor) {
  const file = (tag) => `services:\n  web:\n    image: site:${tag}\n    ports: ["8080:80"]\n`;
  await page.goto(`${base}/new/compose`);
  await submit(page, { "Compose file": file(1), "Application name": "stack" });
  await run(page, "Deploy");
  const address = await openApplication(page);
  await update(page, { "Compose file": file(2) });
  await serves(visitor, address, 200, "version 2");
  await page.getByLabel("Archive").waitFor();
}

async function updateRecipe(page) {
  await page.goto(`${base}/new/catalog?recipe=radicale`);
  await inspect(page, modules);
  await run(page, "Install");
  await openApplication(page);
  assert.match(await update(page, {}), /radicale/);
}

async function deployRepository(page, visitor) {
  await page.goto(`${base}/new`);
  await page.getByText("Private repository").click();
  await page.getByLabel("Create a preview").check();
  await submit(page, { "Repository URL": repository, "Application name": "shop", ...login });
  await run(page, "Deploy", "says what to run");
  await submit(page, { "Start command": "python3 -u serve.py %(port)d", "Variables": "TILL=stolen" });
  assert.match(await run(page, "Deploy", "."), /there is no till/);
  await inspect(page, modules);
  await submit(page, { "Variables": "TILL=full" });
  await run(page, "Deploy");
  await serves(visitor, await openApplication(page), 200, "open");
  await follow(page, "Repository");
  await submit(page, { "Name": "TILL", "Value": "empty" }, "Replace in previews");
  const row = page.getByRole("row", { name: "TILL" });
  await row.waitFor();
  await submit(page, { "Command that scrubs the data": "python3 scrub.py" }, "Set command");
  await page.getByText("scrubbed by python3 scrub.py").waitFor();
  await inspect(page, modules);
  await confirm(row, "Remove");
  await row.waitFor({ state: "hidden" });
  await follow(page, "Edit");
  await run(page, "Deploy");
  await page.goto(`${base}/new/repository`);
  await submit(page, { "Repository URL": `${repository}x`, "Application name": "shop" });
  await run(page, "Deploy", "already has an application");

  await page.getByText("Private repository").click();
  await page.getByText("several applications").click();
  await submit(page, { "Repository URL": repository, "Application name": "pages", "Directory": "site", ...login });
  await run(page, "Deploy");
  await openApplication(page);
  await follow(page, "Repository");
  await follow(page, "Edit");
  assert.equal(await page.getByLabel("Directory").inputValue(), "site");
}

await tell(modules, directory, async (open) => {
  const [page, visitor] = [await open(), await open()];
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await page.getByRole("heading", { name: "Left to set up" }).waitFor();
  await page.goto(`${base}/admin/workspaces/default`);
  await submit(page, { "Registry": "docker.io", "Mirror": registry, "Username": "ci", "Token": "open-sesame" }, "Add registry");
  await page.getByRole("row", { name: "docker.io" }).waitFor();
  await deployRepository(page, visitor);
  await deployImage(page, visitor);
  await deployCompose(page, visitor);
  await updateRecipe(page);
});
