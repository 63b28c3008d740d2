// Release 2 has dropped a column. The console shows its verdict, rehearses harmless code, and proves a recovery.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { jobEnds, openTab } from "./application.mjs";
import { accept, agree, choose, follow, inspect, press, run, screensAbove, submit, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation, harmless] = process.argv;

await tell(modules, pictures, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await follow(page, "shop");
  const timeline = page.locator(".timeline").first();
  await timeline.locator("li.bad", { hasText: "Rehearsal of release 2" }).waitFor();
  assert.equal(await timeline.getByText("Deployment of release 2").count(), 0);
  await openTab(page, "Deployments");
  await page.locator("li", { hasText: "Release 2" }).getByText("Rehearsal failed").first().waitFor();

  await follow(page, "Release 2");
  const verdict = page.locator("#verdict");
  assert.ok(await screensAbove(verdict.getByRole("heading", { name: "Release 2 has failed its rehearsal" })) < 0.9);
  await verdict.getByText(/no such column: orders_order.coupon/).first().waitFor();
  assert.equal(await verdict.getByRole("button").count(), 0);
  await page.getByRole("row", { name: /^\/orders\/ ?web.*200.*500.*200/ }).waitFor();
  await page.getByText(/kept from backup \d+/).waitFor();
  await page.getByRole("heading", { name: "Not tried" }).waitFor();
  await inspect(page, modules, "-failed");

  await openTab(page, "Deployments");
  await choose(page, "release 2", "Switch to this");
  await page.locator("dialog").getByText(/has failed its rehearsal/).waitFor();
  await page.keyboard.press("Escape");

  await follow(page, "Deploy");
  await page.getByText("Let rehearsals log in").click();
  await inspect(page, modules, "-login");
  await submit(page, { "Cookie or value": "session=0123456789" }, "Store the login");
  await page.getByText("Stored the login for rehearsals.").waitFor();

  await follow(page, "Deploy");
  const buffer = execFileSync("tar", ["czC", harmless, "."]);
  await page.getByLabel("Archive").setInputFiles({ name: "shop.tar.gz", mimeType: "application/gzip", buffer });
  await run(page, "Show the plan", /Code: /);
  await press(page, "Rehearse on a copy");
  await jobEnds(page, "done");
  await page.getByRole("row", { name: /^\/orders\/ ?web, logged in/ }).waitFor();

  await openTab(page, "Deployments");
  await choose(page, "release 3", "Rehearse on a copy");
  await jobEnds(page, "done");
  await verdict.getByRole("heading", { name: "Release 3 has passed its rehearsal" }).waitFor();
  await inspect(page, modules, "-passed");
  const rehearsal = page.url();
  // C8
  await press(page, "Make release 3 current");
  await agree(page);
  await page.waitForURL((url) => url.href !== rehearsal);
  await jobEnds(page, "done");

  // The backup is older than the migration of release 3.
  await openTab(page, "Data");
  await follow(page, "Prove that the application starts from its backups");
  await press(page, "Prove it now");
  await jobEnds(page, "done");
  await verdict.getByRole("heading", { name: "The application starts from its backups" }).waitFor();

  await openTab(page, "Data");
  await follow(page, "Prove that the application starts from its backups");
  await page.getByText(/with release 3 in job/).waitFor();
  await submit(page, { "Scheduled proofs": "Every 7d" }, "Save schedule");
  await page.locator("dd", { hasText: "Every 7d" }).waitFor();
  await inspect(page, modules);

  const shop = page.url().replace(/\/recovery$/, "");
  await page.goto(`${base}/admin/recovery`);
  await page.getByRole("row", { name: /^shop.*Proven.*Recovered in .* UTC.*every 7d.*all of kept/ }).waitFor();
  await inspect(page, modules);

  // C2: nothing of a stopped application's new release has been started or checked.
  await page.goto(shop);
  await choose(page, "shop", "Stop");
  await agree(page);
  await jobEnds(page, "done");
  await follow(page, "Deploy");
  await press(page, "Build again");
  await jobEnds(page, "done");
  assert.equal(await page.locator(".steps li.good", { hasText: /Check|Visit/ }).count(), 0);
  await openTab(page, "Overview");
  await press(page, "Start");
  await jobEnds(page, "done");
});
