// The forms of an application that make no release: crons, domains, access, log drains and protection. Also its logs.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { follow, inspect } from "../browser.mjs";
import { PASSWORD, USER, api, base, deployShop, eventually, exercise, modules, newUser, pm, story } from "./exercise.mjs";

/// One write of 2,500 lines, which all get the same time.
const BURST = "import os\nos.write(1, ''.join(f'n{number}\\n' for number in range(2500)).encode())\n";

async function manageCrons(page, shop) {
  const path = `${shop}/background`;
  const values = { "Name": "clean", "Command, or path to request": "sleep 600", "Timeout": "20m" };
  const prepare = () => page.locator("[name=runspec]").fill("0 0 29 2 *");
  await exercise(page, "/apps/{application}/crons/add", {
    path, prepare, button: "Add", values, mistake: [{ "Time zone": "Mars" }, /time zone is not valid/], logs: /added the cron/, shows: "sleep 600",
  });
  await exercise(page, "/apps/{application}/crons/suspend", { path, button: "Suspend", logs: /suspended/, shows: "Suspended", isInspected: true });
  await exercise(page, "/apps/{application}/crons/resume", { path, button: "Resume", logs: /resumed/ });
  // C16: an update opens no menu.
  assert.equal(await page.locator(".menu[open]").count(), 0);
  await exercise(page, "/apps/{application}/crons/run", { path, button: "Run now", opens: /Run \d+ of web\/clean/ });
  await exercise(page, "/apps/{application}/runs/{run}/abort", {
    path: new URL(page.url()).pathname, button: "Abort", logs: /aborted/, shows: "Aborted",
  });
  await exercise(page, "/apps/{application}/crons/remove", { path, button: "Remove", logs: /removed the cron/, shows: "No crons yet" });
}

async function manageDomains(page, shop) {
  const path = `${shop}/domains`;
  const row = "second.localhost";
  await pm("domain", "add", "shop", "first.localhost");
  await exercise(page, "/apps/{application}/domains", {
    path, button: "Add", values: { Hostname: row }, mistake: [{ Hostname: "not a host" }, /not a hostname/],
    opens: "All domains", logs: /second.localhost/,
  });
  await exercise(page, "/apps/{application}/domains/check", { path, row, button: "Check", opens: "All domains" });
  await exercise(page, "/apps/{application}/domains/primary", { path, row, button: "Make primary", logs: /second.localhost/, shows: "next release" });
  await exercise(page, "/apps/{application}/domains/update", { path, row, button: "Use now", job: "done" });
  await exercise(page, "/apps/{application}/domains/remove", { path, row: "first.localhost", button: "Remove", logs: /removed.*first/ });
}

async function manageAccess(page, shop) {
  const path = `${shop}/access`;
  const password = "/apps/{application}/access/password";
  await exercise(page, password, {
    path, button: "Set password", values: { "Visitor's name": "guest", "Password": PASSWORD },
    mistake: [{ "Visitor's name": "a:b" }, /name/], logs: /guest/, shows: "guest",
  });
  await exercise(page, password, { path, row: "guest", button: "Remove", logs: /guest/, shows: "Visitors need no password" });

  // C17: the page shows who still gets in.
  const maintenance = "/apps/{application}/access/maintenance";
  await exercise(page, maintenance, {
    path, button: "Begin maintenance", values: { "Addresses that still get in": "203.0.113.7" }, mayBeEmpty: true,
    mistake: [{ "Addresses that still get in": "office" }, /office/], logs: /maintenance/, shows: "still get in: 203.0.113.7", isInspected: true,
  });
  await exercise(page, maintenance, { path, button: "End maintenance", logs: /maintenance/ });
  await exercise(page, "/apps/{application}/access/error-page", {
    path, button: "Set error page", values: { "Statuses": "503", "Error page": "<b>Sorry</b>" },
    mistake: [{ Statuses: "five" }, /not a whole number/], logs: /error pages/,
  });

  const drains = `${shop}/log-drains`;
  await exercise(page, "/apps/{application}/log-drains", {
    path: drains, button: "Add log drain", values: { "Receiver's address": "syslog://127.0.0.1:9" },
    mistake: [{ "Receiver's address": "somewhere" }, /\w/], logs: /drain/, shows: "127.0.0.1",
  });
  await exercise(page, "/apps/{application}/log-drains/{drain}/remove", { path: drains, button: "Remove", logs: /drain/, shows: "not sent anywhere" });

  const deploy = `${shop}/deploy`;
  await exercise(page, "/apps/{application}/rehearsal-login", {
    path: deploy, button: "Store the login", values: { "Cookie or value": "session=abc" },
    mistake: [{ Header: "not a header" }, /header/i], logs: /stored the login/,
  });
  await exercise(page, "/apps/{application}/rehearsal-login/remove", { path: deploy, button: "Remove the login", logs: /removed the login/ });
}

