// A release lacks a variable. Its page leads with the error, and with the field that fixes it.
import assert from "node:assert/strict";
import { jobEnds, openTab, setVariable } from "./application.mjs";
import { accept, confirm, follow, inspect, screensAbove, submit, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation] = process.argv;

async function fixFirstRelease(page) {
  await follow(page.locator("section.trouble", { hasText: "guestbook" }), "View job");
  await jobEnds(page, "failed");
  await follow(page, "Applications");
  await page.getByRole("heading", { name: "Applications" }).waitFor();

  await follow(page, "guestbook");
  await follow(page, "View deployment");
  await jobEnds(page, "failed");
  assert.equal(await page.locator(".trouble h2 + .cause").textContent(), "KeyError: 'MAIL_FROM'");
  assert.ok(await screensAbove(page.getByRole("button", { name: "Save and try again" })) < 0.9);
  await inspect(page, modules, "-missing");

  await openTab(page, "Logs");
  await page.locator(".log .error", { hasText: "KeyError" }).first().waitFor();
  assert.equal(await page.locator(".log .error", { hasText: "loading" }).count(), 0);
  assert.ok(await screensAbove(page.locator(".log")) < 0.5);
  await inspect(page, modules, "-errors");

  await openTab(page, "Overview");
  await submit(page, { "MAIL_FROM": "shop@example.com" }, "Save and try again");
  await jobEnds(page, "done");
  assert.match(await page.title(), /^Deployment of release 2/);
  await openTab(page, "Deployments");
  await page.getByText("Another attempt at release 1").waitFor();
}

async function fixLaterRelease(page) {
  await follow(page, "established-shop-with-a-long-name");
  await page.locator(".box wbr").first().waitFor({ state: "attached" });
  await inspect(page, modules, "-missing");
  await submit(page, { "MAIL_FROM": "shop@example.com" }, "Save and try again");
  await page.getByRole("heading", { name: "Deployment of release 3" }).waitFor();
  await jobEnds(page, "failed");

  // The second attempt must keep the variable of the first.
  await submit(page, { "MAIL_TO": "owner@example.com" }, "Save and try again");
  await page.getByRole("heading", { name: "Deployment of release 4" }).waitFor();
  await jobEnds(page, "done");
}

async function fixOnVariablesPage(page) {
  await follow(page, "Applications");
  await follow(page, "catalog");
  await setVariable(page, "MAIL_FROM", "shop@example.com");
  await jobEnds(page, "done");
  await confirm(page, "Try release 2 again");
  await page.getByRole("heading", { name: "Deployment of release 4" }).waitFor();
  await jobEnds(page, "done");
}

await tell(modules, pictures, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await fixFirstRelease(page);
  await follow(page, "Applications");
  await inspect(page, modules, "-names");
  await fixLaterRelease(page);
  await fixOnVariablesPage(page);
});
