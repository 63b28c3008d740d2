// Storage for notes: in PostgreSQL, or in memory for tests and local development.

import pg from "pg";

// Each migration runs once, in this order. Add new ones at the end, and never edit a deployed one.
const MIGRATIONS = [
  `CREATE TABLE notes (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    text text NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now()
  )`,
];

export async function migrate(connectionString) {
  const client = new pg.Client({ connectionString });
  await client.connect();
  try {
    await client.query("BEGIN");
    await client.query("CREATE TABLE IF NOT EXISTS migrations (version integer PRIMARY KEY)");
    const { rowCount: applied } = await client.query("SELECT version FROM migrations");
    for (let version = applied + 1; version <= MIGRATIONS.length; version++) {
      console.log(`Applying migration ${version}`);
      await client.query(MIGRATIONS[version - 1]);
      await client.query("INSERT INTO migrations (version) VALUES ($1)", [version]);
    }
    await client.query("COMMIT");
  } finally {
    // After a failure, closing the connection rolls the transaction back.
    await client.end();
  }
}

export function createPostgresStore(connectionString) {
  const pool = new pg.Pool({ connectionString });
  // Without a listener, a restart of the database would crash this process.
  pool.on("error", (error) => console.error(`Lost an idle database connection: ${error.message}`));

  return {
    async listNotes(limit) {
      const { rows } = await pool.query("SELECT text FROM notes ORDER BY id DESC LIMIT $1", [limit]);
      return rows;
    },
    async addNote(text) {
      await pool.query("INSERT INTO notes (text) VALUES ($1)", [text]);
    },
    close: () => pool.end(),
  };
}

export function createMemoryStore() {
  const notes = [];

  return {
    async listNotes(limit) {
      return notes.slice(0, limit);
    },
    async addNote(text) {
      notes.unshift({ text });
    },
    async close() {},
  };
}
