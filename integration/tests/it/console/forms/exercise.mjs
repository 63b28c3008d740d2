// Sends a form in all the ways in which people do: empty, with a mistake, after a colleague's change, and twice.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { jobEnds } from "../application.mjs";
import { accept, inspect, tell } from "../browser.mjs";

export const [, , modules, directory, base] = process.argv;
export const PASSWORD = "correct horse battery staple";
/// The user of the stories. The name is as long as real ones are.
export const USER = "grace.brewster.murray.hopper@accounting.example.com";

/// How long a result must stay on the page, while the page is updated.
const RESULT_MILLISECONDS = 2000;
const TEXT_FIELDS = ":is(input:not([type=hidden], [type=checkbox], [type=file], [readonly]), textarea)";

/// Runs `pm` as the cluster's administrator, and returns its output.
export async function pm(...words) {
  const running = promisify(execFile)(process.env.PM, words);
  running.child.stdin.end();
  return (await running).stdout;
}

export const pmJson = async (...words) => JSON.parse(await pm("--format", "json", ...words));

/// Repeats a check until it passes.
export async function eventually(check, milliseconds = 60000) {
  const end = Date.now() + milliseconds;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
    await new Promise((resolve) => { setTimeout(resolve, 100); });
  }
}

/// Writes the shop with more lines for its manifest, and returns its directory.
export function project(name, manifest = "", program = "") {
  const path = `${directory}/${name}`;
  const original = (file) => readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
  mkdirSync(path, { recursive: true });
  writeFileSync(`${path}/manifest.yml`, original("manifest.yml").replace("shop", name) + manifest);
  writeFileSync(`${path}/app.py`, program + original("app.py"));
  return path;
}

/// Deploys the shop. Returns the path of its pages.
export async function deployShop(name, manifest = "", program = "") {
  await pm("deploy", project(name, manifest, program), "--yes");
  return pathOf(name);
}

export async function pathOf(name) {
  const [view] = await api("GET", `/v1/applications?name=${name}`);
  return `/apps/${view.id}`;
}

let colleague = null;

/// Calls the API as the colleague `ada`.
export async function api(method, path, body) {
  const { status, text } = await colleague.page.evaluate(async (request) => {
    const headers = { "authorization": `Bearer ${request.token}`, "content-type": "application/json" };
    const answer = await fetch(request.path, { method: request.method, headers, body: request.body });
    return { status: answer.status, text: await answer.text() };
  }, { method, path, body: JSON.stringify(body), token: colleague.token });
  assert.ok(status < 300, `${method} ${path}: ${text}`);
  return text ? JSON.parse(text) : null;
}

/// Invites a user, and returns a page on which that user is signed in.
export async function newUser(open, name, ...role) {
  const page = await open();
  const { invitation } = await pmJson("user", "invite", name, "--role", ...role);
  await accept(page, `${base}/invitation#${invitation}`, PASSWORD);
  await page.getByRole("heading", { name: "Applications" }).waitFor();
  return page;
}

/// Tells a story of an administrator, who has a colleague.
export async function story(steps) {
  await tell(modules, directory, async (openPage) => {
    // The cluster signs its own certificates.
    const open = () => openPage({ ignoreHTTPSErrors: true });
    const { token } = await pmJson("user", "token", "create", "ada", "--role", "admin", "--whole-cluster");
    colleague = { page: await open(), token };
    await colleague.page.goto(`${base}/sign-in`);
    await steps(await newUser(open, USER, "admin"), open);
  });
}

/// The colleague's change to the target of a form, which has no effect of its own. None if the form has no target.
function colleaguesChange(route, path) {
  const application = path.match(/^\/apps\/(\d+)/)?.[1];
  const workspace = path.match(/^\/admin\/workspaces\/([^/]+)/)?.[1];
  if (application) return () => api("DELETE", `/v1/applications/${application}/rehearsal-login`);
  if (workspace) return () => api("PUT", `/v1/workspaces/${workspace}/settings`, { tags: {} });
  if (!/^\/(admin|people|machines)/.test(route)) return null;
  return async () => api("PUT", "/v1/login-policy", await api("GET", "/v1/login-policy"));
}

/// The texts of the user's entries in the audit log, newest first.
async function ownChanges() {
  const changes = await api("GET", "/v1/changes?limit=500&accesses=false");
  return changes.filter((change) => change.by === USER).map((change) => change.text);
}

