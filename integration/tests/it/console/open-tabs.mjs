// The judge of open tabs: each of three releases has a tab with a half-filled form. After a deployment, a new dependency
// and a rollback, each tab loads a part of its own release on demand, and submits its form.
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { press, tell } from "./browser.mjs";

const [modules, pictures, program, logins, project, lazyFile] = process.argv.slice(2);
const env = { ...process.env, XDG_CONFIG_HOME: logins };
const pm = (...words) => JSON.parse(execFileSync(program, [...words, "--format", "json"], { env, encoding: "utf8" }));

function edit(file, change) {
  const path = `${project}/${file}`;
  writeFileSync(path, change(readFileSync(path, "utf8")));
}

function addDependency() {
  if (lazyFile.startsWith("static/")) {
    edit("requirements.txt", (text) => `${text}six\n`);
  } else {
    edit("package.json", (text) => text.replace('"dependencies": {', '"dependencies": {"ms": "2.1.3", '));
  }
}

await tell(modules, pictures, async (open) => {
  const tabs = [];
  for (const release of [1, 2, 3]) {
    edit(lazyFile, (text) => text.replace(/Chart \d/, `Chart ${release}`));
    if (release === 3) addDependency();
    const [url] = pm("deploy", project, "--name", "shop").urls;

    const page = await open();
    await page.goto(url, { waitUntil: "networkidle" });
    await page.getByLabel("Name").fill(`visitor ${release}`);
    tabs.push({ release, page });
  }
  pm("rollback", "shop");

  for (const { release, page } of tabs) {
    await press(page, "More");
    await page.getByText(`Chart ${release}`).waitFor();
    await press(page, "Order");
    await page.getByText(`Thanks, visitor ${release}`).waitFor();
  }
});
