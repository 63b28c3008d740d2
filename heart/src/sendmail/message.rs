//! Reads the options of `sendmail`, and completes a message as a mail server's own `sendmail` would.

use lettre::Address;
use lettre::address::Envelope;
use lettre::message::{Mailbox, Mailboxes};
use reqwest::Url;

/// The command line.
#[derive(Debug, Default)]
pub(super) struct Options {
    /// True with `-t`.
    reads_recipients: bool,
    /// The address for bounces, from `-f`.
    sender: Option<String>,
    recipients: Vec<String>,
    /// The only sender that the server accepts.
    pub(super) forced_sender: Option<String>,
}

impl Options {
    /// Ignores the options that only concern a queue.
    pub(super) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut options = Self::default();
        while let Some(word) = words.next() {
            match word.split_at_checked(2).unwrap_or((&word, "")) {
                ("--", "") => options.recipients.extend(words.by_ref()),
                ("-t", _) => options.reads_recipients = true,
                ("-f" | "-r", "") => options.sender = words.next(),
                ("-f" | "-r", sender) => options.sender = Some(sender.to_owned()),
                ("-F" | "-B" | "-N" | "-R" | "-V", "") => drop(words.next()),
                ("-b", mode) if mode != "m" => return Err(format!("`{word}` is not supported: use `sendmail -t -i`")),
                (start, _) if start.starts_with('-') => {}
                _ => options.recipients.push(word),
            }
        }
        Ok(options)
    }
}

/// A message that is ready for a server.
#[derive(Debug)]
pub(super) struct Mail {
    pub(super) envelope: Envelope,
    pub(super) text: Vec<u8>,
}

/// The headers of a message, each with its continuation lines and their ends.
struct Headers(Vec<Vec<u8>>);

impl Mail {
    pub(super) fn prepare(text: &[u8], options: &Options) -> Result<Self, String> {
        let mut lines = text.split_inclusive(|byte| *byte == b'\n').map(|line| {
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            [line.strip_suffix(b"\r").unwrap_or(line), b"\r\n"].concat()
        });
        let mut headers = Headers::read(&mut lines);

        let mut lists = options.recipients.clone();
        if options.reads_recipients {
            lists.extend(["to", "cc", "bcc"].into_iter().flat_map(|name| headers.values(name)));
        }
        let recipients = lists.iter().map(|list| addresses(list)).collect::<Result<Vec<_>, _>>()?.concat();
        headers.remove("bcc");

        let sender = headers.settle_sender(options)?;
        let now = jiff::Timestamp::now();
        let date =
            jiff::fmt::rfc2822::DateTimePrinter::new().timestamp_to_string(&now).map_err(|error| error.to_string())?;
        headers.add_if_missing("Date", &date);
        headers.add_if_missing(
            "Message-ID",
            &format!("<{}.{}@{}>", now.as_nanosecond(), std::process::id(), sender.domain()),
        );

        let envelope = Envelope::new(Some(sender), recipients).map_err(|_| "it has no recipient")?;
        Ok(Self { envelope, text: headers.0.into_iter().chain([b"\r\n".to_vec()]).chain(lines).flatten().collect() })
    }
}

impl Headers {
    /// Reads the lines up to the first empty one.
    fn read(lines: &mut impl Iterator<Item = Vec<u8>>) -> Self {
        let mut headers: Vec<Vec<u8>> = Vec::new();
        for line in lines.take_while(|line| line != b"\r\n") {
            match headers.last_mut() {
                Some(last) if matches!(line.first(), Some(b' ' | b'\t')) => last.extend(line),
                _ => headers.push(line),
            }
        }
        Self(headers)
    }

    fn values(&self, name: &str) -> Vec<String> {
        self.0.iter().filter_map(|header| value_of(header, name)).collect()
    }

    fn remove(&mut self, name: &str) {
        self.0.retain(|header| value_of(header, name).is_none());
    }

