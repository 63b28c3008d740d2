//! Prepares a Dockerfile for the BuildKit in Docker's engine: chooses its frontend, and refuses what that lacks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use common::application::image::dockerfile::{Instruction, QUOTES, parse};
use common::application::image::{DOCKER_HUB, RegistryAccess, repository};
use common::instance::Failure;
use common::text::decode_lossy;
use node::registry::RemoteImage;
use serde_json::json;

use super::environment::proxy_key;
use super::{DockerfileBuild, Recipe, Refusal, Variables};
use crate::builds::build::builder::{EngineVersion, FetchedBuilder};
use crate::machine::tools::{find_tool, run_tool};
use crate::sandbox::Mount;

/// The first engine that can keep its layers in containerd, and applies our mirrors.
const OLDEST_ENGINE: EngineVersion = EngineVersion::new(25, 0);
/// The most notices about differences from Docker in one build.
const DIFFERENCES_LISTED: usize = 20;
/// The standard frontend, which turns a Dockerfile into steps. Each engine has a copy from its own time.
const FRONTEND: &str = "docker/dockerfile";
/// The timeout for checking whether the standard frontend can be fetched.
const FRONTEND_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of timeouts after which the registry counts as unreachable, for this build only.
const FRONTEND_ATTEMPTS: usize = 3;
/// The directory of the fetched programs in the sandbox.
const FETCHED_PATH: &str = "/run/paasmaker/builder";
/// The directories in which packages install `docker-buildx`.
const PLUGIN_PATH: &str =
    "/usr/libexec/docker/cli-plugins:/usr/lib/docker/cli-plugins:/usr/local/lib/docker/cli-plugins";

/// The programs of Docker's engine. A daemon that the node runs is never contacted.
#[derive(Debug)]
pub(super) struct Engine {
    version: EngineVersion,
    /// The directory of the programs. `None` means the programs that are installed on the node.
    directory: Option<PathBuf>,
}

/// A flag that older engines lack, or get wrong.
struct NewerFlag {
    /// The first engine that has the flag.
    since: EngineVersion,
    /// True if the standard frontend adds the flag to older engines.
    is_in_frontend: bool,
    alternative: &'static str,
}

impl NewerFlag {
    fn find(flag: &str) -> Option<Self> {
        let flag = flag.replace(QUOTES, "").to_ascii_lowercase();
        let (name, value) = flag.split_once('=').unwrap_or((&flag, ""));
        let has_variable = value.split(',').any(|option| option.starts_with("env="));
        let (since, is_in_frontend, alternative) = match name {
            "--exclude" => (EngineVersion::new(29, 0), true, "list the files in .dockerignore"),
            "--parents" => (EngineVersion::new(29, 0), true, "copy each directory by itself"),
            "--unpack" => (EngineVersion::new(29, 0), true, "unpack the archive with RUN"),
            "--mount" if has_variable => {
                (EngineVersion::new(28, 0), true, "read the secret from its file in /run/secrets")
            }
            // Older engines ignore a mode with letters or a variable, and give new directories the mode 755.
            "--chmod" if value.trim_start_matches('0') != "755" => {
                (EngineVersion::FULL_CHMOD, false, "let the node fetch a newer BuildKit, or use `RUN chmod`")
            }
            _ => return None,
        };
        Some(Self { since, is_in_frontend, alternative })
    }
}

impl Engine {
    pub(super) fn fetched(builder: &FetchedBuilder) -> Self {
        Self { version: builder.version, directory: Some(builder.directory.clone()) }
    }

    /// The node's own programs, if they are complete and new enough.
    pub(super) async fn installed() -> Option<Self> {
        find_tool("containerd")?;
        PLUGIN_PATH.split(':').find(|path| Path::new(path).join("docker-buildx").exists())?;
        let output = host::blocking(|| run_tool("dockerd", &["--version"], "")).await.ok()?;
        let version = EngineVersion::parse(output.strip_prefix("Docker version ")?)?;
        (version >= OLDEST_ENGINE).then_some(Self { version, directory: None })
    }

