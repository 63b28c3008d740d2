// The forms for signing in and for one's own account, over HTTPS.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { signIn } from "../browser.mjs";
import { PASSWORD, USER, base, directory, exercise, pm, pmJson, story } from "./exercise.mjs";

const path = "/account";
const NEW_PASSWORD = "battery staple correct horse";

async function checkCookie(page) {
  const [cookie, ...others] = await page.context().cookies();
  assert.deepEqual(others, []);
  assert.deepEqual([cookie.name, cookie.secure, cookie.httpOnly, cookie.sameSite], ["__Host-pm_session", true, true, "Lax"]);
  assert.equal(cookie.domain, new URL(base).hostname, "the cookie is not for the hostnames of applications");
  assert.equal(await page.evaluate(() => document.cookie), "");
}

async function enter(page, open) {
  const stranger = await open();
  await exercise(stranger, "/sign-in", {
    path: "/sign-in", button: "Sign in", values: { Name: USER, Password: PASSWORD }, isFirst: true,
    mistake: [{ Password: "wrong horse battery staple" }, /password/], opens: "Deploy your first application",
  });
  await checkCookie(stranger);
  await exercise(page, "/account/sessions/{session}/end", { path, button: "End", says: /\w/ });
  await signIn(stranger, base, USER, PASSWORD);
  await exercise(page, "/account/sessions/end", { path, button: "End all other sessions", says: /\w/ });

  const { token } = await pmJson("user", "token", "create", "robot", "--role", "admin", "--whole-cluster");
  await exercise(stranger, "/sign-in/token", { path: "/sign-in", button: "Sign in", values: { Token: token }, opens: "Deploy your first application" });
  await stranger.getByRole("button", { name: "Sign out" }).dblclick();
  await stranger.getByRole("heading", { name: "Sign in" }).waitFor();
  assert.deepEqual(await stranger.context().cookies(), []);

  // C25: the page names its user.
  const { invitation } = await pmJson("user", "invite", "linus", "--role", "admin");
  const prepare = async () => {
    await stranger.goto("about:blank");
    await stranger.goto(`${base}/invitation#${invitation}`);
    await stranger.getByLabel("Your name").waitFor();
    assert.equal(await stranger.getByLabel("Your name").inputValue(), "linus");
  };
  await exercise(stranger, "/invitation", {
    path: "/invitation", prepare, button: "Sign in", values: { "Password": PASSWORD, "Repeat password": PASSWORD }, opens: "Deploy your first application",
  });
}

async function manageKeys(page) {
  // C25: each workspace can have a token of the same name.
  await pm("workspace", "create", "live");
  for (const [scope, name] of [["Workspace default", "ci"], ["Workspace live", "live/ci"]]) {
    await exercise(page, "/account/tokens", {
      path, button: "Create token", values: { "Token name": "ci", "Scope": scope }, opens: `Token ${name}`, logs: /created the token/,
    });
  }
  await exercise(page, "/account/tokens/{token}/revoke", { path, row: "live/ci", button: "Revoke", logs: /revoked the token/, isInspected: true });

  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-C", "laptop", "-f", `${directory}/key`]);
  await exercise(page, "/account/ssh-keys", {
    path, button: "Add key", values: { "Public key": readFileSync(`${directory}/key.pub`, "utf8") },
    mistake: [{ "Public key": "laptop" }, /key/], logs: /SSH key/, shows: "laptop",
  });
  await exercise(page, "/account/ssh-keys/{key}/remove", { path, row: "laptop", button: "Remove", logs: /SSH key/ });
}

async function secure(page) {
  await exercise(page, "/account/password", {
    path, button: "Change password", values: { "Current password": PASSWORD, "New password": NEW_PASSWORD, "Repeat new password": NEW_PASSWORD },
    mistake: [{ "Repeat new password": PASSWORD }, /do not match/], opens: "Your password was changed",
  });

  const code = async () => {
    const key = await page.locator("code[data-copy]").textContent();
    return execFileSync("oathtool", ["--totp", "--base32", key], { encoding: "utf8" }).trim();
  };
  await exercise(page, "/account/second-factor", {
    path: "/account/second-factor", button: "Turn on", values: { "Code from the app": code, "Your password": NEW_PASSWORD },
    mistake: [{ "Code from the app": "000000" }, /code/], opens: "Your recovery codes",
  });
  // C14: the page of the codes does not offer to replace them.
  await page.reload();
  await page.getByText("10 recovery codes left").waitFor();
  await exercise(page, "/account/second-factor/remove", {
    path, button: "Turn off two-factor authentication", values: { "Your password": NEW_PASSWORD },
    mistake: [{ "Your password": PASSWORD }, /password/], logs: /two-factor/, shows: "Anyone who learns",
  });
}

await story(async (page, open) => {
  await checkCookie(page);
  await enter(page, open);
  await manageKeys(page);
  await secure(page);
});
