// What stories do on the pages of an application.
import { follow, press } from "./browser.mjs";

/// Types a line into a new terminal, and waits for a text on its screen.
export async function type(page, place, line, expected) {
  await follow(page, "Terminal");
  await page.getByLabel("Where").selectOption({ label: place });
  await press(page, "Open terminal");
  await page.getByLabel("Terminal output").getByText(/[$#>] *$/).first().waitFor();
  await page.keyboard.type(`${line}\n`);
  await page.getByLabel("Terminal output").getByText(expected).first().waitFor();
}

/// Waits until the job on this page has a state.
export const jobEnds = (page, state) => page.locator("#job .state", { hasText: state }).waitFor({ timeout: 60000 });

/// Changes fields of the Configuration tab, by their labels.
export async function configure(page, values) {
  if (!page.url().endsWith("/configuration")) await follow(page, "Configuration");
  for (const [label, value] of Object.entries(values)) await page.getByLabel(label).fill(value);
  await press(page, "Review changes");
  await page.getByRole("heading", { name: "These changes are not applied yet" }).waitFor();
  await press(page, "Apply");
}

/// Waits until the job on this page is done, and opens a tab of its application.
export async function afterJob(page, application, tab) {
  await jobEnds(page, "done");
  await follow(page, application);
  await follow(page, tab);
}

/// Waits until an address responds with this status and text. Routers learn of a change a moment after the console.
export async function serves(visitor, address, status, text) {
  let last = "";
  for (const end = Date.now() + 60000; Date.now() < end;) {
    const response = await visitor.goto(address);
    last = `${response.status()} ${await response.text()}`;
    if (response.status() === status && last.includes(text)) return;
  }
  throw new Error(`${address} responds with ${last}`);
}
