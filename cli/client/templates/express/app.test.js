import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { createApp } from "./app.js";
import { createMemoryStore } from "./store.js";

async function startSite(t) {
  const store = createMemoryStore();
  const server = createApp(store).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());

  const url = `http://127.0.0.1:${server.address().port}`;
  return {
    store,
    get: (path) => fetch(url + path),
    postNote: (text) => fetch(url, { method: "POST", body: new URLSearchParams({ text }) }),
  };
}

test("a new note appears on the home page", async (t) => {
  const site = await startSite(t);

  const response = await site.postNote("Water the plants");

  assert.ok(response.redirected);
  assert.match(await response.text(), /<li>Water the plants<\/li>/);
});

test("HTML in a note is escaped", async (t) => {
  const site = await startSite(t);
  await site.store.addNote("<b>bold</b>");

  const response = await site.get("/");

  assert.match(await response.text(), /&lt;b&gt;bold&lt;\/b&gt;/);
});

test("blank and overlong notes are refused", async (t) => {
  const site = await startSite(t);

  for (const text of ["  ", "x".repeat(501)]) {
    assert.equal((await site.postNote(text)).status, 422);
  }

  assert.deepEqual(await site.store.listNotes(1), []);
});

test("the health check and the style sheet are served", async (t) => {
  const site = await startSite(t);

  assert.equal((await site.get("/up")).status, 200);
  assert.equal((await site.get("/static/site.css")).status, 200);
});
