// A user sets up a second factor, signs in with it on another device, ends that session, and turns the factor off.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { accept, press, signIn, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation] = process.argv;
const PASSWORD = "correct horse battery staple";

await tell(modules, pictures, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, PASSWORD);
  await page.getByRole("link", { name: "ada" }).click();
  await page.getByRole("link", { name: "Set up two-factor authentication" }).click();
  const key = await page.locator("[data-copy]").textContent();
  const code = (when) => execFileSync("oathtool", ["--totp", "--base32", "--now", when, key], { encoding: "utf8" }).trim();
  await page.getByLabel("Code from the app").fill(code("1 hour"));
  await page.getByLabel("Your password").fill(PASSWORD);
  await press(page, "Turn on");
  await page.getByText("The code is wrong").waitFor();
  await page.getByLabel("Code from the app").fill(code("now"));
  await press(page, "Turn on");
  assert.match(await page.locator(".codes").textContent(), /^(\d{5}(-\d{5}){3}\n){10}$/);
  await page.getByRole("link", { name: "Done" }).click();
  await page.getByText("10 recovery codes left").waitFor();

  const other = await open();
  await other.goto(`${base}/account`);
  await other.getByLabel("Name").fill("ada");
  await other.getByLabel("Password").fill(PASSWORD);
  await press(other, "Sign in");
  // C14
  await other.getByText("or one of your recovery codes").waitFor();
  // The password does not have to be typed again.
  await other.getByLabel("Code").fill(code("30 seconds"));
  await press(other, "Sign in");
  await other.getByRole("heading", { name: "My account" }).waitFor();

  await page.reload();
  await press(page, "End");
  await page.getByRole("button", { name: "End all other sessions" }).waitFor({ state: "detached" });
  await other.reload();
  await other.getByRole("heading", { name: "Sign in" }).waitFor();

  await page.getByText("Turn off", { exact: true }).click();
  await page.getByLabel("Your password").fill("not my password");
  await press(page, "Turn off two-factor authentication");
  await page.getByText("The password is wrong").waitFor();
  await page.getByLabel("Your password").fill(PASSWORD);
  await press(page, "Turn off two-factor authentication");
  await page.getByText("Anyone who learns your password").waitFor();
  await signIn(other, base, "ada", PASSWORD);
  await page.reload();
  await press(page, "End all other sessions");
  await other.getByRole("heading", { name: "Sign in" }).waitFor();

  const publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH <b>laptop</b>";
  await page.getByLabel("Public key").fill(publicKey);
  await press(page, "Add key");
  await page.getByRole("rowheader", { name: "<b>laptop</b>" }).waitFor();

  // The manual needs no sign-in.
  await other.getByRole("link", { name: "Manual" }).click();
  assert.equal(await other.locator(":target").textContent(), "Signing in");
});
