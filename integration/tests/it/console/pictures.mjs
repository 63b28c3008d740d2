// Takes the pictures of the manual; `scripts/pictures` starts what they show.
import { tell } from "./browser.mjs";

const [, , modules, pictures, base, token, scene] = process.argv;

await tell(modules, pictures, async (open) => {
  const page = await open({ viewport: { width: 1180, height: 760 } });
  const take = async (name, height) => {
    await page.setViewportSize({ width: 1180, height });
    await page.waitForLoadState("load");
    await page.screenshot({ path: `${pictures}/${name}.png` });
  };
  await page.goto(`${base}/`);
  await page.getByText("Use a token").click();
  await page.getByLabel("Token").fill(token);
  await page.locator("details button").click();
  await page.locator("#list .state").first().waitFor();
  if (scene === "healthy") await take("applications", 560);

  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("link", { name: "minutes" }).click();
  await page.locator("#graphs path").first().waitFor({ state: "attached" });
  await (scene === "healthy" ? take("application", 1020) : take("failure", 760));
});