    fn add_if_missing(&mut self, name: &str, value: &str) {
        if self.values(name).is_empty() {
            self.0.push(format!("{name}: {}\r\n", value.replace(char::is_control, " ")).into_bytes());
        }
    }

    /// Makes sure that the message has a `From` which the server accepts. Returns the sender of its envelope.
    fn settle_sender(&mut self, options: &Options) -> Result<Address, String> {
        let written = self.values("from").into_iter().next();
        if let Some(forced) = &options.forced_sender {
            let sender = mailbox(forced)?.email;
            let is_same = written.as_deref().is_some_and(|from| mailbox(from).is_ok_and(|from| from.email == sender));
            if !is_same {
                self.remove("from");
                self.add_if_missing("From", forced);
                // A contact form sends in the name of its visitor, who should get the reply.
                written.iter().for_each(|written| self.add_if_missing("Reply-To", written));
            }
            return Ok(sender);
        }

        let sender = options.sender.clone().filter(|sender| sender.contains('@')).or(written).unwrap_or_else(|| {
            let site = std::env::var("PM_PUBLIC_URL").ok().and_then(|url| Url::parse(&url).ok());
            format!("noreply@{}", site.as_ref().and_then(Url::host_str).unwrap_or("localhost"))
        });
        self.add_if_missing("From", &sender);
        Ok(mailbox(&sender)?.email)
    }
}

/// The value of a header on one line, if it has this name.
fn value_of(header: &[u8], name: &str) -> Option<String> {
    let header = String::from_utf8_lossy(header);
    let (own_name, value) = header.split_once(':')?;
    own_name.trim().eq_ignore_ascii_case(name).then(|| value.replace("\r\n", "").trim().to_owned())
}

fn mailbox(text: &str) -> Result<Mailbox, String> {
    text.parse().map_err(|_| format!("`{text}` is not an email address"))
}

fn addresses(list: &str) -> Result<Vec<Address>, String> {
    // `undisclosed-recipients:;` is a group without members.
    if list.is_empty() || list.ends_with(":;") {
        return Ok(Vec::new());
    }
    let mailboxes: Mailboxes = list.parse().map_err(|_| format!("`{list}` is not a list of email addresses"))?;
    Ok(mailboxes.into_iter().map(|mailbox| mailbox.email).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> Options {
        Options::parse(line.split(' ').map(str::to_owned)).unwrap()
    }

    #[test]
    fn recipients_come_from_folded_headers_and_blind_copies_stay_hidden() {
        let text =
            "To: \"Doe, Zoë\" <a@x.test>,\n =?UTF-8?B?Sm9zw6k=?= <b@x.test>\nBCC: c@x.test\n\nHi\nTo: d@x.test\n";

        let mail = Mail::prepare(text.as_bytes(), &options("-t -i -fshop@y.test")).unwrap();

        let recipients = Vec::from_iter(mail.envelope.to().iter().map(Address::user));
        assert_eq!((mail.envelope.from().unwrap().user(), recipients), ("shop", vec!["a", "b", "c"]));
        let sent = String::from_utf8(mail.text).unwrap();
        assert!(!sent.contains("c@x.test") && sent.contains("\r\nFrom: shop@y.test\r\nDate: "), "{sent}");
        assert!(sent.ends_with("@y.test>\r\n\r\nHi\r\nTo: d@x.test\r\n"), "{sent}");
    }

    #[test]
    fn forced_sender_replaces_the_written_one_which_gets_the_replies() {
        let options = Options { forced_sender: Some("shop@y.test".to_owned()), ..options("-oi -- a@x.test") };

        let mail = Mail::prepare(b"From: Visitor <v@z.test>\r\n\r\nHi", &options).unwrap();

        assert!(mail.text.starts_with(b"From: shop@y.test\r\nReply-To: Visitor <v@z.test>\r\n"));
    }
}
