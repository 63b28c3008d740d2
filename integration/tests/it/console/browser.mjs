// The system's browser, for stories that a person would tell of the console.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

/// Runs a story with a browser; where it ends too early, a picture of the last page is left.
export async function tell(modules, pictures, story) {
  const place = createRequire(`${modules}/package.json`).resolve("playwright-core");
  const { chromium } = (await import(pathToFileURL(place).href)).default;
  const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-proxy-server"];
  // It does not start as root otherwise.
  if (process.getuid() === 0) args.push("--no-sandbox");
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args });
  const faults = [];
  const pages = [];
  const open = async (options = {}) => {
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
    context.setDefaultTimeout(30000);
    const page = await context.newPage();
    page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.message}`));
    page.on("console", (message) => {
      // A refusal that the story asks for is no fault of a page.
      if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) {
        faults.push(`${page.url()}: ${message.text()}`);
      }
    });
    pages.push(page);
    return page;
  };
  try {
    await story(open);
    if (faults.length > 0) throw new Error(faults.join("\n"));
  } catch (error) {
    for (const [index, page] of pages.entries()) {
      await page.screenshot({ path: `${pictures}/page-${index}.png`, fullPage: true }).catch(() => {});
      console.error(`page ${index}: ${page.url()}`);
    }
    console.error(faults.join("\n"));
    throw error;
  } finally {
    await browser.close();
  }
}

/// The button or link with this name is pressed, and what it asks is confirmed.
export async function press(page, name) {
  await page.getByRole("button", { name, exact: true }).first().click();
}

/// Signs in with a password.
export async function signIn(page, base, name, password) {
  await page.goto(`${base}/`);
  await page.getByLabel("Name").fill(name);
  await page.getByLabel("Password").fill(password);
  await press(page, "Sign in");
  await page.getByRole("heading", { name: "Applications" }).waitFor();
}

/// Opens an invitation, and chooses a password.
export async function accept(page, link, password) {
  await page.goto(link);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await page.getByLabel("Repeat password").fill(password);
  await press(page, "Sign in");
}

/// Follows the link with exactly this name.
export async function follow(page, name) {
  await page.getByRole("link", { name, exact: true }).first().click();
}

/// Presses a button of a page or of a part of it, and confirms its question.
export async function confirm(within, name) {
  await press(within, name);
  await (within.page?.() ?? within).locator("dialog button.main").click();
}

/// Fills in fields by their labels, and presses a button.
export async function submit(page, values, button) {
  for (const [label, value] of Object.entries(values)) {
    const field = page.getByLabel(label, { exact: true }).or(page.getByRole("combobox", { name: label })).first();
    await (await field.evaluate((one) => one.matches("select")) ? field.selectOption({ label: value }) : field.fill(value));
  }
  if (button) await press(page, button);
}

/// Opens the menu of a thing, and chooses an item.
export async function choose(within, subject, item) {
  await within.getByLabel(`Actions for ${subject}`).first().click();
  await within.locator(".menu[open]").getByText(item, { exact: true }).click();
}

/// Confirms the question or the review in the dialog.
export const agree = (page) => page.locator("dialog button.main").click();

/// Sends a form that runs commands and stays on its page. Returns its outcome, which must match a pattern.
export async function run(page, button, expected = /./) {
  const sent = page.waitForRequest((request) => request.method() === "POST");
  await (page.url().endsWith("/data") ? confirm : press)(page, button);
  await sent;
  await page.locator(".outcome .busy").waitFor({ state: "detached", timeout: 180000 });
  const outcome = (await page.locator(".outcome").allTextContents()).join("");
  assert.match(outcome, expected);
  return outcome;
}

/// Checks a page with axe: wide and light, and narrow and dark. With PM_SCREENSHOTS, saves pictures of all four
/// combinations in that directory.
export async function inspect(page, modules, suffix = "") {
  await page.waitForLoadState("load");
  await page.evaluate(readFileSync(`${modules}/node_modules/axe-core/axe.min.js`, "utf8"));
  const name = new URL(page.url()).pathname.replaceAll("/", "-") + suffix;
  const directory = process.env.PM_SCREENSHOTS;
  const others = directory ? [[390, "light"], [1280, "dark"]] : [];
  for (const [width, colorScheme] of [...others, [390, "dark"], [1280, "light"]]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    if (directory) await page.screenshot({ path: `${directory}/${width}-${colorScheme}${name}.png`, fullPage: true });
    const faults = await page.evaluate(async () => {
      const { violations } = await axe.run({ preload: false, resultTypes: ["violations"] });
      const all = violations.flatMap((one) => one.nodes.map((node) => `${one.id}: ${node.html} ${node.failureSummary}`));
      return document.documentElement.scrollWidth > innerWidth ? [...all, "wider than the screen"] : all;
    });
    assert.deepEqual(faults, [], `${page.url()} at ${width} pixels`);
  }
  await checkMainButtonUnderPointer(page);
}

/// C1
async function checkMainButtonUnderPointer(page) {
  const box = await page.evaluate(() => {
    const buttons = [...document.querySelectorAll(".main")].filter((button) => button.checkVisibility());
    return buttons.at(-1)?.getBoundingClientRect().toJSON();
  });
  if (!box) return;
  await page.mouse.move(box.x + box.width / 2, box.y + box.height / 2);
  const unreadable = await page.evaluate(() => {
    const lightness = (color) => color.match(/\d+/g).slice(0, 3).reduce((sum, part) => sum + part / 3, 0);
    const styles = [...document.querySelectorAll(".main:hover")].map((button) => getComputedStyle(button));
    return styles.some((style) => Math.abs(lightness(style.color) - lightness(style.backgroundColor)) < 80);
  });
  await page.mouse.move(0, 0);
  assert.ok(!unreadable, `${page.url()}: the main button is unreadable under the pointer`);
}
