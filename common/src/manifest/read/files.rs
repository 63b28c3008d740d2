//! Turns `downloads` and `files` into the first commands of the build, and `templates` into those of each start.

use super::super::tree::Node;
use super::{Read, items, require, text};
use crate::application::image::interpolation::{Part, parts};
use crate::application::{ShellScript, VersionSpec};
use crate::launch::quoted;

/// A Python program that downloads the URL in its argument to standard output. A node that can fetch toolchains has
/// Python, but may lack `curl`.
const FETCH_SCRIPT: &str = "import shutil, sys, urllib.request as web; sys.tracebacklimit = 0; \
     shutil.copyfileobj(web.urlopen(web.Request(sys.argv[1], headers={\"User-Agent\": \
     \"paasmaker\"}), timeout=60), sys.stdout.buffer)";
/// The file that holds a download until its checksum has been verified.
const PARTIAL_DOWNLOAD_FILE: &str = ".pm-download";

/// The script that creates the application's `downloads` and `files`; none if it has neither.
pub(super) fn script(application: &Node) -> Read<Option<ShellScript>> {
    let mut commands = items(application, "downloads").map(download).collect::<Read<Vec<_>>>()?;
    for entry in application.get("files").map(Node::entries).unwrap_or_default() {
        let path = quoted(&format!("./{}", entry.key));
        let content = text(&entry.value)?;
        let mode = if content.starts_with("#!") { 755 } else { 644 };
        commands.push(format!("printf %s {} | install -D -m {mode} /dev/stdin {path}", quoted(&content)));
    }

    Ok((!commands.is_empty()).then_some(ShellScript { commands }))
}

fn download(node: &Node) -> Read<String> {
    let value = |key| text(require(node, key)?);
    let url = quoted(&value("url")?);
    let checksum = value("sha256")?;
    let to = value("to")?;

    let path = quoted(&format!("./{to}"));
    let install = if to.ends_with('/') {
        format!("mkdir -p {path}\ntar -xf {PARTIAL_DOWNLOAD_FILE} --no-same-owner -C {path}")
    } else {
        format!("install -D {PARTIAL_DOWNLOAD_FILE} {path}")
    };
    let commands = format!(
        "python3 -c {} {url} > {PARTIAL_DOWNLOAD_FILE}\n\
         sha256sum --status -c <<< '{checksum}  {PARTIAL_DOWNLOAD_FILE}' || {{ echo {url} does not have the checksum in the \
         manifest >&2; exit 1; }}\n\
         {install}\nrm {PARTIAL_DOWNLOAD_FILE}",
        quoted(FETCH_SCRIPT)
    );

    Ok(match node.get("architecture") {
        Some(architecture) => {
            format!("if [ \"$(uname -m)\" = {} ]; then\n{commands}\nfi", quoted(&text(architecture)?))
        }
        None => commands,
    })
}

/// Makes instances, one-off commands and release commands write the templates first.
pub(super) fn add_templates(application: &Node, spec: &mut VersionSpec) -> Read<()> {
    let Some(templates) = application.get("templates") else {
        return Ok(());
    };

    let mut commands = Vec::new();
    for entry in templates.entries() {
        commands.push(write_template(&entry.key, &text(&entry.value)?));
    }

    for instance_type in spec.instance_types.iter_mut().filter(|instance_type| instance_type.runtime.image().is_none())
    {
        let commands = commands.clone();
        instance_type.startup.insert(0, ShellScript { commands });
    }

    if let Some(release_command) = &mut spec.release
        && !release_command.script.commands.is_empty()
    {
        release_command.script.commands.splice(..0, commands);
    }

    Ok(())
}

/// The command that renders a template to a file. The shell only concatenates literals and values, so nothing in them
/// is executed. Only the file's owner can read it, because it may contain secrets.
fn write_template(path: &str, template: &str) -> String {
    let path = match path.strip_prefix("/tmp/") {
        Some(relative) => format!("\"${{TMPDIR:-/tmp}}\"/{}", quoted(relative)),
        None => quoted(&format!("./{path}")),
    };
    let content: String = parts(template).map(shell_word).collect();
    format!("(text={content}\nprintf %s \"$text\" | install -D -m 600 /dev/stdin {path})")
}

fn shell_word(part: Part<'_>) -> String {
    match part {
        Part::Text(text) => quoted(text),
        Part::Reference { name, modifier } => {
            let (operator, text) = [":-", ":+", ":?", "-", "+", "?"]
                .into_iter()
                .find_map(|operator| Some((operator, modifier.strip_prefix(operator)?)))
                .unwrap_or(("-", ""));
            format!("${{{name}{operator}{}}}", quoted(text))
        }
    }
}
