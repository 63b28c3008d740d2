//! MySQL: the user and the rights of a read-only account.
//!
//! Usually, it may read the whole database, which covers all later tables. But a view runs with the rights of its
//! creator, and a right to a database cannot have exceptions. So while a view could write, the account has a right to
//! each other table and view instead.

mod views;

use std::collections::BTreeSet;
use std::io;

use mysql_async::Conn;
use mysql_async::prelude::Queryable as _;

use super::definitions::quoted;
use super::login::{log_in, login_options};
use super::{connect, end_sessions, io_error, pattern};
use crate::services::ServiceRequest;
use crate::services::read_only::{ReadOnlyAccount, STATEMENT_SECONDS_MAX};

/// The error codes for an unknown user or a wrong password, for missing rights to the database, and for a locked
/// account in MySQL and in MariaDB.
const LOGIN_REFUSED: [u16; 5] = [1045, 1698, 1044, 3118, 4151];
/// The error code for a correct login that has used up its connections.
const USER_LIMIT_REACHED: u16 = 1226;

/// Creates or repairs the account.
pub(super) async fn admit(request: &ServiceRequest, account: &ReadOnlyAccount) -> io::Result<()> {
    let mut connection = connect(request).await?;
    if !can_log_in(request, account).await? {
        reset_login(&mut connection, account).await?;
    }

    let writing_views = views::find_writing(&mut connection, &account.database).await.map_err(io_error)?;
    if writing_views.is_empty() {
        open_database(&mut connection, account).await?;
    } else {
        close_database(&mut connection, account).await?;
        open_tables_except(&mut connection, account, &writing_views).await.map_err(io_error)?;
    }
    connection.disconnect().await.map_err(io_error)
}

/// Sets the password. The account stays locked until the sessions that had another password have ended, so an
/// interrupted attempt is noticed.
async fn reset_login(connection: &mut Conn, account: &ReadOnlyAccount) -> io::Result<()> {
    let ReadOnlyAccount { database, login, password, connections, .. } = account;
    let user = format!("'{login}'@'%'");
    let locked = format!("{user} IDENTIFIED BY '{}' ACCOUNT LOCK", password.reveal());
    for statement in [
        format!("CREATE USER IF NOT EXISTS {locked}"),
        format!("ALTER USER {locked}"),
        // This right also lets it connect to a database in which it may not read any table.
        format!("GRANT SHOW VIEW ON `{}`.* TO {user}", pattern(database)),
    ] {
        connection.query_drop(statement).await.map_err(io_error)?;
    }
    end_sessions(connection, login, "%").await?;

    // Only MariaDB has a time limit for each account, and only MariaDB runs this kind of comment.
    let unlock = format!(
        "ALTER USER {user} WITH MAX_USER_CONNECTIONS {connections} \
         /*M! MAX_STATEMENT_TIME {STATEMENT_SECONDS_MAX} */ ACCOUNT UNLOCK"
    );
    connection.query_drop(unlock).await.map_err(io_error)
}

/// Lets the account read the whole database. Its sessions end, because they keep their rights to a database.
async fn open_database(connection: &mut Conn, account: &ReadOnlyAccount) -> io::Result<()> {
    if is_database_open(connection, account).await? {
        return Ok(());
    }

    let grant = format!("GRANT SELECT ON `{}`.* TO '{}'@'%'", pattern(&account.database), account.login);
    connection.query_drop(grant).await.map_err(io_error)?;
    end_sessions(connection, &account.login, "%").await
}

/// Reverses [`open_database`].
async fn close_database(connection: &mut Conn, account: &ReadOnlyAccount) -> io::Result<()> {
    if !is_database_open(connection, account).await? {
        return Ok(());
    }

    let revoke = format!("REVOKE SELECT ON `{}`.* FROM '{}'@'%'", pattern(&account.database), account.login);
    connection.query_drop(revoke).await.map_err(io_error)?;
    end_sessions(connection, &account.login, "%").await
}

async fn is_database_open(connection: &mut Conn, account: &ReadOnlyAccount) -> io::Result<bool> {
    let query = "SELECT 1 FROM mysql.db WHERE user = ? AND host = '%' AND db = ? AND select_priv = 'Y'";
    let parameters = (&account.login, pattern(&account.database));
    let row: Option<u8> = connection.exec_first(query, parameters).await.map_err(io_error)?;
    Ok(row.is_some())
}

/// Gives the account a right to each table, sequence and view, except for `writing_views`.
async fn open_tables_except(
    connection: &mut Conn,
    account: &ReadOnlyAccount,
    writing_views: &BTreeSet<String>,
) -> mysql_async::Result<()> {
    let ReadOnlyAccount { database, login, .. } = account;
    let query = "SELECT table_name FROM information_schema.tables WHERE table_schema = ?";
    let tables: Vec<String> = connection.exec(query, (database,)).await?;
    let wanted: BTreeSet<String> = tables.into_iter().filter(|table| !writing_views.contains(table)).collect();

    let query = "SELECT table_name FROM mysql.tables_priv WHERE user = ? AND host = '%' AND db = ?";
    let granted: Vec<String> = connection.exec(query, (login, database)).await?;
    let granted: BTreeSet<String> = granted.into_iter().collect();

    for table in granted.difference(&wanted) {
        connection.query_drop(format!("REVOKE SELECT ON `{database}`.{} FROM '{login}'@'%'", quoted(table))).await?;
    }
    for table in wanted.difference(&granted) {
        connection.query_drop(format!("GRANT SELECT ON `{database}`.{} TO '{login}'@'%'", quoted(table))).await?;
    }
    Ok(())
}

async fn can_log_in(request: &ServiceRequest, account: &ReadOnlyAccount) -> io::Result<bool> {
    let offer = request.offer()?;
    let options = login_options(offer, &account.login, &account.password).db_name(Some(account.database.clone()));

    match log_in(request, options).await? {
        Ok(connection) => connection.disconnect().await.map(|()| true).map_err(io_error),
        Err(mysql_async::Error::Server(error)) if error.code == USER_LIMIT_REACHED => Ok(true),
        Err(mysql_async::Error::Server(error)) if LOGIN_REFUSED.contains(&error.code) => Ok(false),
        Err(error) => Err(io_error(error)),
    }
}