    pub(super) async fn recipe(&self, build: &DockerfileBuild<'_>, dockerfile: &[u8]) -> Result<Recipe, Failure> {
        let instructions = parse(&decode_lossy(dockerfile));
        let (dockerfile, named_frontend) = normalize(dockerfile, &instructions);
        let converted = instructions.iter().filter(|instruction| copies_windows_lines(instruction));
        let differences = converted.map(|instruction| {
            let difference = "the file gets Unix line endings, although Docker would keep those of Windows";
            format!("{}:{}: {difference}", build.file, instruction.line)
        });
        let mut notices: Vec<String> = differences.take(DIFFERENCES_LISTED).collect();

        let is_built_in = self.check(&instructions, None).is_ok();
        let mut frontend = named_frontend.or_else(|| (!is_built_in).then(|| format!("{FRONTEND}:1")));
        if let Some(name) = &frontend
            && is_standard(name)
            && !can_fetch(name, build.registries).await
        {
            let major = self.version.major;
            notices.push(format!("could not fetch {name}, so the frontend of Docker {major} reads {}", build.file));
            frontend = None;
        }
        self.check(&instructions, frontend.as_deref()).map_err(|refusal| build.refused(&refusal))?;

        // Like Docker's daemon, the engine pulls through the machine's proxy. Steps get the application's proxy.
        let mut variables: Variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .filter(|(name, _)| proxy_key(name).is_some())
            .collect();
        variables.extend([
            ("PM_PROGRAMS".to_owned(), format!("{FETCHED_PATH}/bin:{PLUGIN_PATH}")),
            ("PM_ENGINE".to_owned(), self.version.major.to_string()),
            ("PM_MIRRORS".to_owned(), mirrors(build.registries)),
        ]);
        variables.extend(frontend.map(|name| ("PM_VALUE_BUILDKIT_SYNTAX".to_owned(), name)));

        Ok(Recipe {
            dockerfile,
            programs: self.directory.as_ref().map(|directory| Mount::read(directory, FETCHED_PATH)),
            variables,
            notices,
        })
    }

    /// Refuses the first flag that neither this engine nor the frontend has.
    fn check(&self, instructions: &[Instruction], frontend: Option<&str>) -> Result<(), Refusal> {
        let flags =
            instructions.iter().flat_map(|instruction| instruction.flags.iter().map(|flag| (instruction.line, flag)));
        for (line, flag) in flags {
            let Some(newer) = NewerFlag::find(flag) else { continue };
            let frontend_has_flag = newer.is_in_frontend && frontend.is_some();
            if self.version >= newer.since || frontend_has_flag {
                continue;
            }

            let cause = if newer.is_in_frontend {
                format!(", and the newer frontend {FRONTEND} could not be fetched")
            } else {
                String::new()
            };
            let NewerFlag { since, alternative, .. } = newer;
            let reason = format!(
                "`{flag}` needs Docker {since}, but the builder is Docker {}{cause}: {alternative}",
                self.version
            );
            return Err(Refusal { line, reason });
        }
        Ok(())
    }
}

/// True if an instruction creates a file from a here-document whose lines end as on Windows.
fn copies_windows_lines(instruction: &Instruction) -> bool {
    !instruction.documents.is_empty() && instruction.name != "RUN" && instruction.original.ends_with("\r\n")
}

/// The file that the built-in frontend can read, with the same line numbers, and the frontend that it named.
/// It works on bytes, because Docker accepts any encoding in comments.
fn normalize(dockerfile: &[u8], instructions: &[Instruction]) -> (Vec<u8>, Option<String>) {
    let mut lines: Vec<Vec<u8>> = dockerfile
        .split_inclusive(|byte| *byte == b'\n')
        .map(|line| line.strip_suffix(b"\r\n").or_else(|| line.strip_suffix(b"\n")).unwrap_or(line).to_vec())
        .collect();
    for instruction in instructions.iter().filter(|instruction| !instruction.documents.is_empty()) {
        for line in lines.iter_mut().skip(instruction.line - 1).take(instruction.original.lines().count()) {
            for document in &instruction.documents {
                remove_space(line, &document.word);
            }
        }
    }

    let text = decode_lossy(dockerfile);
    let directives: Vec<_> = text.lines().map_while(directive).collect();
    let syntax = directives.iter().find(|(key, _)| key == "syntax");
    // The built-in frontend stops reading directives at a comment, and at `check`.
    let kept_directives =
        ["escape", "check"].into_iter().flat_map(|wanted| directives.iter().filter(move |(key, _)| key == wanted));
    let mut header = kept_directives.map(|(key, value)| format!("# {key}={value}").into_bytes());
    lines[..directives.len()].fill_with(|| header.next().unwrap_or_else(|| b"#".to_vec()));

    let mut normalized = lines.join(&b'\n');
    normalized.push(b'\n');
    (normalized, syntax.map(|(_, value)| (*value).to_owned()))
}

/// Removes the space from a word such as `<< EOF` in a line. Only newer frontends accept it.
fn remove_space(line: &mut Vec<u8>, word: &str) {
    let Some((operator, name)) = word.split_once(' ') else { return };
    if !operator.ends_with(['<', '-']) {
        return;
    }

    if let Some(start) = line.windows(word.len()).position(|window| window == word.as_bytes()) {
        line.drain(start + operator.len()..start + word.len() - name.trim_start().len());
    }
}

/// The key and the value of a line such as `# syntax=docker/dockerfile:1`.
fn directive(line: &str) -> Option<(String, &str)> {
    let (key, value) = line.trim_start().strip_prefix('#')?.split_once('=')?;
    let key = key.trim().to_ascii_lowercase();
    ["syntax", "escape", "check"].contains(&key.as_str()).then(|| (key, value.trim()))
}

fn is_standard(frontend: &str) -> bool {
    let name = repository(frontend).trim_start_matches(&format!("{DOCKER_HUB}/"));
    name.trim_end_matches("-upstream") == FRONTEND
}

