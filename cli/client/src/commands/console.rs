//! `pm console`: opens the web console in the user's browser.
//!
//! A cluster on the same machine also signs the user in. The sign-in link works once, within a minute, and only for
//! the same user of the machine. So it is safe as an argument of the browser.

use common::api::sessions::OPEN_CONSOLE;
use pacemaker_client::Client;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::browser;
use crate::terminal::progress::write_stderr;

/// The first label of the console's hostname. The cluster's hostname follows it.
const HOSTNAME_LABEL: &str = "paasmaker";

/// Prints the console's URL, and opens it if there is a browser. Without one, the URL of a cluster on this machine
/// signs the user in.
pub(crate) async fn run(connection: &Connection) -> CommandResult {
    let is_local = connection.url.starts_with("http://");
    let mut url = if is_local {
        local(&connection.url)
    } else {
        let cluster = connection.cluster("ask for the address of the console").await?;
        format!("https://{HOSTNAME_LABEL}.{}", cluster.hostname)
    };

    if browser::is_available() && !connection.output.is_json() {
        if is_local { open_signed_in(&connection.client, &url).await } else { browser::open(&url) }
    } else if is_local && !connection.output.is_json() {
        // If this fails, the user can sign in on the console's page.
        if let Ok(opened) = connection.client.change(&OPEN_CONSOLE, (), &(), None).await {
            write_stderr("This link signs you in. It works once, within a minute.");
            url.push_str(opened.path.reveal());
        }
    }

    let result = serde_json::json!({ "url": url });
    connection.print(&result, |_| url.clone())
}

/// The console's URL at a pacemaker of this machine. Browsers send cookies to all ports of a hostname, so the console
/// has a hostname that no other program uses.
pub fn local(api: &str) -> String {
    api.replacen("//127.0.0.1:", &format!("//{HOSTNAME_LABEL}.localhost:"), 1)
}

/// Opens the console of a cluster on this machine, signed in if possible.
pub async fn open_signed_in(client: &Client, url: &str) {
    let opened = client.change(&OPEN_CONSOLE, (), &(), None).await;
    // If this fails, the user can sign in on the console's page.
    let path = opened.map_or_else(|_| "/".to_owned(), |opened| opened.path.reveal().to_owned());
    browser::open(&format!("{url}{path}"));
}