/// A form on a page, and the steps of sending it.
class Form {
  constructor(page, route, spec) {
    Object.assign(this, { page, route, spec });
    const within = spec.row ? page.locator("tr, li, section", { hasText: spec.row }) : page.locator("main");
    const button = page.getByRole("button", { name: spec.button, exact: true, includeHidden: true });
    this.form = within.locator("form").filter({ has: button }).nth(spec.isFirst ? 0 : -1);
    this.button = this.form.locator(button);
  }

  /// Loads the page, and waits until it has the form.
  async open() {
    await this.page.goto(`${base}${this.spec.path}`);
    await this.spec.prepare?.();
    await this.form.waitFor({ state: "attached", timeout: 120000 });
    this.action = await this.button.evaluate((button) => button.getAttribute("formaction") ?? button.form.getAttribute("action"));
    assert.match(this.action, new RegExp(`^${this.route.replace(/\{\w+\}/g, "[^/]+")}$`));
    await this.unfold();
  }

  /// Opens the menus and the folded sections around the form.
  async unfold() {
    const closed = this.form.locator("xpath=ancestor::details[not(@open)]/summary");
    while (await closed.count() > 0) await closed.first().click();
  }

  async fill(values = {}) {
    for (const [label, value] of Object.entries(values)) {
      const field = this.form.getByLabel(label, { exact: true }).or(this.form.getByRole("combobox", { name: label })).first();
      const text = typeof value === "function" ? await value() : value;
      if (typeof text === "boolean") await field.setChecked(text);
      else if (typeof text === "object") await field.setInputFiles(text);
      else if (await field.evaluate((one) => one.matches("select"))) await field.selectOption({ label: text });
      else await field.fill(text);
    }
  }

  /// Presses Enter in a field for one line, or else on the button.
  async enter() {
    const field = this.form.locator(`${TEXT_FIELDS}:not(textarea:not([rows="1"])):visible`).last();
    const isDefault = await this.button.evaluate((button) => button === button.form.querySelector("button:not([type=button])"));
    await (isDefault && await field.count() > 0 ? field : this.button).focus();
    await this.page.keyboard.press("Enter");
  }

  get message() {
    return this.page.locator(".refusal, [data-result], .outcome > :not(.busy, input)").first();
  }

  /// Confirms questions and reviews until there is a message or another page. Each is confirmed with a double click.
  async confirmAll() {
    const confirm = this.page.locator("dialog[open] button.main:enabled");
    await eventually(async () => {
      await confirm.evaluateAll((buttons) => buttons.forEach((button) => { button.click(); button.click(); }));
      const isOver = await this.page.evaluate(() => !document.querySelector("dialog, [aria-busy=true]"));
      assert.ok(isOver && (await this.message.count() > 0 || await this.isReplaced()), "the form has no result");
    }, 180000);
  }

  isReplaced() {
    return this.page.evaluate(() => document.querySelector("main") !== globalThis.mainWithForm);
  }

  async markPage() {
    await this.page.evaluate(() => {
      globalThis.mainWithForm = document.querySelector("main");
      for (const old of document.querySelectorAll(".refusal")) old.remove();
    });
  }

  /// The message is on the screen, and stays while the page is updated.
  async checkMessageStays(expected) {
    await this.message.waitFor();
    assert.match(await this.message.textContent(), expected);
    await this.page.waitForTimeout(RESULT_MILLISECONDS);
    assert.match(await this.message.textContent({ timeout: 1000 }), expected);
    const isOnScreen = await this.message.evaluate((message) => {
      const { top, bottom, height } = message.getBoundingClientRect();
      return height > 0 && bottom > 0 && top < innerHeight;
    });
    assert.ok(isOnScreen, "the message is not on the screen");
  }

  async sendEmpty() {
    const fields = await this.form.locator(`${TEXT_FIELDS}:visible`).all();
    if (fields.length === 0 || this.spec.mayBeEmpty) return;
    for (const field of fields) await field.fill("");
    await this.markPage();
    await this.enter();
    // Otherwise, the browser has refused it.
    if (await this.form.evaluate((form) => form.checkValidity())) {
      await this.confirmAll();
      assert.match(await this.message.textContent(), /\w/);
    }
    await this.open();
  }

  async sendMistake() {
    if (!this.spec.mistake) return;
    const [values, reason] = this.spec.mistake;
    await this.fill({ ...this.spec.values, ...values });
    await this.markPage();
    await this.enter();
    await this.confirmAll();
    await this.checkMessageStays(reason);
    assert.doesNotMatch(await this.message.textContent(), /invalid digit|why:|next:|is above|<\/|missing field/);
    for (const [label, value] of Object.entries(values).filter(([, text]) => typeof text === "string")) {
      assert.equal(await this.form.getByLabel(label, { exact: true }).first().inputValue(), value, "the input is lost");
    }
    await this.open();
  }

