//! Rewrites the instructions that old versions of `buildah` lack. Equal input gives equal output, and the text of a
//! here-document or its digest is part of its instruction, so the layer cache works as in Docker.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use common::application::image::dockerfile::{HereDocument, Instruction, QUOTES, parse, split_word, template, words};
use common::application::image::interpolation::interpolate;
use common::digest::Digest;

use crate::builds::build::dockerfile::{Refusal, SCRIPT, Variables};

/// The name of the build context with the here-documents, as in `buildah.sh`.
const CONTEXT_NAME: &str = "pm-here-documents";

/// Flags that only tune Docker's cache or its health checks, or that name the network which builds have anyway.
const DROPPED_FLAGS: [&str; 4] = ["--link", "--start-interval", "--network=default", "--network=host"];

/// The advice for an instruction that this node cannot build.
const ALTERNATIVES_ADVICE: &str =
    "do without it, let the node fetch BuildKit, or build the image elsewhere and deploy it from a registry";

/// Flags that cannot be rewritten, and the minor version of buildah that first supports each.
const NEWER_FLAGS: [(&str, u32); 4] = [("--network", 30), ("--checksum", 33), ("--exclude", 38), ("--parents", 40)];

/// The minor version of buildah that first supports `RUN --mount=type=secret,env=NAME`.
const SECRET_VARIABLES_VERSION: u32 = 44;

/// The minor version of buildah that first keeps the changes that `RUN` makes to a volume.
const VOLUME_CHANGES_VERSION: u32 = 37;

/// The version of buildah in Debian 12. It lacks further features, whose first versions are not known here.
const OLDEST_VERSION: u32 = 28;

/// The entry for the working directory among the variables. No variable has this name.
pub(super) const WORKING_DIRECTORY: &str = "=directory";

/// The most text that variables may produce in one file, because each `ENV A=$A$A` doubles it.
const EXPANDED_MAX_BYTES: usize = 16 << 20;

/// The memory that a variable takes besides its text.
const VARIABLE_BYTES: usize = 64;

/// The inputs of a rewrite, other than the Dockerfile.
#[derive(Debug, Default)]
pub(super) struct BuildInputs {
    /// The minor version of buildah.
    pub(super) version: u32,
    pub(super) architecture: String,
    /// The build arguments.
    pub(super) arguments: Variables,
    /// The stage to build; empty for the last one.
    pub(super) target: String,
    /// The variables of base images, as far as they are known.
    pub(super) images: BTreeMap<String, Variables>,
}

/// A rewritten Dockerfile.
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    pub(super) text: String,
    /// The files of the second build context, by their paths.
    pub(super) documents: BTreeMap<String, String>,
    /// Base images whose variables a here-document may use. Rewrite the file again with them.
    pub(super) needed_images: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct Stage {
    variables: Variables,
    /// The stage's base image, if that image's variables are unknown.
    unknown_image: Option<String>,
    /// True once the stage has used a variable that the Dockerfile does not set.
    has_unknown_variable: bool,
    /// True if a here-document may depend on such a variable.
    needs_image: bool,
    /// True if a variable has a pattern, so that its value is not known here.
    has_pattern: bool,
    /// The stages that it starts from, copies from, or mounts.
    uses: Vec<usize>,
    refusal: Option<Refusal>,
    /// The names of its own `ARG`s.
    arguments: BTreeSet<String>,
    /// The `ARG`s of its parent stages, which buildah leaves empty.
    lost_arguments: BTreeSet<String>,
    volumes: Vec<String>,
}

struct Rewriter<'a> {
    inputs: &'a BuildInputs,
    output: Rewritten,
    /// The finished stages. The first has the arguments before any `FROM`.
    earlier: Vec<Stage>,
    /// The indexes of the stages, by name and by number.
    indexes: BTreeMap<String, usize>,
    stage: Stage,
    expanded_bytes: usize,
}