async fn can_fetch(name: &str, registries: &[RegistryAccess]) -> bool {
    let ask = || async move {
        let image = RemoteImage::new(name, registries)?;
        let digest = image.digest().await?;
        // A pinned name has its digest without a request. For other names, the manifest would count as one more pull.
        if name.contains('@') { image.manifest(&digest).await.map(drop) } else { Ok(()) }
    };

    for _ in 0..FRONTEND_ATTEMPTS {
        if let Ok(answer) = tokio::time::timeout(FRONTEND_TIMEOUT, Box::pin(ask())).await {
            return answer.is_ok();
        }
    }
    false
}

/// The mirrors as a source policy, because the engine's own setting covers only Docker Hub, and no login.
fn mirrors(registries: &[RegistryAccess]) -> String {
    let rules = registries.iter().filter(|access| access.host() != access.registry).map(|access| {
        json!({
            "action": "CONVERT",
            "selector": { "identifier": format!("docker-image://{}/*", access.registry) },
            "updates": { "identifier": format!("docker-image://{}/${{1}}", access.host()) },
        })
    });
    json!({ "rules": rules.collect::<Vec<_>>() }).to_string()
}

/// Moves BuildKit's error and its line into the message, so that the output ends with the step's own words.
pub(super) fn explain(mut failure: Failure, file: &str) -> Failure {
    let output = format!("\n{}", failure.output_tail);
    let Some((before, error)) = output.rsplit_once("\nERROR: failed to ") else {
        return failure;
    };
    let error = error.trim().trim_start_matches("build: failed to ").trim_start_matches("solve: ");

    let (before, place) = match before.rsplit_once("\nDockerfile:") {
        Some((before, line)) if line.parse::<usize>().is_ok() => (before, format!("{file}:{line}")),
        Some(_) | None => (before, file.to_owned()),
    };

    failure.message = format!("{place}: {error}");
    before.trim_start().clone_into(&mut failure.output_tail);
    failure
}

#[cfg(test)]
mod tests {
    use common::instance::FailureCode;

    use super::*;

    #[test]
    fn newer_flag_is_refused_with_its_line_unless_the_engine_or_a_frontend_has_it() {
        let refused_lines = |instruction: &str| {
            let instructions = parse(&format!("FROM base\n\n{instruction} a b"));
            [(26, None), (26, Some(FRONTEND)), (29, None)].map(|(major, frontend)| {
                let engine = Engine { version: EngineVersion::new(major, 0), directory: None };
                engine.check(&instructions, frontend).err().map(|refusal| refusal.line)
            })
        };

        for instruction in ["COPY --exclude=*.md", "copy --parents", "RUN --mount=type=secret,env=A"] {
            assert_eq!(refused_lines(instruction), [Some(3), None, None], "{instruction}");
        }
        for instruction in ["ONBUILD COPY --chmod=+x", "ADD --chmod=750", "COPY --chmod=$MODE"] {
            assert_eq!(refused_lines(instruction), [Some(3), Some(3), None], "{instruction}");
        }
        assert_eq!(refused_lines("COPY --chmod=\"0755\" --link"), [None; 3]);
        assert_eq!(refused_lines("RUN tar --exclude=x"), [None; 3]);
    }

    #[test]
    fn named_frontend_leaves_the_text_and_the_lines_keep_their_numbers() {
        let text =
            "# SYNTAX = docker/dockerfile:1\r\n#check=skip=all\n#escape=`\nFROM a\nRUN cat << 'E F'\r\n<< 'E F'\nE F";

        let (normalized, frontend) = normalize(text.as_bytes(), &parse(text));

        assert_eq!(normalized, b"# escape=`\n# check=skip=all\n#\nFROM a\nRUN cat <<'E F'\n<< 'E F'\nE F\n");
        assert!(is_standard(&frontend.unwrap()) && !is_standard("acme/dockerfile:1"));
        assert_eq!(normalize(b"# comment\n# syntax=late\n", &[]).1, None);
    }

    #[test]
    fn bytes_of_another_encoding_reach_the_builder_unchanged() {
        let dockerfile = b"FROM a\nRUN echo \xfc; cat << END\n\xdf\nEND\n";

        let (normalized, _) = normalize(dockerfile, &parse(&decode_lossy(dockerfile)));

        assert_eq!(normalized, b"FROM a\nRUN echo \xfc; cat <<END\n\xdf\nEND\n");
    }

    #[test]
    fn failure_names_the_line_and_ends_with_the_output_of_its_step() {
        let mut failure = Failure::new(FailureCode::PrepareFailed, "the script exited with code 1");
        failure.output_tail = "ERROR: no such package\nDockerfile:7\nERROR: failed to solve: exit code: 3\n".to_owned();

        let failure = explain(failure, "docker/web");

        assert_eq!(failure.message, "docker/web:7: exit code: 3");
        assert_eq!(failure.output_tail, "ERROR: no such package");
    }
}
