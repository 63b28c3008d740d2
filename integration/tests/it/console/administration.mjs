// An administrator sets up a new cluster: backups, mail, a heartbeat, limits, certificates, DNS and the domain.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { accept, confirm, follow, inspect, press, submit, tell } from "./browser.mjs";

const [, , modules, directory, base, invitation, json] = process.argv;
const servers = JSON.parse(json);

async function notify(page) {
  await follow(page, "Get notified of problems");
  await submit(page, { "Server": servers.smtp, "Sender": "pm@example.com" }, "Set mail server");
  await submit(page, { "Monitor's URL": `${servers.http}/heartbeat` }, "Set heartbeat");
  await page.getByText("every minute while it works").waitFor();
  await submit(page, { "Kind": "Email", "Address": "ops@example.com" }, "Add channel");
  await Promise.all([page.waitForResponse(/\/test$/), press(page, "Send a test")]);
  await page.getByText("No failures").waitFor();
  await inspect(page, modules);
}

async function keepBackups(page) {
  await follow(page, "Backup bucket");
  const bucket = { "Bucket": "s3://backups/cluster", "Endpoint": servers.bucket, "Access key": servers.accessKey };
  await submit(page, { ...bucket, "Secret key": "wrong" }, "Test and use this bucket");
  await page.getByRole("alert").waitFor();
  await submit(page, { "Secret key": servers.secretKey }, "Test and use this bucket");
  await page.getByText("In a bucket").waitFor();
}

async function limit(page) {
  await follow(page, "Workspaces");
  await page.locator("#workspaces a").first().click();
  await submit(page, { "Instances": "12", "Memory in MiB": "2048" });
  await Promise.all([page.waitForResponse(/\/limits$/), press(page, "Set limits")]);
  await page.getByRole("status").getByText(/limit/i).waitFor();
  assert.equal(await page.getByLabel("Memory in MiB").inputValue(), "2048");
}

async function certify(page) {
  await follow(page, "Domain and certificates");
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out chain.pem -days 30";
  const names = "-subj /CN=own -addext subjectAltName=DNS:own.example.test -addext basicConstraints=CA:FALSE";
  execFileSync("openssl", `${request} ${names}`.split(" "), { cwd: directory, stdio: "ignore" });
  const [chain, key] = ["chain", "key"].map((name) => readFileSync(`${directory}/${name}.pem`, "utf8"));
  await submit(page, { "Certificate chain (PEM)": chain, "Private key (PEM)": key }, "Add certificate");
  const certificate = page.getByRole("row", { name: "own.example.test" });
  await certificate.waitFor();
  const provider = { "Zone": "example.test", "Provider": "Name server (RFC 2136)", "Key's name": "acme" };
  await submit(page, { ...provider, "Token or key": servers.dnsKey, "Name server": servers.dns }, "Test and use this provider");
  const zone = page.getByRole("row", { name: "rfc2136" });
  await zone.waitFor();
  await inspect(page, modules);
  for (const row of [certificate, zone]) {
    await confirm(row, "Remove");
    await row.waitFor({ state: "hidden" });
  }
  const authority = `${servers.http.replace("http", "https")}/directory`;
  await submit(page, { "ACME directory": authority }, "Use this authority");
  await page.getByText(`signed by ${authority}`).waitFor();
  await submit(page, { "Domain": "apps.example.test" }, "Use this domain");
  await page.locator("#hostname", { hasText: "apps.example.test" }).waitFor();
}

await tell(modules, directory, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, "correct horse battery staple");
  await page.getByRole("heading", { name: "Left to set up" }).waitFor();
  await inspect(page, modules);
  await notify(page);
  await keepBackups(page);
  await limit(page);
  await certify(page);
  await follow(page, "Applications");
  await page.getByText("Deploy your first application").waitFor();
  assert.equal(await page.getByRole("heading", { name: "Left to set up" }).count(), 0);
});