/// Rewrites a Dockerfile. Like Docker, this ignores faults in stages that the target does not need.
pub(super) fn rewrite(file: &str, inputs: &BuildInputs) -> Result<Rewritten, Refusal> {
    let mut rewriter = Rewriter {
        inputs,
        output: Rewritten::default(),
        earlier: Vec::new(),
        indexes: BTreeMap::new(),
        stage: Stage::default(),
        expanded_bytes: 0,
    };

    let architecture = &inputs.architecture;
    let platform = format!("linux/{}", inputs.architecture);
    for (name, value) in [("OS", "linux"), ("ARCH", architecture), ("PLATFORM", &platform)] {
        let pairs = ["TARGET", "BUILD"].map(|side| (format!("{side}{name}"), value.to_owned()));
        rewriter.stage.variables.extend(pairs);
    }

    for instruction in parse(file) {
        rewriter.add(&instruction)?;
    }

    let mut stages = rewriter.earlier;
    let mut output = rewriter.output;
    let target = rewriter.indexes.get(&inputs.target.to_lowercase());
    let mut needed_stages = vec![target.copied().unwrap_or(stages.len())];
    stages.push(rewriter.stage);

    while let Some(stage) = needed_stages.pop().map(|index| std::mem::take(&mut stages[index])) {
        if let Some(refusal) = stage.refusal {
            return Err(refusal);
        }
        if stage.needs_image {
            output.needed_images.extend(stage.unknown_image);
        }
        needed_stages.extend(stage.uses);
    }
    Ok(output)
}

