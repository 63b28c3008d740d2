//! Decides whether everyone may download a Django project's uploads.
//!
//! `static()` adds its route only in debug mode, so `if settings.DEBUG` around it changes nothing. Both forms are how
//! Django's manual tells a project to serve its uploads to everyone, and to leave that to a web server in production.
//! Many projects have that line from a template, so it does not count if other code may check who gets a file.

use common::pattern::pattern;

use crate::draft::Draft;
use crate::evidence::code::{Code, File, Match};

/// A route in `urls.py` that sends every upload to every visitor.
struct OpenRoute {
    /// The file and the line.
    place: String,
    /// True if Django itself serves it without debug mode.
    works_in_production: bool,
}

/// True if the node may serve the uploads at a path such as `/media`. Tells the user about the decision.
pub(super) fn may_publish(code: &Code, prefix: &str, draft: &mut Draft) -> bool {
    let Some(mention) = code.find(pattern!(r"document_root\W+(settings\.)?MEDIA_ROOT")) else {
        return false;
    };

    let route = code.0.iter().find_map(|file| open_route(file, prefix));
    let reason = match (route, possible_access_check(code)) {
        (Some(OpenRoute { place, .. }), None) => {
            draft.warn(format!(
                "{place} serves the uploads without a login, so they are public: anyone can download them at {prefix}"
            ));
            return true;
        }
        // The requests must pass through the project's middleware.
        (Some(OpenRoute { works_in_production: true, .. }), Some(_)) => return false,
        (_, Some(check)) => format!("{} may check who gets a file", check.place()),
        (None, None) => format!("{} may not serve them to everyone", mention.place()),
    };

    draft.notice(format!(
        "the uploads are not published at {prefix}, because {reason}; if anyone may download them, route that path to \
         `django.views.static.serve` in `urls.py`"
    ));
    false
}

/// The open route of a file, unless it depends on another condition than debug mode.
fn open_route(file: &File, prefix: &str) -> Option<OpenRoute> {
    if !pattern!(r"(^|/)urls(/__init__)?\.py$").is_match(&file.path) {
        return None;
    }

    // A comment such as "only for development" would look like a loop.
    let file = File::new(&file.path, &pattern!(r"[ \t]+#.*").replace_all(&file.text, ""));
    let debug_check = pattern!(r"^if +(settings\.)?DEBUG( is True| == True)? *:");
    let is_open = |route: &Match<'_>| {
        let url = route.group(1);
        let is_media_url = url.ends_with("MEDIA_URL") || url.trim_matches(['"', '\'', '/']) == prefix.trim_matches('/');
        is_media_url && route.has_only_conditions(|line| debug_check.is_match(line))
    };

    // Both patterns match only Django's own view, without a decorator around it.
    let served = pattern!(
        r#"\(\s*r?['"]\^?([\w/-]+)/[(<][^'"]*['"],\s*(?:[\w.]*static\.)?serve,\s*(?:kwargs=)?\{\s*['"]document_root['"]: *(?:settings\.)?MEDIA_ROOT\b"#
    );
    let has_django_view = pattern!(r"django\.views(\.| import )static").is_match(&file.text);
    if has_django_view && let Some(route) = file.matches(served).find(is_open) {
        return Some(OpenRoute { place: route.place(), works_in_production: route.is_unconditional() });
    }

    let helper = pattern!(
        r#"(?:[+=*]|\.extend\()[\s\\]*static\(\s*([\w./'"-]+),\s*document_root *= *(?:settings\.)?MEDIA_ROOT,?\s*\)"#
    );
    let route = file.matches(helper).find(is_open)?;
    Some(OpenRoute { place: route.place(), works_in_production: false })
}

/// Code that sends files itself, or that requires a login for whole parts of the site.
fn possible_access_check(code: &Code) -> Option<Match<'_>> {
    let sends_files = pattern!(
        r"\bserve\(\s*(self\.)?request\b|\(\s*serve\s*\)|\b(FileResponse|sendfile)\(|HttpResponse\(\s*\w+\.file\b|(?i:X-Accel-Redirect|X-Sendfile)"
    );
    let requires_login = pattern!(r"(Login|Auth\w*)Required\w*Middleware|\bdecorator_include\(");
    code.find(sends_files).or_else(|| code.find(requires_login))
}