  /// The colleague is quicker than a click.
  async sendAfterColleague() {
    const change = colleaguesChange(this.route, this.action) ?? colleaguesChange(this.route, this.spec.path);
    if (!change) return;
    await this.fill(this.spec.values);
    await this.markPage();
    await this.button.hover();
    await this.page.mouse.down();
    await change();
    await this.page.mouse.up();
    await this.confirmAll();
    await change();
    await this.checkMessageStays(/Nothing was changed.*\bada \w+/s);
    await this.open();
  }

  /// The first request waits until Enter has been pressed again.
  async sendTwice() {
    await this.fill(this.spec.values);
    await this.markPage();
    const bodies = [];
    const { promise: released, resolve: release } = Promise.withResolvers();
    const isAction = (url) => url.pathname === this.action;
    await this.page.route(isAction, async (route) => {
      if (route.request().method() === "POST") bodies.push(route.request().postData());
      await released;
      await route.continue();
    });

    // A page cannot be read while it waits for the next one, and only a form of the entrance makes it wait.
    const isEntrance = await this.page.locator(".entrance").count() > 0;
    await this.enter();
    if (isEntrance || await this.page.locator("dialog").count() === 0) await this.page.keyboard.press("Enter");
    release();
    await this.confirmAll();
    await this.page.unroute(isAction);
    assert.equal(new Set(bodies).size, bodies.length, "the form was sent twice");
  }

  /// Each part is what the console makes of the API now.
  async checkPageAgrees() {
    await eventually(async () => {
      const stale = await this.page.evaluate(async () => {
        const fresh = new DOMParser().parseFromString(await (await fetch(location.href)).text(), "text/html");
        // These parts have figures that change all the time.
        const parts = [...fresh.querySelectorAll("main > .part[id]:not(#graphs, #instances, #machines)")];
        return parts.filter((part) => document.getElementById(part.id)?.dataset.hash !== part.dataset.hash).map((part) => part.id);
      });
      assert.deepEqual(stale, []);
    });
  }
}

/// Sends the form of a route in all ways, of which only the last may change something. The spec has:
/// - `path`, `button`, and `row` for the text of a row or section: where the form is. It is the last such form,
///   unless `isFirst`. `prepare` runs on each load.
/// - `values`: the fields by label. `mistake`: fields that are refused, and the reason.
/// - `mayBeEmpty`: true if empty fields are a change that the page describes.
/// - `job` for the state in which its job ends, `opens` for a text on the next page, or `says` for the message.
/// - `logs`: its entry in the audit log. `shows`: a text that the page has afterwards.
export async function exercise(page, route, spec) {
  console.error(`${new Date().toISOString()} ${route}: ${spec.button}`);
  const form = new Form(page, route, spec);
  await form.open();
  const before = await ownChanges();

  await form.sendEmpty();
  await form.sendMistake();
  await form.sendAfterColleague();
  assert.deepEqual(await ownChanges(), before, "a refused form has changed something");

  await form.sendTwice();
  if (spec.job) {
    await jobEnds(page, spec.job);
  } else if (spec.opens) {
    await page.getByText(spec.opens).first().waitFor();
  } else {
    await form.checkMessageStays(spec.says ?? new RegExp(spec.logs.source, "i"));
    if (spec.shows) await page.locator(".part", { hasText: spec.shows }).first().waitFor({ timeout: 120000 });
    await form.checkPageAgrees();
  }

  if (spec.logs) {
    const added = (await ownChanges()).slice(0, -before.length || undefined).map((text) => text.replaceAll("`", ""));
    assert.equal(added.filter((text) => spec.logs.test(text)).length, 1, `the audit log has ${added.join("; ")}`);
  }
  if (spec.isInspected) await inspect(page, modules, `-${spec.button.replaceAll(" ", "-")}`);
}

/// Downloads a file twice with the button of a route, and returns its content.
export async function download(page, route, spec) {
  const form = new Form(page, route, spec);
  const contents = [];
  await form.open();
  for (let count = 0; count < 2; count += 1) {
    await form.unfold();
    const [file] = await Promise.all([page.waitForEvent("download"), form.enter()]);
    contents.push(readFileSync(await file.path()));
  }
  assert.ok(contents.every((content) => content.length > 0));
  return contents[0];
}
