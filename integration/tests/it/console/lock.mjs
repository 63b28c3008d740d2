// A session has locked a table. The Data page leads with the lock, and its button ends that session.
import assert from "node:assert/strict";
import { openTab } from "./application.mjs";
import { accept, follow, inspect, press, screensAbove, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation] = process.argv;

await tell(modules, pictures, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await follow(page, "shop");
  await openTab(page, "Data");

  const alert = page.locator("#locks .trouble", { hasText: "LOCK orders" });
  assert.ok(await screensAbove(alert.getByRole("button", { name: "End session" })) < 0.9);
  await page.getByRole("row", { name: /LOCK orders.*Holding a lock.*End session/ }).waitFor();
  await page.getByRole("row", { name: /FROM orders.*Waiting for a lock/ }).waitFor();
  await page.getByRole("row", { name: /^INSERT INTO orders/ }).waitFor();
  await page.getByRole("row", { name: /^orders 100,000 [\d.]+ ?M/ }).waitFor();
  assert.equal(await page.getByText("from_the_catalog").count(), 0);
  await inspect(page, modules, "-locked");

  // An update arrives after the dialog has closed, but before its close event sends the form.
  await press(alert, "End session");
  await page.locator("dialog button.main").evaluate((button) => {
    button.click();
    const next = document.getElementById("locks").cloneNode(true);
    next.dataset.hash = "changed";
    window.receivePart(next.outerHTML);
    const parts = [...document.querySelectorAll("main > .part[id]")].map((part) => part.id);
    return window.finishUpdate(JSON.stringify({ parts, seen: Number(document.querySelector("#locks form").dataset.seen) }));
  });
  await alert.waitFor({ state: "detached" });
  await page.getByRole("heading", { name: "Slow sessions" }).waitFor({ state: "detached" });
  await inspect(page, modules, "-tables");
});
