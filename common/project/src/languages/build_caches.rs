//! The directories in which frameworks keep what they have compiled, for the next build and not for the release.

use common::launch::quoted;
use common::pattern::pattern;

use crate::draft::Draft;
use crate::evidence::dependencies::Dependencies;
use crate::source::Source;

/// The npm packages of frameworks, and their caches. Caches of downloaded content, such as Eleventy's, and caches that
/// need the previous output, such as Gatsby's, would change the result.
const JAVASCRIPT: [(&str, &str); 8] = [
    ("next", NEXT),
    ("@angular/cli", ".angular/cache"),
    ("parcel", ".parcel-cache"),
    ("astro", "node_modules/.astro/assets"),
    ("@docusaurus/core", "node_modules/.cache/webpack"),
    ("react-scripts", "node_modules/.cache/default-production"),
    ("react-scripts|@vue/cli-service", "node_modules/.cache/babel-loader"),
    ("@vue/cli-service", "node_modules/.cache/vue-loader"),
];
const NEXT: &str = ".next/cache";
const SPROCKETS: &str = "tmp/cache/assets";
pub(crate) const HUGO: &str = "resources/_gen/images";

/// The caches of a project's JavaScript frameworks.
pub(crate) fn of_javascript(source: &Source<'_>) -> Vec<&'static str> {
    let packages = Dependencies::node(source);
    JAVASCRIPT.into_iter().filter(|(names, _)| packages.has(names)).map(|(_, cache)| cache).collect()
}

/// The cache of Rails, unless an asset is a template: Sprockets does not notice a change of the variables, routes or
/// translations that a template reads.
pub(crate) fn of_rails(source: &Source<'_>) -> Option<&'static str> {
    let template = pattern!(r"(^|/)(assets|javascript)/.*\.erb(\.|$)");
    let has_templates = source.paths.iter().any(|path| template.is_match(path));
    (!has_templates).then_some(SPROCKETS)
}

/// The files that change what is compiled, although not every framework checks them. Each begins with a space.
fn input_arguments(source: &Source<'_>) -> String {
    let input = pattern!(
        r"^(patches/|\.?browserslist(rc)?$|\.(babel|postcss|swc)rc|(babel|postcss)\.config\.|config/(environments/production|initializers/assets)\.rb$)"
    );
    source.paths.iter().filter(|path| input.is_match(path)).flat_map(|path| [" ".to_owned(), quoted(path)]).collect()
}

/// Adds the commands of `add_build`, and surrounds them with the commands that restore and save these caches.
pub(crate) fn around(source: &Source<'_>, draft: &mut Draft, caches: &[&str], add_build: impl FnOnce(&mut Draft)) {
    let start = draft.prepare.len();
    add_build(draft);
    let build = draft.prepare.split_off(start);
    let Some(reason) = build.first().map(|command| command.reason.clone()) else {
        return;
    };

    let inputs = input_arguments(source);
    for cache in caches {
        draft.arrange(format!("restore_cache {cache}{inputs}"), &reason);
    }
    if caches.contains(&NEXT) {
        // Pages would be rendered with the responses that an earlier build has fetched.
        draft.arrange(format!("rm -rf {NEXT}/fetch-cache"), &reason);
    }
    draft.prepare.extend(build);
    for cache in caches {
        draft.arrange(removal(cache), &reason);
    }
}

/// The command that takes a cache or a `cached` directory out of the release.
pub(crate) fn removal(directory: &str) -> String {
    format!("save_cache {directory}")
}
