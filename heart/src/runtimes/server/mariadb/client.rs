//! Runs statements as the administrator of this sandbox's MariaDB.

use std::io;
use std::net::SocketAddr;
use std::process::Command;

use common::manifest::service::ADMINISTRATOR;

use crate::runtimes::server::{PASSWORD_VARIABLE, output_of, variable};

/// Returns the rows of the result, with tabs between their columns. Blocks.
pub(in crate::runtimes::server) fn query(server: SocketAddr, statements: &str) -> io::Result<String> {
    output_of(
        Command::new("mariadb")
            .args(["--no-defaults", "--skip-ssl-verify-server-cert", "--batch", "--skip-column-names"])
            .args([format!("--host={}", server.ip()), format!("--port={}", server.port())])
            .args(["--user", ADMINISTRATOR, "--execute"])
            .arg(format!("SET max_statement_time = 0; {statements}"))
            .env("MYSQL_PWD", variable(PASSWORD_VARIABLE)?),
    )
}
