//! Java: archives built by Maven or Gradle, or classes that need only the standard library.

use common::manifest::runtime;
use common::pattern::{capture, pattern};
use common::toolchain::{Tool, range};

use crate::draft::{Draft, Program};
use crate::languages::version::declared::{self, Declared};
use crate::languages::version::{VersionSource, toolchain};
use crate::source::Source;

const VERSION_SOURCE: VersionSource = VersionSource { plugin: runtime::JAVA, files: &[".java-version"], numbers: 1 };
const GRADLE_FILES: [&str; 2] = ["build.gradle", "build.gradle.kts"];
/// Heroku's file for the version of Java.
const PROPERTIES_FILE: &str = "system.properties";

/// The way in which a project is built.
#[derive(Clone, Copy)]
enum Build {
    Maven,
    Gradle,
    Javac,
}

/// The build of a Java project, and its build file or its main class.
fn detect<'a>(source: &Source<'a>) -> Option<(Build, &'a str)> {
    let is_main =
        |path: &&String| path.ends_with(".java") && (source.read)(path).is_some_and(|text| text.contains("void main("));
    if source.has("pom.xml") {
        Some((Build::Maven, "pom.xml"))
    } else if let Some(file) = gradle_file(source) {
        Some((Build::Gradle, file))
    } else if source.has("package.json") {
        // Mobile applications have Java's files next to those of another language.
        None
    } else {
        Some((Build::Javac, source.paths.iter().find(is_main)?))
    }
}

/// The version of Java that Heroku's file or the build asks for.
fn requested_version<'a>(source: &Source<'_>, build_file: &'a str) -> Option<Declared<'a>> {
    let properties = source.text(PROPERTIES_FILE).unwrap_or_default();
    if let Some(value) = properties.lines().map(str::trim).find_map(|line| line.strip_prefix("java.runtime.version")) {
        return Some((value.trim_start_matches(['=', ' ']).to_owned(), PROPERTIES_FILE));
    }

    // The build files and the wrapper count only if there are toolchains.
    source.toolchains?;
    version_of_build(source, build_file).or_else(|| version_of_wrapper(source))
}

/// Adds a Java project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some((kind, reason)) = detect(source) else {
        return false;
    };

    let maven = if source.has("mvnw") { "sh mvnw" } else { "mvn" };
    let JavaCommands { build, run } = match kind {
        Build::Maven => JavaCommands {
            build: format!("{maven} --batch-mode --no-transfer-progress -DskipTests package"),
            run: "java $JAVA_OPTS -Dserver.port=$PORT -jar target/*.jar".to_owned(),
        },
        Build::Gradle => gradle_commands(source, reason),
        Build::Javac => JavaCommands {
            build: "find . -name '*.java' -print0 | xargs -0 javac -d classes".to_owned(),
            run: format!("java $JAVA_OPTS -cp classes {}", class(source, reason)),
        },
    };

    let requested = requested_version(source, reason);
    // Gradle 9 needs Java 17.
    let is_old = requested.as_ref().is_some_and(|(version, _)| ["8", "11"].contains(&&**version));
    draft.language = Some(VERSION_SOURCE.language(source, draft, requested, reason));
    for (program, tool) in [("mvn ", "maven"), ("gradle ", "gradle")] {
        if build.starts_with(program) {
            let implied = (is_old && tool == "gradle").then(|| ("8".to_owned(), reason));
            let declared = declared::first(source, tool, &[]).or(implied);
            toolchain::add(source, draft, tool, declared, reason);
        }
    }

    draft.prepare(build, reason);
    draft.serve(Program::Shell(run), reason);
    true
}

/// The build file of the Gradle project that has the program. With several projects, it may be in a directory.
fn gradle_file<'a>(source: &Source<'a>) -> Option<&'a str> {
    let top = GRADLE_FILES.into_iter().find(|file| source.has(file));
    let has_settings = source.has("settings.gradle") || source.has("settings.gradle.kts");
    if !has_settings || source.has("package.json") {
        return top;
    }

    let has_program = |path: &&String| {
        pattern!(r"^([\w-]+/)?build\.gradle(\.kts)?$").is_match(path)
            && source.text(path).is_some_and(|text| {
                pattern!(r"(?m)springframework\.boot['\x22)]+( version \S+)?\s*$|\bmainClass").is_match(&text)
            })
    };
    source.paths.iter().filter(has_program).map(String::as_str).min_by_key(|path| path.contains('/')).or(top)
}

/// The commands that build and run a project.
struct JavaCommands {
    build: String,
    run: String,
}

fn gradle_commands(source: &Source<'_>, file: &str) -> JavaCommands {
    let gradle = if source.has("gradlew") { "sh gradlew" } else { "gradle" };
    let text = source.text(file).unwrap_or_default();
    let directory = file.trim_end_matches(|character| character != '/');
    let archive = format!("java $JAVA_OPTS -Dserver.port=$PORT -jar {directory}build/libs/*.jar");

    let (task, run) = if text.contains("springframework.boot") {
        // Spring's build creates a second archive that cannot be run.
        ("bootJar", archive)
    } else if pattern!(r"(?m)^\s*application *\{").is_match(&text) {
        // The archive of the `application` plugin has neither a main class nor the libraries.
        let script = format!("sh $(ls -d {directory}build/install/*/bin/* | head -n 1)");
        ("installDist", script)
    } else {
        ("assemble", archive)
    };

    let project = directory.replace('/', ":");
    let build = format!("{gradle} --no-daemon --console=plain {project}{task}");
    JavaCommands { build, run }
}

/// The version that Maven or Gradle compiles for. If it has no long-term support, a later Java may run it.
fn version_of_build<'a>(source: &Source<'_>, file: &'a str) -> Option<Declared<'a>> {
    let setting = pattern!(
        r#"(?:<(?:java\.version|maven\.compiler\.(?:release|source|target)|release|source)>\s*|JavaLanguageVersion\.of\(|jvmToolchain\(|Compatibility\W+(?:JavaVersion\.VERSION_)?)(?:1[._])?(\d+)"#
    );
    let text = source.text(file)?;
    let version = capture(setting, &text)?;
    let is_long_term = Tool::of_runtime(runtime::JAVA)?.support.iter().any(|supported| supported.series == version);
    let operator = if is_long_term { "" } else { ">=" };
    Some((format!("{operator}{version}"), file))
}

/// The newest Java with long-term support that runs the project's own Gradle; none if the current Java does.
fn version_of_wrapper(source: &Source<'_>) -> Option<Declared<'static>> {
    const WRAPPER_FILE: &str = "gradle/wrapper/gradle-wrapper.properties";
    let gradle = range::numbers(capture(pattern!(r"/gradle-([\d.]+)-"), &source.text(WRAPPER_FILE)?)?);
    let (_, java) = [([7, 3], "11"), ([8, 5], "17"), ([9, 1], "21")]
        .into_iter()
        .find(|(first_of_next, _)| gradle.as_slice() < first_of_next.as_slice())?;
    Some((java.to_owned(), WRAPPER_FILE))
}

/// The fully qualified name of the class in a file.
fn class(source: &Source<'_>, path: &str) -> String {
    let text = source.text(path).unwrap_or_default();
    let file = path.rsplit('/').next().unwrap_or(path);
    let name = file.strip_suffix(".java").unwrap_or(file);
    let package = text.lines().find_map(|line| line.trim().strip_prefix("package ")?.strip_suffix(';'));
    package.map_or_else(|| name.to_owned(), |package| format!("{}.{name}", package.trim()))
}
