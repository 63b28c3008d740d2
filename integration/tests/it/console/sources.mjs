// Applications from an image, a compose file, a recipe and a private repository, and new releases of them.
import assert from "node:assert/strict";
import { afterJob, configure, deploy, openTab, retryWith, serves } from "./application.mjs";
import { accept, confirm, follow, inspect, press, run, submit, tell } from "./browser.mjs";

const [, , modules, directory, base, invitation, registry, repository] = process.argv;
const login = { "Username": "ada", "Token or password": process.env.FORGE_PASSWORD };

/// Deploys what a form names, after its plan. Returns the address.
async function deployPlanned(page, values) {
  await submit(page, values);
  await run(page, "Show the plan");
  await deploy(page);
  return page.locator(".result .address").first().getAttribute("href");
}

async function update(page, values) {
  await follow(page, "Deploy");
  await deployPlanned(page, values);
}

async function deployImage(page, visitor) {
  await page.goto(`${base}/new/image`);
  await submit(page, { "Image": "site" });
  await run(page, "Show the plan", /Add the tag/);
  const address = await deployPlanned(page, { "Image": "site:1", "Volume": "/data" });
  await inspect(page, modules);
  await serves(visitor, address, 200, "version 1");
  await configure(page, { "Kept paths": "/data/\n/var/mail/" });
  await afterJob(page, "Processes");
  assert.match(await page.getByLabel("Kept paths").inputValue(), /\/var\/mail/);
  await update(page, { "Image": "site:2" });
  await serves(visitor, address, 200, "version 2");
  await follow(page, "Deploy");
  await press(page, "Pull newer images");
  await page.getByRole("alert").getByText(/newer|same/).waitFor();
}

async function deployCompose(page, visitor) {
  const file = (tag) => `services:\n  web:\n    image: site:${tag}\n    ports: ["8080:80"]\n`;
  await page.goto(`${base}/new/compose`);
  const address = await deployPlanned(page, { "Compose file": file(1), "Application name": "stack" });
  await update(page, { "Compose file": file(2) });
  await serves(visitor, address, 200, "version 2");
}

async function updateRecipe(page) {
  await page.goto(`${base}/new/catalog?recipe=radicale`);
  await deploy(page, "done", "Install");
  await follow(page, "Deploy");
  await run(page, "Show the plan");
  await run(page, "Deploy", /Nothing has changed/);
}

async function deployRepository(page, visitor) {
  await page.goto(`${base}/new`);
  await page.getByText("Private repository").click();
  await page.getByLabel("Create a preview").check();
  await submit(page, { "Repository URL": repository, "Application name": "shop", ...login });
  await run(page, "Show the plan", /says what to run/);
  await submit(page, { "Use this command instead": "python3 -u serve.py $PORT", "Variables": "TILL=stolen" });
  await deploy(page, "failed");
  await page.locator(".trouble", { hasText: "there is no till" }).waitFor();
  await retryWith(page, "TILL", "full");
  await serves(visitor, await page.locator(".result .address").getAttribute("href"), 200, "open");
  await openTab(page, "Repository");
  await submit(page, { "Name": "TILL", "Value": "empty" }, "Replace in previews");
  const row = page.getByRole("row", { name: /^TILL A test value/ });
  await row.waitFor();
  await submit(page, { "Command that scrubs the data": "python3 scrub.py" }, "Set command");
  await page.getByText("scrubbed by python3 scrub.py").waitFor();
  await inspect(page, modules);
  await confirm(row, "Remove");
  await row.waitFor({ state: "hidden" });
  await page.goto(`${base}/new/repository`);
  await submit(page, { "Repository URL": `${repository}x`, "Application name": "shop" });
  await run(page, "Show the plan", /already has an application/);

  await page.getByText("Private repository").click();
  await page.getByText("several applications").click();
  await deployPlanned(page, { "Repository URL": repository, "Application name": "pages", "Directory": "site", ...login });
  await openTab(page, "Repository");
  await page.getByText("Renew the credentials").click();
  await submit(page, login, "Save credentials");
  await page.locator("[data-result]", { hasText: /credentials/i }).waitFor();
  await follow(page, "Edit");
  assert.equal(await page.getByLabel("Directory").inputValue(), "site");
  await run(page, "Deploy", /Nothing has changed/);

  await page.goto(`${base}/`);
  await follow(page, "pages");
  await openTab(page, "Repository");
  await page.getByText("Rehearse each push").click();
  await page.getByLabel("Rehearse each commit on a copy of the data").check();
  await page.getByLabel("Require a pass").check();
  await press(page, "Save rehearsals");
  await page.getByText("Must pass first").waitFor();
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
