//! Java: archives built by Maven or Gradle, or classes that need only the standard library.

use common::manifest::runtime;
use common::toolchain::{Tool, range};

use crate::Source;
use crate::languages::version::declared::{self, Declared};
use crate::languages::version::{VersionSource, toolchain};
use crate::pattern::{capture, pattern};
use crate::plan::draft::{Draft, Program};
use crate::plan::rules::Rule;

const VERSION: VersionSource = VersionSource {
    plugin: runtime::JAVA,
    files: &[".java-version"],
    numbers: 1,
};
const GRADLE: [&str; 2] = ["build.gradle", "build.gradle.kts"];
/// Heroku's file for the version of Java.
const PROPERTIES: &str = "system.properties";

/// Adds a Java project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let gradle = gradle_file(source);
    // Mobile applications have such files next to those of another language.
    let is_alone = !source.has("package.json");
    let main = source.paths.iter().filter(|_| is_alone).find(|path| {
        path.ends_with(".java")
            && (source.read)(path).is_some_and(|text| text.contains("void main("))
    });
    let (reason, build, run) = if source.has("pom.xml") {
        let maven = if source.has("mvnw") { "sh mvnw" } else { "mvn" };
        let build = format!("{maven} --batch-mode --no-transfer-progress -DskipTests package");
        (
            "pom.xml",
            build,
            "java $JAVA_OPTS -Dserver.port=$PORT -jar target/*.jar".to_owned(),
        )
    } else if let Some(file) = gradle {
        let (build, run) = gradle_commands(source, file);
        (file, build, run)
    } else if let Some(file) = main {
        let build = "find . -name '*.java' -print0 | xargs -0 javac -d classes".to_owned();
        let text = (source.read)(file).unwrap_or_default();
        (
            file.as_str(),
            build,
            format!("java $JAVA_OPTS -cp classes {}", class(file, &text)),
        )
    } else {
        return false;
    };
    let requested = source.text(PROPERTIES).and_then(|text| {
        let mut lines = text.lines();
        let version = lines.find_map(|line| line.trim().strip_prefix("java.runtime.version"))?;
        Some((
            version.trim_start_matches(['=', ' ']).to_owned(),
            PROPERTIES,
        ))
    });
    let requested = requested.or_else(|| {
        source
            .toolchains
            .and_then(|_| version_of_build(source, reason))
    });
    let requested =
        requested.or_else(|| source.toolchains.and_then(|_| version_of_wrapper(source)));
    // Gradle 9 needs Java 17.
    let is_old = requested
        .as_ref()
        .is_some_and(|(version, _)| ["8", "11"].contains(&&**version));
    draft.language = Some(VERSION.language(source, draft, requested, reason));
    for (program, tool) in [("mvn ", "maven"), ("gradle ", "gradle")] {
        if build.starts_with(program) {
            let implied = (is_old && tool == "gradle").then(|| ("8".to_owned(), reason));
            toolchain::add(
                source,
                draft,
                tool,
                (declared::first(source, tool, &[]).or(implied), reason),
            );
        }
    }
    draft.prepare(build, reason);
    draft.serve(Program::Shell(run), reason);
    true
}

/// The build file of the Gradle project that has the program. With several projects, it may be in a directory.
fn gradle_file<'a>(source: &Source<'a>) -> Option<&'a str> {
    let top = GRADLE.into_iter().find(|file| source.has(file));
    let has_settings = source.has("settings.gradle") || source.has("settings.gradle.kts");
    let has_program = |path: &&String| {
        pattern!(r"^([\w-]+/)?build\.gradle(\.kts)?$").is_match(path)
            && source.text(path).is_some_and(|text| {
                pattern!(r"(?m)springframework\.boot['\x22)]+( version \S+)?\s*$|\bmainClass")
                    .is_match(&text)
            })
    };
    let inner = source
        .paths
        .iter()
        .filter(has_program)
        .min_by_key(|path| path.contains('/'));
    match inner {
        Some(file)
            if has_settings && source.follows(Rule::Workspaces) && !source.has("package.json") =>
        {
            Some(file)
        }
        Some(_) | None => top,
    }
}

/// The commands that build and run a Gradle project.
fn gradle_commands(source: &Source<'_>, file: &str) -> (String, String) {
    let gradle = if source.has("gradlew") {
        "sh gradlew"
    } else {
        "gradle"
    };
    let text = source.text(file).unwrap_or_default();
    let directory = file
        .split_inclusive('/')
        .next()
        .filter(|first| first.ends_with('/'))
        .unwrap_or_default();
    let archive = format!("java $JAVA_OPTS -Dserver.port=$PORT -jar {directory}build/libs/*.jar");
    let (task, run) = if text.contains("springframework.boot") {
        // Spring's build creates a second archive that cannot be run.
        ("bootJar", archive)
    } else if source.follows(Rule::Launchers)
        && pattern!(r"(?m)^\s*application *\{").is_match(&text)
    {
        // Its archive has neither a main class nor the libraries.
        (
            "installDist",
            format!("sh $(ls -d {directory}build/install/*/bin/* | head -n 1)"),
        )
    } else {
        ("assemble", archive)
    };
    (
        format!(
            "{gradle} --no-daemon --console=plain {}{task}",
            directory.replace('/', ":")
        ),
        run,
    )
}

/// The version that Maven or Gradle compiles for. A later Java runs that too, if it has no long support.
fn version_of_build<'a>(source: &Source<'_>, file: &'a str) -> Option<Declared<'a>> {
    let setting = pattern!(
        r#"(?:<(?:java\.version|maven\.compiler\.(?:release|source|target)|release|source)>\s*|JavaLanguageVersion\.of\(|jvmToolchain\(|Compatibility\W+(?:JavaVersion\.VERSION_)?)(?:1[._])?(\d+)"#
    );
    let text = source.text(file)?;
    let version = capture(setting, &text)?;
    let is_long_term = Tool::of_runtime(runtime::JAVA)?
        .support
        .iter()
        .any(|(series, ..)| *series == version);
    let operator = if is_long_term { "" } else { ">=" };
    Some((format!("{operator}{version}"), file))
}

/// The newest Java with long support that runs the project's own Gradle; none if the current one does.
fn version_of_wrapper(source: &Source<'_>) -> Option<Declared<'static>> {
    const WRAPPER: &str = "gradle/wrapper/gradle-wrapper.properties";
    let gradle = range::numbers(capture(
        pattern!(r"/gradle-([\d.]+)-"),
        &source.text(WRAPPER)?,
    )?);
    let mut limits = [([7, 3], "11"), ([8, 5], "17"), ([9, 1], "21")].into_iter();
    let (_, java) =
        limits.find(|(first_of_next, _)| gradle.as_slice() < first_of_next.as_slice())?;
    Some((java.to_owned(), WRAPPER))
}

/// The fully qualified name of the class in a file.
fn class(path: &str, text: &str) -> String {
    let file = path.rsplit('/').next().unwrap_or(path);
    let name = file.strip_suffix(".java").unwrap_or(file);
    let mut lines = text.lines();
    let package = lines.find_map(|line| line.trim().strip_prefix("package ")?.strip_suffix(';'));
    package.map_or_else(
        || name.to_owned(),
        |package| format!("{}.{name}", package.trim()),
    )
}
