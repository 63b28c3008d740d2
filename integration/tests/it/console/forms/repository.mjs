// The forms of a connected repository and its previews.
import { exercise, pathOf, story } from "./exercise.mjs";

const login = { "Username": "ada", "Token or password": process.env.FORGE_PASSWORD };

await story(async (page) => {
  const path = `${await pathOf("shop")}/repository`;

  const previews = "/apps/{application}/previews";
  await exercise(page, previews, {
    path, button: "Replace in previews", values: { Name: "TILL", Value: "empty" }, mistake: [{ Name: "a b" }, /a b/], logs: /preview/, shows: "A test value",
  });
  await exercise(page, previews, {
    path, button: "Set limits", values: { "Most previews": "3" }, mistake: [{ "Remove after": "soon" }, /soon/], logs: /preview/, shows: "at most 3",
  });
  await exercise(page, "/apps/{application}/previews/fetch", { path, button: "Deploy", says: /\w/, isInspected: true });

  await exercise(page, "/apps/{application}/repository/fetch", { path, button: "Deploy latest commit", opens: /Recent commits|Log of this job/ });
  await exercise(page, "/apps/{application}/repository/credentials", { path, button: "Save credentials", values: login, logs: /credentials/ });
  // C21
  await exercise(page, "/apps/{application}/repository/rehearsals", {
    path, button: "Save rehearsals", values: { "Rehearse each commit on a copy of the data": true }, says: /\w/, shows: "Must not fail",
  });
  await exercise(page, "/apps/{application}/repository/secret", { path, button: "New webhook secret", opens: "Copy the secret now" });
  await exercise(page, "/apps/{application}/repository/disconnect", { path, button: "Disconnect", logs: /disconnected/, shows: "No repository is connected" });
});