/// C18
async function readLogs(page, shop, open) {
  const numbers = new Set();
  await page.goto(`${base}${shop}/logs?q=n`);
  while (!numbers.has("n0")) {
    const lines = (await page.locator(".log").textContent()).match(/n\d+$/gm);
    assert.ok(lines, `the lines end after ${numbers.size}`);
    for (const line of lines) numbers.add(line);
    const url = page.url();
    await follow(page, "Earlier lines");
    await page.waitForURL((next) => next.href !== url);
  }
  assert.equal(numbers.size, 2500);

  const [view] = await api("GET", "/v1/applications?name=shop");
  await (await open()).goto(view.urls[0]);
  const id = await eventually(async () => (await pm("logs", "shop", "--requests", "--format", "json")).match(/\b[0-9a-f]{32}\b/)[0]);
  await page.goto(`${base}${shop}/logs?q=${id}`);
  await page.locator(".log", { hasText: "GET" }).waitFor();
  const [file] = await Promise.all([page.waitForEvent("download"), follow(page, "Download")]);
  assert.match(readFileSync(await file.path(), "utf8"), /GET/);
}

/// C25
async function checkRoles(developer, shop) {
  await developer.goto(`${base}${shop}/protection`);
  await developer.getByText("An operator can protect it").waitFor();
  await developer.goto(`${base}${shop}/more`);
  await developer.getByText("you need the role developer in a second workspace").waitFor();
}

/// Asks for the deletion of the shop, which waits for an approver. Returns the path of the request's page.
async function askForDeletion() {
  await assert.rejects(pm("app", "delete", "shop", "--yes"));
  return `/approvals/${(await api("GET", "/v1/approvals")).at(-1).number}`;
}

async function protect(page, shop, developer) {
  const path = `${shop}/protection`;
  await developer.goto(base + path);
  // C16: both pages show the new state.
  await exercise(page, "/apps/{application}/protection", {
    path, button: "Protect", values: { Approvers: USER }, mistake: [{ Approvers: "nobody" }, /nobody/],
    logs: /protect/, shows: "Points to return to",
  });
  await developer.getByText("Points to return to").waitFor();

  await pm("env", "set", "shop", "SIGN=wrong");
  await exercise(page, "/apps/{application}/protection/restore", { path, button: "Restore the settings", job: "done", logs: /returned to point/ });

  const rejected = await askForDeletion();
  await developer.goto(base + rejected);
  await developer.getByText(`one of these users must open this page: ${USER}`).waitFor();
  await inspect(developer, modules);
  await exercise(page, "/approvals/{number}/reject", { path: rejected, button: "Reject", logs: /rejected/, shows: "No such request" });

  await exercise(page, "/approvals/{number}", {
    path: await askForDeletion(), button: "Approve", values: { Approver: USER, Password: PASSWORD },
    mistake: [{ Password: "wrong horse battery staple" }, /password/], logs: /approved/, shows: "can now repeat it",
  });
  // C6: an approval adds no session.
  await page.goto(`${base}/account`);
  assert.equal(await page.getByRole("button", { name: "End", exact: true }).count(), 0);

  await exercise(page, "/apps/{application}/protection/end", { path, button: "End protection", says: /approver/, shows: "Review this request" });
}

await story(async (page, open) => {
  const shop = await deployShop("shop", "", BURST);
  const developer = await newUser(open, "linus", "developer", "--in", "default");
  await readLogs(page, shop, open);
  await checkRoles(developer, shop);
  for (const steps of [manageCrons, manageDomains, manageAccess, protect]) await steps(page, shop, developer);
});