impl Rewriter<'_> {
    fn add(&mut self, instruction: &Instruction) -> Result<(), Refusal> {
        let name = instruction.name.as_str();
        let arguments = &instruction.arguments;
        let line = instruction.line;
        let refusal = |reason| Refusal { line, reason };
        if let Some(unclosed) = instruction.documents.iter().find(|document| document.text.is_none()) {
            let reason = format!("the here-document has no closing line `{}`", unclosed.delimiter);
            return Err(refusal(reason));
        }

        self.refuse_wrong_results(instruction);
        let mut resolved_arguments = None;
        match name {
            _ if !instruction.prefix.is_empty() => {}
            "FROM" => resolved_arguments = self.begin_stage(arguments),
            "ARG" | "ENV" => {
                if has_pattern(&template(arguments, QUOTES)) {
                    self.stage.has_pattern = true;
                    self.refuse_on_oldest(line, "a pattern such as `${NAME%suffix}`");
                }
                self.set_variables(name, arguments);
            }
            "WORKDIR" => {
                let path = self.expand(&template(arguments, QUOTES));
                if let Some(path) = self.absolute_path(&path) {
                    self.stage.variables.insert(WORKING_DIRECTORY.to_owned(), path);
                }
            }
            _ => {}
        }

        let flags = self.kept_flags(instruction);
        let arguments = resolved_arguments.as_deref().unwrap_or(arguments);
        let lines = match name {
            _ if instruction.documents.is_empty() => vec![format!("{name}{flags} {arguments}")],
            "RUN" => vec![format!("RUN{flags} {}", self.rewrite_run(instruction))],
            _ => self.rewrite_copy(instruction, &flags),
        };

        self.output.text.push_str(&instruction.comments);
        if resolved_arguments.is_none() && instruction.documents.is_empty() && words(&flags).eq(&instruction.flags) {
            self.output.text.push_str(&instruction.original);
        } else {
            let lines = lines.iter().flat_map(|line| [instruction.prefix, line, "\n"]);
            self.output.text.extend(lines);
        }

        if self.expanded_bytes > EXPANDED_MAX_BYTES {
            let limit = common::size::ByteSize(EXPANDED_MAX_BYTES as u64);
            return Err(refusal(format!("the variables expand to more than {limit}")));
        }
        Ok(())
    }

    /// Refuses what buildah would build without an error, but not as Docker does.
    fn refuse_wrong_results(&mut self, instruction: &Instruction) {
        let stage = &mut self.stage;
        let name = instruction.name.as_str();
        // We expand the here-documents of COPY ourselves.
        let scripts = if name == "RUN" { &instruction.documents[..] } else { &[] };
        let documents = scripts.iter().filter_map(|document| document.text.as_deref());
        let text = documents.fold(instruction.arguments.clone(), |text, document| text + "\n" + document);

        let mut paths = text
            .split(|character: char| character.is_whitespace() || "[]\"',;>".contains(character))
            .filter(|word| word.starts_with('/'));
        let mut variables = text.split('$').skip(1).filter_map(|rest| {
            rest.trim_start_matches('{')
                .split(|character: char| !character.is_alphanumeric() && character != '_')
                .next()
        });
        let is_writable = |flag: &String| {
            !flag.contains("type=cache") && flag.split([',', '=']).any(|word| ["rw", "readwrite"].contains(&word))
        };

        let fault = match name {
            "VOLUME" => return stage.volumes.extend(paths.map(str::to_owned)),
            "FROM" | "CMD" | "ENTRYPOINT" | "HEALTHCHECK" => return,
            "RUN"
                if self.inputs.version < VOLUME_CHANGES_VERSION
                    && paths.any(|path| stage.volumes.iter().any(|volume| Path::new(path).starts_with(volume))) =>
            {
                "drops changes to a directory after its VOLUME: move VOLUME to the end"
            }
            "RUN" if instruction.flags.iter().any(is_writable) => "lets a writable mount change its source: use COPY",
            _ if variables.any(|name| stage.lost_arguments.contains(name) && stage.variables.contains_key(name)) => {
                "forgets the ARG of a parent stage: repeat it in this stage"
            }
            _ => return,
        };
        self.refuse(instruction.line, format!("buildah on this node {fault}"));
    }

    fn refuse(&mut self, line: usize, reason: String) {
        self.stage.refusal.get_or_insert(Refusal { line, reason });
    }

    fn refuse_on_oldest(&mut self, line: usize, feature: &str) {
        let installed = self.inputs.version;
        if installed <= OLDEST_VERSION {
            let reason =
                format!("buildah 1.{installed} on this node does not support {feature}: {ALTERNATIVES_ADVICE}");
            self.refuse(line, reason);
        }
    }

    /// A path in the working directory; none if that directory comes from a base image that is not known yet.
    fn absolute_path(&mut self, path: &str) -> Option<String> {
        let directory = self.stage.variables.get(WORKING_DIRECTORY);
        if directory.is_none() && self.stage.unknown_image.is_some() && !path.starts_with('/') {
            return None;
        }

        let path = Path::new("/").join(directory.map_or("", String::as_str)).join(path);
        self.expanded_bytes += path.as_os_str().len();
        Some(path.components().collect::<PathBuf>().display().to_string())
    }

    /// The options of a `--mount`. Buildah wants an absolute target. It also hangs on locks, which it does not need,
    /// because it runs one step at a time.
    fn rewrite_mount(&mut self, options: &str) -> String {
        let options = options.split(',').map(|option| match option.split_once('=') {
            Some(("sharing", _)) => "sharing=shared".to_owned(),
            Some((key @ ("target" | "dst" | "destination"), path)) if !path.starts_with(['/', '$', '"', '\'']) => {
                let absolute = self.absolute_path(path);
                self.stage.needs_image |= absolute.is_none() || self.stage.has_unknown_variable;
                format!("{key}={}", absolute.as_deref().unwrap_or(path))
            }
            _ => option.to_owned(),
        });
        options.collect::<Vec<_>>().join(",")
    }

    /// Returns new arguments if a variable names an earlier stage, which old versions of buildah would skip as unused.
    fn begin_stage(&mut self, arguments: &str) -> Option<String> {
        self.earlier.push(std::mem::take(&mut self.stage));
        let mut words = words(arguments);
        let written_base = words.next().unwrap_or_default();
        let base = self.with_global_arguments(written_base);

        let mut resolved_arguments = None;
        if let Some(&index) = self.indexes.get(&base.to_lowercase()) {
            resolved_arguments = written_base.contains('$').then(|| arguments.replacen(written_base, &base, 1));
            let parent = &self.earlier[index];
            self.stage = Stage {
                variables: parent.variables.clone(),
                unknown_image: parent.unknown_image.clone(),
                has_unknown_variable: parent.has_unknown_variable,
                has_pattern: parent.has_pattern,
                uses: vec![index],
                lost_arguments: &parent.arguments | &parent.lost_arguments,
                volumes: parent.volumes.clone(),
                ..Stage::default()
            };
        } else if let Some(variables) = self.inputs.images.get(&base) {
            self.stage.variables.clone_from(variables);
        } else if base != "scratch" {
            self.stage.unknown_image = Some(base);
        }

        let sizes = self.stage.variables.iter().map(|(name, value)| name.len() + value.len() + VARIABLE_BYTES);
        self.expanded_bytes += sizes.sum::<usize>();
        let index = self.earlier.len();
        let names = words.nth(1).map(str::to_lowercase).into_iter().chain([(index - 1).to_string()]);
        self.indexes.extend(names.map(|name| (name, index)));
        resolved_arguments
    }

    fn with_global_arguments(&mut self, word: &str) -> String {
        let globals = &self.earlier.first().unwrap_or(&self.stage).variables;
        if self.expanded_bytes > EXPANDED_MAX_BYTES {
            return String::new();
        }
        let text = interpolate(&template(word, QUOTES), &|name| globals.get(name).cloned()).text;
        self.expanded_bytes += text.len();
        text
    }

    fn set_variables(&mut self, instruction: &str, arguments: &str) {
        let (first, rest) = split_word(arguments);
        let pairs = if instruction == "ENV" && !first.contains('=') {
            vec![(first, Some(rest))]
        } else {
            let split = |word| str::split_once(word, '=').map_or((word, None), |(name, value)| (name, Some(value)));
            words(arguments).map(split).collect()
        };

        // All values see the variables as they were before the instruction.
        let is_argument = instruction == "ARG";
        let mut values = Vec::new();
        for (name, written) in pairs {
            self.stage.lost_arguments.remove(name);
            self.stage.arguments.remove(name);
            if is_argument {
                self.stage.arguments.insert(name.to_owned());
            }

            let given = if is_argument { self.inputs.arguments.get(name) } else { None };
            let global =
                if written.is_none() { self.earlier.first().and_then(|first| first.variables.get(name)) } else { None };
            let value = match (given.or(global), written) {
                (Some(value), _) => {
                    self.expanded_bytes += value.len();
                    (self.expanded_bytes <= EXPANDED_MAX_BYTES).then(|| value.clone())
                }
                (None, written) => written.map(|written| self.expand(&template(written, QUOTES))),
            };
            values.extend(value.map(|value| (name.to_owned(), value)));
        }
        self.stage.variables.extend(values);
    }

    fn expand(&mut self, template: &str) -> String {
        if self.expanded_bytes > EXPANDED_MAX_BYTES {
            return String::new();
        }

        let has_unknown_variable = Cell::new(false);
        let value_of = |name: &str| {
            let value = self.stage.variables.get(name).cloned();
            if value.is_none() && name != "_" {
                has_unknown_variable.set(true);
            }
            value
        };
        let text = interpolate(template, &value_of).text;

        self.stage.has_unknown_variable |= has_unknown_variable.get();
        self.expanded_bytes += text.len();
        text
    }

    /// The flags that buildah gets, each after a space. Records the stages that they name, and what is too new.
    fn kept_flags(&mut self, instruction: &Instruction) -> String {
        let mut flags = String::new();
        for flag in &instruction.flags {
            let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
            if DROPPED_FLAGS.contains(&name) || DROPPED_FLAGS.contains(&flag.as_str()) {
                continue;
            }

            if name == "--mount" {
                flags.extend([" --mount=", &self.rewrite_mount(value)]);
            } else {
                flags.extend([" ", flag]);
            }

            if ["--keep-git-dir", "--unpack"].contains(&name) {
                self.refuse_on_oldest(instruction.line, &format!("`{flag}`"));
            }
            if name == "--chmod" && value.contains(['+', '-', '=']) && !value.contains('$') {
                self.refuse(instruction.line, format!("buildah lacks `{flag}`: use a number such as 755"));
            }

            let option = |key| value.split(',').find_map(|option| option.strip_prefix(key));
            let source_stage = if name == "--from" { Some(value) } else { option("from=") };
            if let Some(stage) = source_stage {
                let stage = self.with_global_arguments(stage).to_lowercase();
                self.stage.uses.extend(self.indexes.get(&stage));
            }

            let secret_flag =
                option("env=").is_some().then_some(("--mount=type=secret,env=…", SECRET_VARIABLES_VERSION));
            let newer_flag = NEWER_FLAGS.into_iter().find(|(newer, _)| *newer == name).or(secret_flag);
            let installed = self.inputs.version;
            if let Some((flag, needed)) = newer_flag
                && needed > installed
            {
                let reason = format!(
                    "`{} {flag}` needs buildah 1.{needed}, but this node has 1.{installed}: {ALTERNATIVES_ADVICE}",
                    instruction.name
                );
                self.refuse(instruction.line, reason);
            }
        }
        flags
    }

    /// The command of a `RUN`, on one line. It stays in the shell form, so that the image's `SHELL` runs it.
    fn rewrite_run(&mut self, instruction: &Instruction) -> String {
        let mut script = instruction.arguments.clone();
        match &instruction.documents[..] {
            [only] if only.word == script => {
                script = only.text.clone().unwrap_or_default();
                if script.starts_with("#!") {
                    let path = self.store(SCRIPT, script);
                    return format!(
                        "--mount=type=bind,from={CONTEXT_NAME},source={path},target=/.here-document /.here-document"
                    );
                }
            }
            documents => script.extend(
                documents
                    .iter()
                    .flat_map(|document| ["\n", document.text.as_deref().unwrap_or_default(), &document.delimiter]),
            ),
        }

        // Newer versions of buildah would take `<<` for another here-document.
        let escapes = [("\\", r"\\"), ("\n", r"\n"), ("'", r"'\''"), ("<<", r"\0074\0074")];
        let escaped = escapes.iter().fold(script, |text, (from, to)| text.replace(from, to));
        format!("eval \"$(printf %b '{escaped}')\"")
    }

    /// The instructions for a `COPY` or `ADD`: one for its ordinary sources, and one for each here-document.
    fn rewrite_copy(&mut self, instruction: &Instruction, flags: &str) -> Vec<String> {
        let mut sources: Vec<_> = words(&instruction.arguments).collect();
        let destination = sources.pop().unwrap_or_default();
        sources.retain(|word| !word.starts_with("<<"));

        let mut lines = Vec::new();
        if !sources.is_empty() {
            lines.push(format!("{}{flags} {} {destination}", instruction.name, sources.join(" ")));
        }

        // A later `--chown` wins.
        let mut document_flags = vec!["--chown=0:0"];
        document_flags.extend(words(flags).filter(|flag| flag.starts_with("--chown=") || flag.starts_with("--chmod=")));
        for document in &instruction.documents {
            let is_special = |character: char| !character.is_alphanumeric() && !"._-+@".contains(character);
            let text = self.document_content(document, instruction.line);
            let path = self.store(&document.delimiter.replace(is_special, "_"), text);
            lines.push(format!("COPY --from={CONTEXT_NAME} {} {path} {destination}", document_flags.join(" ")));
        }
        lines
    }

    /// The file that a here-document becomes. Variables are expanded, unless its delimiter is quoted.
    fn document_content(&mut self, document: &HereDocument, line: usize) -> String {
        let text = document.text.as_deref().unwrap_or_default();
        if document.word.contains(QUOTES) {
            return text.to_owned();
        }

        let template = template(text, &[]);
        let has_references = template.replace("$$", "").contains('$');
        let may_use_pattern = has_references && self.stage.has_pattern;
        if has_pattern(&template) || may_use_pattern {
            let reason =
                "a here-document of COPY cannot use patterns such as `${NAME%suffix}`: write the file with RUN";
            self.refuse(line, reason.to_owned());
        }

        let content = template.split_inclusive('\n').map(|line| self.expand(line)).collect();
        self.stage.needs_image |= self.stage.has_unknown_variable && has_references;

        let first_character_of =
            |name: &str| self.stage.variables.get(name).map(|value| value.chars().take(1).collect());
        let mut missing = template.lines().flat_map(|line| interpolate(line, &first_character_of).required);
        if self.stage.unknown_image.is_none() && missing.next().is_some() {
            self.refuse(line, "the here-document requires a variable that is not set".to_owned());
        }
        content
    }

    fn store(&mut self, name: &str, text: String) -> String {
        let path = format!("{}/{name}", Digest::of(text.as_bytes()));
        self.output.documents.insert(path.clone(), text);
        path
    }
}

/// True if a template removes or replaces a pattern in a variable.
fn has_pattern(template: &str) -> bool {
    let is_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let references = template.replace("$$", "");
    references.split("${").skip(1).any(|rest| rest.trim_start_matches(is_name).starts_with(['#', '%', '/']))
}
