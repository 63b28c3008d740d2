// Takes the pictures of the manual; `scripts/pictures` starts what they show.
import { press, tell } from "./browser.mjs";

const [, , modules, pictures, base, token] = process.argv;

await tell(modules, pictures, async (open) => {
  const page = await open({ viewport: { width: 1180, height: 760 } });
  const take = async (name) => {
    await page.waitForLoadState("load");
    await page.screenshot({ path: `${pictures}/${name}.png` });
  };
  await page.goto(`${base}/`);
  await page.getByText("Use a token").click();
  await page.getByLabel("Token").fill(token);
  await page.locator("details button").click();

  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("link", { name: "minutes" }).click();
  await page.locator("#graphs path").first().waitFor({ state: "attached" });
  await take("failure");

  await press(page, "Keep release 1 running");
  await page.setViewportSize({ width: 1180, height: 1020 });
  await take("application");

  await page.setViewportSize({ width: 1180, height: 560 });
  await page.goto(`${base}/`);
  await page.locator("#list .state").first().waitFor();
  await take("applications");
  await press(page, "Sign out");
});
