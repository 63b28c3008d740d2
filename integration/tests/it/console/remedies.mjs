// A shop has a lock, a crashing worker, a failed cron and a failed backup. Each has a box with a button that ends it.
import assert from "node:assert/strict";
import { jobEnds, openTab } from "./application.mjs";
import { accept, confirm, follow, inspect, press, screensAbove, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation] = process.argv;

const LOCK = "waiting for a lock";
const CRASH = "keeps crashing";
const CRON = "web/invoices failed";
const BACKUP = "last backup of db failed";

const box = (page, text) => page.locator("section.trouble", { hasText: text });

/// Returns from the page that a button has led to, and waits until a problem has left the overview.
async function isOver(page, text) {
  await openTab(page, "Overview");
  await page.getByRole("heading", { name: "Latest deployment" }).waitFor();
  await box(page, text).waitFor({ state: "detached", timeout: 120000 });
}

async function readFirstPage(page) {
  for (const text of [LOCK, CRASH, CRON, BACKUP]) await box(page, text).waitFor({ timeout: 60000 });
  await page.locator("section.trouble").first().filter({ hasText: "LOCK orders" }).waitFor();
  await box(page, CRASH).locator(".cause", { hasText: "KeyError: 'SMTP_HOST'" }).waitFor();
  await box(page, CRASH).getByRole("link", { name: "Set the variable SMTP_HOST" }).waitFor();
  await box(page, CRON).locator(".cause", { hasText: "ValueError: no tax rate" }).waitFor();
  await inspect(page, modules, "-problems");

  await follow(box(page, CRON), "View output");
  await page.locator(".log", { hasText: "no tax rate" }).waitFor();
}

async function pressButtonsOfOverview(page) {
  await openTab(page, "Overview");
  await page.locator("#head .state.bad").waitFor();
  assert.ok(await screensAbove(box(page, LOCK).getByRole("button", { name: "End session" })) < 0.9);
  await inspect(page, modules, "-problems");

  await confirm(box(page, LOCK), "End session");
  await page.waitForURL(/\/data$/);
  await isOver(page, LOCK);

  await box(page, BACKUP).filter({ hasText: "First correct the cause" }).waitFor();
  await page.locator(".parts .state.bad", { hasText: "Test restore failed" }).waitFor();
  await press(box(page, BACKUP), "Back up now");
  await page.waitForURL(/\/data$/);
  await isOver(page, BACKUP);

  await follow(box(page, CRASH), "View logs");
  await page.locator(".log", { hasText: "SMTP_HOST" }).waitFor();

  await openTab(page, "Workers and crons");
  await page.getByRole("link", { name: "Set the variable SMTP_HOST" }).waitFor();
}

async function pressButtonsOfFirstPage(page) {
  await follow(page, "Applications");
  await press(box(page, CRON), "Run again");
  await page.waitForURL(/\/runs\/\d+$/);
  await isOver(page, CRON);

  await follow(page, "Applications");
  await page.getByRole("heading", { name: "Applications" }).waitFor();
  await confirm(box(page, CRASH), "Roll back to release 2");
  await jobEnds(page, "done");
  await isOver(page, CRASH);
  await page.locator("#head .state.good").waitFor();
}

await tell(modules, pictures, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await readFirstPage(page);
  await pressButtonsOfOverview(page);
  await pressButtonsOfFirstPage(page);
});
