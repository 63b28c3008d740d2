// The routes. The caller passes in the store, so the tests need no database.

import { fileURLToPath } from "node:url";
import express from "express";

const MAX_NOTE_LENGTH = 500;
const NOTES_SHOWN = 100;

const projectPath = (path) => fileURLToPath(new URL(path, import.meta.url));

export function createApp(store) {
  const app = express();
  app.disable("x-powered-by");
  app.set("views", projectPath("views"));
  app.set("view engine", "ejs");
  // Paasmaker's router sets the X-Forwarded headers, which `req.ip` and `req.protocol` use.
  app.set("trust proxy", 1);

  // For local use. After a deployment, the node serves these files: see `static` in manifest.yml.
  app.use("/static", express.static(projectPath("public/static")));
  app.use(express.urlencoded());

  async function renderHome(res, { text = "", error = null } = {}) {
    const notes = await store.listNotes(NOTES_SHOWN);
    res.render("layout", { page: "home", notes, text, error, maxLength: MAX_NOTE_LENGTH });
  }

  app.get("/", (req, res) => renderHome(res));

  app.post("/", async (req, res) => {
    const input = req.body?.text;
    // PostgreSQL cannot store NUL characters in text.
    const text = typeof input === "string" ? input.replaceAll("\0", "").trim() : "";
    if (text === "" || text.length > MAX_NOTE_LENGTH) {
      const error = `A note must have 1 to ${MAX_NOTE_LENGTH} characters.`;
      return renderHome(res.status(422), { text, error });
    }

    await store.addNote(text);
    res.redirect(303, "/");
  });

  // The health check in manifest.yml.
  app.get("/up", (req, res) => res.sendStatus(200));

  return app;
}
