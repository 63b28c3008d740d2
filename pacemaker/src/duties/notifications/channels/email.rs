//! Email, through the cluster's SMTP server.

use common::api::notifications::Notification;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::AsyncSmtpTransportBuilder;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncTransport as _, Message, Tokio1Executor};
use node::mail::{self, MailLogin};
use pacemaker_core::records::notifications::MailServer;
use reqwest::Url;

use super::{Sender, details};

/// The name under which the password of the mail server is sealed.
pub(crate) const MAIL_PASSWORD: &str = "PM_MAIL_PASSWORD";

pub(super) async fn send(sender: &Sender, to: &str, message: &Notification, id: &str) -> Result<(), String> {
    let server = sender
        .replica
        .read(|state| state.notifications().mail_server.clone())
        .ok_or("the cluster has no mail server")?;
    let (mut transport, from) = check_mail_server(&server)?;

    let greeting_name = sender.replica.read(|state| {
        let hostname = state.cluster().map(|cluster| cluster.hostname);
        // Relays such as Google's refuse a greeting that is not a fully qualified name.
        let qualified = hostname.filter(|host| host.contains('.') && !host.ends_with(".localhost"));
        qualified.unwrap_or_else(|| from.email.domain()).to_owned()
    });
    transport = transport.hello_name(ClientId::Domain(greeting_name));
    if let Some((user, password)) = &server.login {
        let password = sender.sealer.open(MAIL_PASSWORD, &password.0).map_err(|error| error.to_string())?;
        transport = transport.credentials(Credentials::new(user.clone(), password));
    }

    let mail = Message::builder()
        .message_id(Some(format!("<{id}@{}>", from.email.domain())))
        .from(from)
        .to(to.parse().map_err(|_| "the receiver is not an email address")?)
        .subject(message.title.replace(char::is_control, " "))
        .header(ContentType::TEXT_PLAIN)
        .body(details(message))
        .map_err(|error| error.to_string())?;

    let sent = transport.build::<Tokio1Executor>().send(mail).await;
    // Any user can add a channel, and a server's reply may name accounts and internal hosts.
    sent.map(drop).map_err(|error| {
        tracing::warn!(server = server.url, %error, "could not send an email");
        match error.status() {
            Some(code) => {
                format!("the mail server responded with {code}: the pacemaker's log has its reply")
            }
            None => "no connection to the mail server: the pacemaker's log says why".to_owned(),
        }
    })
}

/// Checks the settings of a mail server, and returns how to connect to it, and the sender.
pub(crate) fn check_mail_server(server: &MailServer) -> Result<(AsyncSmtpTransportBuilder, Mailbox), String> {
    let invalid = "the URL must be smtp://HOST[:PORT] or smtps://HOST[:PORT], without a name or password";
    let url = Url::parse(&server.url).map_err(|_| invalid)?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid.to_owned());
    }

    let login = if server.login.is_some() { MailLogin::Password } else { MailLogin::Anonymous };
    let transport = mail::transport(&url, login).ok_or(invalid)?;
    Ok((transport, server.from.parse().map_err(|_| "the sender is not an email address")?))
}
