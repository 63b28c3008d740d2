// A user signs in at the company's provider, and comes back to the console's page or the application that asked.
// She also approves a request there.
import assert from "node:assert/strict";
import { follow, press, tell } from "./browser.mjs";

const [, , modules, pictures, base, wiki, request] = process.argv;

async function signInAt(page, url, heading) {
  await page.goto(url);
  await page.getByRole("link", { name: "Sign in with" }).click();
  await page.locator("[name=login]").fill("ada");
  await page.locator("[name=password]").fill("any");
  await page.locator("[type=submit]").click();
  // The provider asks for consent.
  await page.locator("[type=submit]").click();

  await page.getByRole("heading", { name: heading }).waitFor();
  assert.equal(page.url(), url);
}

await tell(modules, pictures, async (open) => {
  const page = await open();
  await signInAt(page, `${base}/changes`, "Audit log");
  await page.getByText("ada@example.com").first().waitFor();

  // A link from elsewhere only leads to the request, because the provider would confirm it without a question.
  await page.goto(`${base}/sign-in/provider?approves=${request}`);
  assert.equal(page.url(), `${base}/approvals/${request}`);
  await follow(page, "Approve with single sign-on");
  await page.getByText("Its sender can now repeat it once.").waitFor();

  await press(page, "Sign out");
  await page.getByRole("heading", { name: "Sign in" }).waitFor();

  await signInAt(await open(), wiki, "Handbook");
});
