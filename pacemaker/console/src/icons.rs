//! Line drawings for languages, databases and recipes, on a grid of 24 by 24. They are symbols, not the makers' logos.

use common::api::VersionView;
use common::api::applications::ServiceView;
use maud::{Html, html};

/// The names that share a drawing, and its path.
#[rustfmt::skip]
const ICONS: [(&str, &str); 25] = [
    ("process", "M4 5h16v14H4zM8 10l3 2-3 2M13 15h3"),
    ("image verdaccio", "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9"),
    ("python", "M19 5H9a3.5 3.5 0 0 0 0 7h6a3.5 3.5 0 0 1 0 7H5M19 5l2-2M19 5l2 2"),
    ("node deno bun", "M12 3l8 4.5v9L12 21l-8-4.5v-9zM9 15V9l6 6V9"),
    ("ruby", "M7 4h10l4 6-9 10-9-10zM3 10h18M9 10l3 10 3-10-3-6z"),
    ("php", "M9 7l-5 5 5 5M14 10a3 3 0 1 1 4 2.8c-.7.3-1 .7-1 1.5M17 18v.1"),
    ("go", "M2 9h5M1 12h5M3 15h4M20 9a5 5 0 1 0 1 3h-5"),
    ("java", "M5 10h12v5a5 5 0 0 1-5 5h-2a5 5 0 0 1-5-5zM17 11h1a2.5 2.5 0 0 1 0 5h-1M9 3v4M13 3v4"),
    ("rust dotnet", "M12 6a6 6 0 1 0 0 12 6 6 0 0 0 0-12zM12 3v3M12 18v3M3 12h3M18 12h3M6 6l2 2M16 16l2 2M18 6l-2 \
         2M8 16l-2 2"),
    ("elixir", "M12 3c2 4 6 7 6 12a6 6 0 0 1-12 0c0-4 3-8 6-12z"),
    ("postgres", "M5 6a7 3 0 0 0 14 0A7 3 0 0 0 5 6v12a7 3 0 0 0 14 0V6M5 12a7 3 0 0 0 14 0"),
    ("mysql", "M5 6a7 3 0 0 0 14 0A7 3 0 0 0 5 6v12a7 3 0 0 0 14 0V6M8 15q2-3 4 0t4 0"),
    ("redis", "M12 4l9 4-9 4-9-4zM3 12l9 4 9-4M3 16l9 4 9-4"),
    ("mongodb", "M12 3c5 4 7 10 0 15C5 13 7 7 12 3zM12 10v11"),
    ("filesystem", "M3 6h6l2 2h10v11H3z"),
    ("domain wordpress", "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18zM3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18"),
    ("gitea", "M7 8v8M7 4a2 2 0 1 0 0 4 2 2 0 0 0 0-4zM7 16a2 2 0 1 0 0 4 2 2 0 0 0 0-4zM17 6a2 2 0 1 0 0 4 2 2 0 0 0 \
         0-4zM17 10c0 4-10 2-10 6"),
    ("mediawiki", "M12 7C10 5 6 5 3 5v13c3 0 7 0 9 2 2-2 6-2 9-2V5c-3 0-7 0-9 2v13"),
    ("redmine", "M4 7l2 2 3-4M4 16l2 2 3-4M13 8h7M13 17h7"),
    ("synapse", "M4 5h16v11h-9l-4 4v-4H4z"),
    ("radicale cron", "M4 6h16v14H4zM4 11h16M8 3v5M16 3v5"),
    ("node-red", "M2 10h6v4H2zM16 4h6v4h-6zM16 16h6v4h-6zM8 12c5 0 3-6 8-6M8 12c5 0 3 6 8 6"),
    ("bugsink", "M8 10a4 4 0 0 1 8 0v5a4 4 0 0 1-8 0zM4 13h4M16 13h4M5 7l3 3M19 7l-3 3M5 20l3-3M19 20l-3-3"),
    ("changedetection", "M2 12c5-8 15-8 20 0-5 8-15 8-20 0zM12 9.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5z"),
    ("more", "M5 11.5v1h1v-1zM11.5 11.5v1h1v-1zM18 11.5v1h1v-1z"),
];

fn find(name: &str) -> Option<&'static str> {
    let (_, path) = ICONS.iter().find(|(names, _)| names.split(' ').any(|alias| alias == name))?;
    Some(path)
}

/// The icon with this name, or else the icon of a process.
pub(crate) fn icon(name: &str) -> Html {
    html! { svg .icon viewBox="0 0 24 24" aria-hidden="true" { path d=(find(name).unwrap_or(ICONS[0].1)) {} } }
}

/// The icon for the recipe, the image or the language of a release.
pub(crate) fn release_icon(release: Option<&VersionView>) -> Html {
    let names = release.into_iter().flat_map(|release| {
        let recipe = release.recipe.iter().map(|recipe| recipe.name.as_str());
        let image = release.instance_types.iter().any(|spec| spec.image.is_some()).then_some("image");
        // Node.js often only builds the assets of another language.
        let (node, others): (Vec<_>, Vec<_>) =
            release.tools.iter().map(|tool| tool.name.as_str()).partition(|name| *name == "node");
        recipe.chain(image).chain(others).chain(node)
    });
    icon(names.into_iter().find(|name| find(name).is_some()).unwrap_or_default())
}

/// The icon for the kind of a service.
pub(crate) fn service_icon(service: &ServiceView) -> Html {
    let kind = service.kind.as_ref().unwrap_or(&service.plugin).as_str();
    icon(kind.rsplit('.').next().unwrap_or_default())
}
