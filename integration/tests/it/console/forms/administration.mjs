// The forms for the cluster, its workspaces and its users.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { inspect, press, submit } from "../browser.mjs";
import { api, base, directory, exercise, modules, newUser, story } from "./exercise.mjs";

const servers = JSON.parse(process.argv[5]);

async function notify(page, open) {
  const path = "/admin/notifications";
  await exercise(page, "/admin/mail-server", {
    path, button: "Set mail server", values: { Server: servers.smtp, Sender: "pm@example.com" },
    mistake: [{ Server: "mail" }, /cannot be used/], logs: /mail server/,
  });
  // C17
  await page.reload();
  assert.equal(await page.getByLabel("Server", { exact: true }).inputValue(), servers.smtp);

  await exercise(page, "/admin/heartbeat", {
    path, button: "Set heartbeat", values: { "Monitor's URL": `${servers.http}/heartbeat` },
    mistake: [{ "Monitor's URL": "monitor" }, /URL/], logs: /heartbeat/, shows: "every minute while it works",
  });
  await exercise(page, "/admin/heartbeat", { path, button: "End the calls", logs: /heartbeat/, shows: "notices when all machines are down" });

  await exercise(page, path, {
    path, button: "Add channel", values: { Kind: "Webhook", Address: "http://127.0.0.1:9/closed" },
    mistake: [{ Address: "chat" }, /URL/], logs: /channel|notif/, shows: "No failures",
  });
  // C6
  await exercise(page, "/admin/notifications/{channel}/test", { path, button: "Send a test", says: /not delivered/, shows: "Failing", isInspected: true });
  await exercise(page, "/admin/notifications/{channel}/remove", { path, button: "Remove", logs: /channel|notif/, shows: "Nobody is notified" });

  // C25
  const viewer = await newUser(open, "vera", "viewer", "--in", "default");
  await viewer.goto(base + path);
  await submit(viewer, { Kind: "Email", Address: "vera@example.com" }, "Add channel");
  await viewer.getByRole("row", { name: "What vera may see" }).getByRole("button", { name: "Remove" }).waitFor();
}

async function manageWorkspaces(page) {
  await exercise(page, "/admin/workspaces", {
    path: "/admin/workspaces", button: "Create", values: { "Name": "Production", "Short name for hostnames": "live" },
    mistake: [{ "Short name for hostnames": "default" }, /default/], logs: /created the workspace/, shows: "Production",
  });

  const path = "/admin/workspaces/live";
  const route = "/admin/workspaces/{workspace}";
  await exercise(page, `${route}/variables`, {
    path, button: "Set variable", values: { Name: "MAIL_KEY", Value: "open-sesame", Secret: true },
    mistake: [{ Name: "a b" }, /a b/], says: /\w/, shows: "MAIL_KEY",
  });
  // C10
  await submit(page, { Name: "MAIL_KEY" }, "Set variable");
  await page.getByRole("alert").getByText("keeps its value").waitFor();

  await exercise(page, `${route}/limits`, {
    path, button: "Set limits", values: { Instances: "12" }, mistake: [{ Instances: "many" }, /not a whole number/], mayBeEmpty: true, logs: /limit/,
  });
  assert.equal(await page.getByLabel("Instances").inputValue(), "12");
  await exercise(page, `${route}/registries`, {
    path, button: "Add registry", values: { Registry: "ghcr.io", Username: "ci", Token: "open-sesame" },
    mistake: [{ Registry: "not a host" }, /\w/], logs: /registry/, shows: "ghcr.io", isInspected: true,
  });
  await exercise(page, `${route}/registries/{registry}/remove`, { path, row: "ghcr.io", button: "Remove", logs: /registry/, shows: "without a login" });
  await exercise(page, `${route}/delete`, { path: "/admin/workspaces", row: "Production", button: "Delete", says: /Deleted|Done/ });
  assert.equal((await api("GET", "/v1/workspaces")).length, 1);
}

async function certify(page) {
  const path = "/admin/certificates";
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out chain.pem -days 30";
  const names = "-subj /CN=own -addext subjectAltName=DNS:own.example.test -addext basicConstraints=CA:FALSE";
  execFileSync("openssl", `${request} ${names}`.split(" "), { cwd: directory, stdio: "ignore" });
  const [chain, key] = ["chain", "key"].map((name) => readFileSync(`${directory}/${name}.pem`, "utf8"));
  await exercise(page, path, {
    path, button: "Add certificate", values: { "Certificate chain (PEM)": chain, "Private key (PEM)": key },
    mistake: [{ "Private key (PEM)": "key" }, /key/], logs: /certificate/, shows: "own.example.test",
  });
  await exercise(page, "/admin/certificates/remove", { path, row: "own.example.test", button: "Remove", logs: /certificate/ });

  const provider = { "Zone": "example.test", "Provider": "Name server (RFC 2136)", "Key's name": "acme" };
  await exercise(page, "/admin/dns", {
    path, button: "Test and use this provider", values: { ...provider, "Token or key": servers.dnsKey, "Name server": servers.dns },
    mistake: [{ "Key's name": "other" }, /\w/], logs: /example.test/, shows: "rfc2136",
  });
  await exercise(page, "/admin/dns/remove", { path, row: "rfc2136", button: "Remove", logs: /example.test/ });

  const authority = `${servers.http.replace("http", "https")}/directory`;
  await exercise(page, "/admin/certificates/authority", {
    path, button: "Use this authority", values: { "ACME directory": authority },
    mistake: [{ "ACME directory": "acme" }, /\w/], says: /\w/, shows: `signed by ${authority}`,
  });
  await exercise(page, "/admin/hostname", {
    path, button: "Use this domain", values: { Domain: "apps.example.test" }, mistake: [{ Domain: "a b" }, /a b/],
    logs: /apps.example.test/, shows: "below apps.example.test",
  });
}

async function manageUsers(page) {
  const path = "/people";
  const name = "margaret.heafield.hamilton@engineering.example.com";
  await exercise(page, "/people/invite", {
    path, button: "Invite", values: { Name: name, Role: "Developer: can also deploy, restart and change settings", Scope: "Workspace default" },
    mistake: [{ Name: "not a name" }, /user name/], opens: "Send them this link", logs: /invited/,
  });
  // C9, C26
  await exercise(page, "/people/role", {
    path, button: "Change role only", values: { Name: name, Role: "Viewer: read-only access" }, logs: /viewer/, shows: "viewer in default", isInspected: true,
  });
  await exercise(page, "/people/link", { path, row: name, button: "New link", opens: "Send them this link" });
  await exercise(page, "/people/remove", { path, row: name, button: "Remove", logs: /removed the user/ });
}

/// C22
async function searchManual(page) {
  await page.goto(`${base}/manual`);
  await page.setViewportSize({ width: 390, height: 800 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollHeight < 2 * innerHeight));
  await inspect(page, modules);
  await page.getByLabel("Search the manual").fill("audit log");
  await press(page, "Search");
  await page.getByRole("heading", { name: "Search" }).waitFor();
  await inspect(page, modules);
  await page.locator("article").getByRole("link", { name: "Audit log", exact: true }).first().click();
  await page.locator("h2:target", { hasText: "Audit log" }).waitFor();
}

await story(async (page, open) => {
  await searchManual(page);
  await notify(page, open);
  await manageWorkspaces(page);
  await manageUsers(page);
  await certify(page);
  await exercise(page, "/people/login-policy", { path: "/people", button: "Require it", opens: /This cluster requires two-factor/, logs: /two-factor/ });
});
