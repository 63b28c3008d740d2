//! Secrets are not served, and uploads are not pages.

use std::fs;
use std::os::unix::fs::symlink;

use reqwest::StatusCode;
use reqwest::header::{CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS};

use super::Site;

const DUMP: &str = "--\n-- PostgreSQL database dump\n--\n";

fn project_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let project = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = project.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    project
}

async fn is_sandboxed(site: &Site, path: &str) -> bool {
    let response = site.get(path).await;
    assert_eq!(response.status(), StatusCode::OK, "{path}");
    response.headers().get_all(CONTENT_SECURITY_POLICY).iter().any(|policy| policy == "sandbox")
}

#[tokio::test]
async fn dump_is_only_served_if_its_own_path_is_listed() {
    let project = project_with(&[("shop.txt", "notes"), ("sample.sql", DUMP), ("files/shop.sql", DUMP)]);
    let site = static_site::Site {
        project: project.path().to_owned(),
        public_files: vec!["/sample.sql".to_owned(), "/files".to_owned()],
        ..static_site::Site::default()
    };
    let site = Site::serve(project, site).await;
    assert_eq!(site.get("/shop.txt").await.status(), StatusCode::OK);

    fs::write(site.root().join("shop.txt"), DUMP).unwrap();

    assert_eq!(site.get("/shop.txt").await.status(), StatusCode::NOT_FOUND);
    assert_eq!(site.get("/files/shop.sql").await.status(), StatusCode::NOT_FOUND);
    assert_eq!(site.get("/sample.sql").await.text().await.unwrap(), DUMP);
}

#[tokio::test]
async fn kept_pages_are_sandboxed_despite_links_and_headers() {
    let project = project_with(&[
        ("public/index.html", "home"),
        ("public/_headers", "/*\n  Content-Security-Policy: img-src *\n"),
        ("storage/cv.html", "page"),
        ("storage/logo.svg", "picture"),
        ("storage/cv.pdf", "document"),
        ("storage/reports/index.html", "report"),
    ]);
    symlink("../storage", project.path().join("public/files")).unwrap();
    let site = static_site::Site {
        project: project.path().to_owned(),
        document_root: "public".into(),
        kept: vec!["storage".into()],
        public_files: vec!["/files/reports".to_owned()],
        ..static_site::Site::default()
    };

    let site = Site::serve(project, site).await;

    for path in ["/files/cv.html", "/files/cv", "/files/logo.svg"] {
        assert!(is_sandboxed(&site, path).await, "{path}");
    }
    for path in ["/", "/files/cv.pdf", "/files/reports/"] {
        assert!(!is_sandboxed(&site, path).await, "{path}");
    }
    assert_eq!(site.get("/files/cv.pdf").await.headers()[X_CONTENT_TYPE_OPTIONS], "nosniff");
}

#[tokio::test]
async fn static_directories_refuse_dumps_and_sandbox_only_kept_pages() {
    let project =
        project_with(&[("media/cv.html", "a"), ("media/a.sql", DUMP), ("media/b.sql", DUMP), ("assets/a.html", "a")]);
    let site = static_site::Site {
        project: project.path().to_owned(),
        mounts: vec![("/media".to_owned(), "media".into()), ("/static".to_owned(), "assets".into())],
        kept: vec!["media".into()],
        public_files: vec!["/media/b.sql".to_owned()],
        ..static_site::Site::default()
    };

    let site = Site::serve(project, site).await;

    assert!(is_sandboxed(&site, "/media/cv.html").await);
    assert!(!is_sandboxed(&site, "/static/a.html").await);
    assert_eq!(site.get("/media/a.sql").await.status(), StatusCode::NOT_FOUND);
    assert_eq!(site.get("/media/b.sql").await.status(), StatusCode::OK);
}
