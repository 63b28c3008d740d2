// The entry point: `node server.js` serves the site, `node server.js migrate` updates the schema.

import { createApp } from "./app.js";
import { createMemoryStore, createPostgresStore, migrate } from "./store.js";

const { DATABASE_URL, NODE_ENV, PORT = 3000 } = process.env;
const migrating = process.argv[2] === "migrate";

function serve(store) {
  const server = createApp(store).listen(PORT, (error) => {
    if (error) throw error;
    console.log(`Listening on port ${PORT}`);
  });
  // Paasmaker stops an instance with SIGTERM. Finish the open requests first.
  process.once("SIGTERM", () => server.close(() => store.close()));
}

if (!DATABASE_URL && (migrating || NODE_ENV === "production")) {
  console.error("DATABASE_URL is not set. Set it to the URL of a PostgreSQL database.");
  process.exitCode = 1;
} else if (migrating) {
  await migrate(DATABASE_URL);
} else if (DATABASE_URL) {
  serve(createPostgresStore(DATABASE_URL));
} else {
  console.warn("DATABASE_URL is not set, so notes are lost when the server stops.");
  serve(createMemoryStore());
}
