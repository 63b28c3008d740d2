// A day with the console: sign in, deploy from a repository, watch it, break it, read why, go back, invite a colleague who
// sees only one application, sign out.
import assert from "node:assert/strict";
import { deploy, jobEnds, openTab, setVariable } from "./application.mjs";
import { accept, agree, choose, press, run, signIn, tell } from "./browser.mjs";

const [, , modules, pictures, base, invitation, repository] = process.argv;
const PASSWORD = "correct horse battery staple";

/// Sets a variable, and waits until its release has come to an end.
async function set(page, name, value, end) {
  await setVariable(page, name, value);
  await jobEnds(page, end);
}

await tell(modules, pictures, async (open) => {
  const page = await open();
  await accept(page, `${base}/invitation#${invitation}`, PASSWORD);
  await page.getByText("Deploy your first application").waitFor();
  await press(page, "Sign out");
  await signIn(page, base, "grace", PASSWORD);

  await page.getByRole("link", { name: "deploy a repository" }).click();
  await page.getByLabel("Repository URL").fill(repository);
  await page.getByLabel("Application name").fill("my shop");
  await run(page, "Show the plan", /not a valid application name/);
  // What was typed is still there.
  assert.equal(await page.getByLabel("Repository URL").inputValue(), repository);
  await page.getByLabel("Application name").fill("shop");
  // The forge wants a password.
  await run(page, "Show the plan", /Private repository/);
  await page.getByText("Private repository", { exact: true }).click();
  await page.getByLabel("Username").fill("ada");
  await page.getByLabel("Token or password").fill(process.env.FORGE_PASSWORD);
  await run(page, "Show the plan", /Use this command instead/);
  await page.getByLabel("Variables").fill("TOWN=Perth");
  await deploy(page);
  await page.locator("#head .state", { hasText: "Running" }).waitFor();
  const front = await open();
  const address = await page.getByRole("link", { name: "Open", exact: true }).getAttribute("href");
  await front.goto(address);
  assert.equal(await front.textContent("body"), "open");

  await set(page, "TILL", "stolen", "failed");
  // What programs write is text.
  await page.locator(".trouble", { hasText: "there is no till <script>" }).first().waitFor();
  assert.match(await page.title(), /^Applying TILL/);
  await page.getByRole("link", { name: "Applications" }).click();
  await page.locator(".state.bad", { hasText: "Deployment failed" }).waitFor();
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.locator("#trouble .log", { hasText: "there is no till" }).waitFor();
  await press(page, "Keep release 1 running");
  await page.locator("#trouble .trouble").waitFor({ state: "hidden" });
  await openTab(page, "Logs");
  await page.locator(".log", { hasText: "there is no till" }).waitFor();
  await page.getByRole("searchbox").fill("IS OPEN");
  await press(page, "Search");
  await page.locator(".log div", { hasText: "the shop is open" }).waitFor();
  assert.equal(await page.locator(".log div", { hasText: "no till" }).count(), 0);
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download" }).click()]);
  assert.match(Buffer.concat(await (await download.createReadStream()).toArray()).toString(), /^20\S+Z web\.\d+ \| the shop is open\n$/);
  await page.locator(".log .at").first().click();
  await page.locator(".log :target", { hasText: "the shop is open" }).waitFor();
  await page.locator(".log div", { hasText: "no till" }).first().waitFor();
  await page.getByRole("link", { name: "Newest lines" }).click();
  await press(page, "Pause");
  const shownLines = await page.locator(".log div").count();
  await front.reload();
  await page.getByRole("button", { name: /Resume \([1-9]/ }).waitFor();
  assert.equal(await page.locator(".log div").count(), shownLines);
  await page.getByRole("button", { name: "Resume" }).click();
  await page.locator(".log div").nth(shownLines).waitFor();
  await page.getByLabel("Log", { exact: true }).selectOption("requests");
  await page.locator(".log div", { hasText: "status=200" }).first().locator(".at").click();
  await page.waitForURL(/request=/);
  await page.locator(".log div", { hasText: '"GET / HTTP' }).first().waitFor();
  // A release that does not come up changes nothing.
  await openTab(page, "Variables");
  await page.getByRole("row", { name: "TOWN" }).waitFor();
  assert.equal(await page.getByRole("row", { name: "TILL" }).count(), 0);

  await set(page, "SIGN", "closed for ever", "done");
  await front.reload();
  assert.equal(await front.textContent("body"), "closed for ever");
  await openTab(page, "Deployments");
  await choose(page, "release 1", "Roll back to this");
  await agree(page);
  await jobEnds(page, "done");
  await front.reload();
  assert.equal(await front.textContent("body"), "open");

  await openTab(page, "Variables");
  await page.getByText("Paste a .env file").click();
  await page.getByLabel("One variable per line").fill("# what Heroku had\nexport LEVEL='debug'\nPORT=5000\nSIGN=open late");
  await page.getByLabel("Store them as secrets").uncheck();
  await press(page, "Apply");
  await page.locator("#job .state", { hasText: "done" }).waitFor();
  await front.reload();
  assert.equal(await front.textContent("body"), "open late");
  await openTab(page, "Variables");
  assert.equal(await page.getByLabel("Value of SIGN").inputValue(), "open late");
  await page.getByLabel("Value of SIGN").fill("open early");
  await page.getByLabel("Remove LEVEL").check();
  await deploy(page, "done", "Apply");
  assert.match(await page.title(), /^Applying 2 variables/);

  await openTab(page, "Workers and crons");
  await page.getByLabel("Name").fill("count");
  await page.getByLabel("Command, or path").fill("python3 -c 'print(6 * 7)'");
  await page.locator("[name=runspec]").fill("30 3 * * *");
  await page.locator("output", { hasText: "Every day at 03:30" }).waitFor();
  await press(page, "Add");
  await press(page, "Run now");
  await page.locator(".log", { hasText: "42" }).waitFor();
  await openTab(page, "Workers and crons");
  await choose(page, "web/count", "Remove");
  await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
  await page.getByText("No crons yet").waitFor();

  await page.getByRole("link", { name: "Users" }).click();
  await page.getByLabel("Name").fill("omar");
  await page.locator("select[name=role]").selectOption("viewer");
  await page.locator("select[name=place]").selectOption({ label: "Only shop in default" });
  await press(page, "Invite");
  const link = await page.locator("[data-copy]").textContent();
  const colleague = await open({ viewport: { width: 390, height: 800 }, colorScheme: "dark" });
  await accept(colleague, link, PASSWORD);
  await colleague.getByRole("link", { name: "shop", exact: true }).waitFor();
  assert.equal(await colleague.getByText("hello").count(), 0);
  await colleague.getByRole("link", { name: "shop", exact: true }).click();
  await colleague.locator("#head .state", { hasText: "Running" }).waitFor();
  assert.equal(await colleague.getByRole("button", { name: "Deploy" }).or(colleague.getByLabel("Actions for")).count(), 0);
  await colleague.goto(`${base}/new`);
  await colleague.getByText("Only the developers of a workspace").waitFor();
  await colleague.goto(`${base}/no/such/page`);
  await colleague.getByRole("heading", { name: "Page not found" }).waitFor();

  await colleague.goto(`${base}/account`);
  await colleague.getByLabel("Current password").fill(PASSWORD);
  await colleague.getByLabel("New password", { exact: true }).fill(`${PASSWORD} two`);
  await colleague.getByLabel("Repeat new password").fill(`${PASSWORD} two`);
  await press(colleague, "Change password");
  await colleague.getByText("Your password was changed").waitFor();
  await colleague.getByLabel("Token name").fill("dashboard");
  await colleague.locator("select[name=place]").selectOption({ label: "Only shop in default" });
  await press(colleague, "Create token");
  assert.match(await colleague.locator("[data-copy]").textContent(), /^pm_/);
  await colleague.goto(`${base}/people`);
  await colleague.getByText("Only administrators can see this page").waitFor();

  // An open page follows what others do, and ends with the rights of who looks.
  await colleague.goto(`${base}/`);
  await colleague.getByRole("link", { name: "shop", exact: true }).waitFor();
  await page.getByRole("link", { name: "All users" }).click();
  await page.getByRole("row", { name: "omar" }).getByRole("button", { name: "Remove" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
  await colleague.getByRole("heading", { name: "Sign in" }).waitFor();

  // Without the script, a page asks what cannot be undone.
  const plain = await open({ javaScriptEnabled: false });
  await signIn(plain, base, "grace", PASSWORD);
  await plain.getByRole("link", { name: "Nodes" }).click();
  await plain.locator("a.row").first().click();
  await press(plain, "Drain");
  await plain.getByText("Move all instances to other nodes?").waitFor();
  await plain.getByRole("link", { name: "Cancel" }).click();
  await plain.getByRole("heading", { name: "Instances" }).waitFor();

  await press(page, "Sign out");
  await page.goto(`${base}/people`);
  await page.getByRole("heading", { name: "Sign in" }).waitFor();
});
