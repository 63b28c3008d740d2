//! A static site as its visitors see it.

mod exposure;
mod php;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use reqwest::header::{
    ACCEPT_ENCODING, ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, LAST_MODIFIED, LOCATION, RANGE, VARY,
};
use reqwest::{Method, Response, StatusCode};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The longest that a test waits for a response.
const TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test]
async fn files_directories_and_types_are_served() {
    let site = Site::start().await;

    for (path, content, content_type) in [
        ("/", "home", "text/html; charset=utf-8"),
        ("/style.CSS", "body {}", "text/css; charset=utf-8"),
        ("/docs/", "docs", "text/html; charset=utf-8"),
        ("/with%20space.txt", "spaced", "text/plain; charset=utf-8"),
        ("/inside", "home", "application/octet-stream"),
        ("/.well-known/security.txt", "mail", "text/plain; charset=utf-8"),
        ("/empty.json", "", "application/json"),
    ] {
        let response = site.get(path).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert_eq!(response.headers()[CONTENT_TYPE], content_type, "{path}");
        assert_eq!(response.text().await.unwrap(), content, "{path}");
    }

    let response = site.get("/docs?a=1").await;
    assert_eq!(response.status(), StatusCode::MOVED_PERMANENTLY);
    assert_eq!(response.headers()[LOCATION], "/docs/?a=1");
}

#[tokio::test]
async fn redirects_keep_the_prefix_that_the_router_has_stripped() {
    let root = sample();
    fs::write(root.path().join("_redirects"), "/a /new\n/b /m/new\n/c https://c.test/\n").unwrap();
    let site = Site::for_project(root, "", None).await;

    for (prefix, path, location) in [
        ("/m", "/docs?a=1", "/m/docs/?a=1"),
        ("/docs", "/docs", "/docs/docs/"),
        ("/m", "/a", "/m/new"),
        ("/m", "/b", "/m/new"),
        ("/m", "/c", "https://c.test/"),
        ("//other.test", "/a", "/new"),
    ] {
        let headers = [("x-forwarded-prefix".parse().unwrap(), prefix)];
        assert_eq!(site.get_with(path, &headers).await.headers()[LOCATION], location);
    }
}

#[tokio::test]
async fn missing_script_of_a_single_page_application_is_404() {
    let root = sample();
    fs::write(root.path().join("_redirects"), "/* /index.html 200\n").unwrap();
    let site = Site::for_project(root, "", None).await;

    let script = site.get("/assets/gone.js").await;
    let page = site.get_with("/packages/vue.js", &[(reqwest::header::ACCEPT, "text/html")]).await;

    assert_eq!(script.status(), StatusCode::NOT_FOUND);
    assert_eq!(page.text().await.unwrap(), "home");
}

#[tokio::test]
async fn only_immutable_files_without_access_rules_are_cacheable() {
    for (is_immutable, file, content, expected) in [
        (true, "other", "", true),
        (false, "other", "", false),
        (true, "docs/.htaccess", "Require ip 127.0.0.1\n", false),
        (true, "_headers", "/*\n  Basic-Auth: a:b\n", false),
    ] {
        let root = sample();
        fs::write(root.path().join(file), content).unwrap();
        let site = static_site::Site {
            project: root.path().to_owned(),
            document_root: "".into(),
            package: None,
            data: None,
            php: None,
            mounts: Vec::new(),
            kept: Vec::new(),
            public_files: Vec::new(),
            is_immutable,
        };
        let site = Site::serve(root, site).await;

        let login = [(reqwest::header::AUTHORIZATION, "Basic YTpi")];
        let response = site.get_with("/docs/", &login).await;

        assert_eq!(response.status(), StatusCode::OK, "{file}");
        let mark = response.headers().get("connection");
        let is_marked = mark.is_some_and(|mark| mark == common::network::CACHEABLE);
        assert_eq!(is_marked, expected, "{file}");
    }
}

#[tokio::test]
async fn missing_and_private_files_return_404() {
    let site = Site::start().await;

    for path in [
        "/absent",
        "/.env",
        "/.git/config",
        "/docs/.hidden",
        "/outside",
        "/outside-directory/passwd",
        "/absolute-inside",
        "/pipe",
        "/bare/",
        "/index.html/",
        "/index.html/x",
        "/a%2fb",
        "/%00",
    ] {
        let response = site.get(path).await;
        assert_eq!(response.status(), StatusCode::NOT_FOUND, "{path}");
        assert_eq!(response.headers()[CONTENT_TYPE], "text/html; charset=utf-8");
        assert_eq!(response.text().await.unwrap(), "lost?", "{path}");
    }

    fs::remove_file(site.root().join("404.html")).unwrap();
    let response = site.get("/absent").await;
    assert_eq!(response.status(), StatusCode::NOT_FOUND);
    assert_eq!(response.text().await.unwrap(), "not found");
}

#[tokio::test]
async fn unnormalized_paths_are_not_served() {
    let site = Site::start().await;

    for path in ["/../secret", "/docs/../../secret", "/%2e%2e/secret", "/..%2fsecret", "//../secret"] {
        let answer = site.raw(&format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"));
        assert!(answer.starts_with("HTTP/1.1 404"), "{path}: {answer}");
    }

    let answer = site.raw("GET //evil.example/.. HTTP/1.0\r\n\r\n");
    assert!(!answer.contains("ocation"), "{answer}");
}

#[tokio::test]
async fn head_is_supported_and_post_is_not_allowed() {
    let site = Site::start().await;

    let response = site.send(Method::HEAD, "/large.bin", &[]).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(response.headers()[CONTENT_LENGTH], "100000");
    assert_eq!(response.bytes().await.unwrap().len(), 0);

    let response = site.send(Method::POST, "/", &[]).await;
    assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
    assert_eq!(response.headers()[ALLOW], "GET, HEAD");
}

#[tokio::test]
async fn unchanged_files_are_not_sent_again() {
    let site = Site::start().await;
    let other_instance = Site::start().await;
    let response = site.get("/").await;
    let tag = response.headers()[ETAG].to_str().unwrap().to_owned();

    // Every instance gives the same content the same tag, and none reveals when its own copy was made.
    assert_eq!(other_instance.get("/").await.headers()[ETAG], tag);
    assert_eq!(response.headers().get(LAST_MODIFIED), None);
    for condition in [tag.clone(), format!("W/{tag}"), format!("\"x\", {tag}"), "*".to_owned()] {
        let response = site.get_with("/", &[(IF_NONE_MATCH, &condition)]).await;
        assert_eq!(response.status(), StatusCode::NOT_MODIFIED, "{condition}");
        assert_eq!(response.headers()[ETAG], tag);
    }

    // After a rollback, a client may have the date of a later version.
    let later = "Fri, 31 Dec 2099 23:59:59 GMT";
    let response = site.get_with("/", &[(IF_MODIFIED_SINCE, later)]).await;
    assert_eq!(response.status(), StatusCode::OK);

    fs::write(site.root().join("index.html"), "HOME").unwrap();
    let response = site.get_with("/", &[(IF_NONE_MATCH, &tag)]).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(response.text().await.unwrap(), "HOME");
}

#[tokio::test]
async fn ranges_are_served() {
    let site = Site::start().await;
    let full = site.get("/large.bin").await;
    let tag = full.headers()[ETAG].to_str().unwrap().to_owned();
    let full = full.bytes().await.unwrap();

    for (range, first, last) in [
        ("bytes=0-0", 0, 0),
        ("bytes=10-19", 10, 19),
        ("bytes=99990-", 99_990, 99_999),
        ("bytes=-5", 99_995, 99_999),
        ("bytes=5-999999999", 5, 99_999),
        ("bytes=-999999999", 0, 99_999),
    ] {
        let response = site.get_with("/large.bin", &[(RANGE, range)]).await;
        assert_eq!(response.status(), StatusCode::PARTIAL_CONTENT, "{range}");
        assert_eq!(response.headers()[CONTENT_RANGE], format!("bytes {first}-{last}/100000"));
        assert_eq!(response.bytes().await.unwrap(), full[first..=last]);
    }

    for range in ["bytes=100000-", "bytes=-0"] {
        let response = site.get_with("/large.bin", &[(RANGE, range)]).await;
        assert_eq!(response.status(), StatusCode::RANGE_NOT_SATISFIABLE, "{range}");
        assert_eq!(response.headers()[CONTENT_RANGE], "bytes */100000");
    }

    for range in ["bytes=5-4", "bytes=a-", "bytes=0-1,5-6", "lines=1-2", "bytes=+1-2"] {
        let response = site.get_with("/large.bin", &[(RANGE, range)]).await;
        assert_eq!(response.status(), StatusCode::OK, "{range}");
    }

    let resumed = site.get_with("/large.bin", &[(RANGE, "bytes=1-2"), (IF_RANGE, &tag)]).await;
    assert_eq!(resumed.status(), StatusCode::PARTIAL_CONTENT);
    for other_version in ["\"x\"", &format!("W/{tag}"), "Fri, 31 Dec 2099 23:59:59 GMT"] {
        let conditions = [(RANGE, "bytes=1-2"), (IF_RANGE, other_version)];
        let changed = site.get_with("/large.bin", &conditions).await;
        assert_eq!(changed.status(), StatusCode::OK, "{other_version}");
    }

    for (condition, status) in [
        (&*tag, StatusCode::PARTIAL_CONTENT),
        ("*", StatusCode::PARTIAL_CONTENT),
        ("\"x\"", StatusCode::PRECONDITION_FAILED),
    ] {
        let conditions = [(RANGE, "bytes=1-2"), (IF_MATCH, condition)];
        let response = site.get_with("/large.bin", &conditions).await;
        assert_eq!(response.status(), status, "{condition}");
    }
}

#[tokio::test]
async fn large_file_has_the_same_etag_on_all_instances_of_a_release() {
    const LENGTH: usize = 9 << 20;
    let tag_of = async |package: &str, content: &[u8]| {
        let project = tempfile::tempdir().unwrap();
        fs::write(project.path().join("film.bin"), content).unwrap();
        let site = Site::for_project(project, "", Some(package)).await;
        let response = site.send(Method::HEAD, "/film.bin", &[]).await;
        response.headers()[ETAG].to_str().unwrap().to_owned()
    };
    let mut content = vec![7; LENGTH];

    let tag = tag_of("one", &content).await;

    assert!(tag.starts_with('"'), "a download goes on by it: {tag}");
    assert_eq!(tag_of("one", &content).await, tag);
    assert_ne!(tag_of("other", &content).await, tag);
    assert_ne!(tag_of("one", &content[1..]).await, tag);

    // A startup command may change the file without changing the package.
    content[LENGTH - 1] = 8;
    assert_ne!(tag_of("one", &content).await, tag);
}

#[tokio::test]
async fn project_manifest_is_not_served() {
    let project = || {
        let project = tempfile::tempdir().unwrap();
        fs::create_dir(project.path().join("public")).unwrap();
        for name in ["manifest.yml", "manifest.yaml", ".pmignore", "public/manifest.yml"] {
            fs::write(project.path().join(name), "manifest: {format: 1}").unwrap();
        }
        project
    };
    let missing = StatusCode::NOT_FOUND;
    let found = StatusCode::OK;

    for (root, path, status) in [
        (".", "/manifest.yml", missing),
        (".", "/manifest%2Eyml", missing),
        (".", "/manifest.yaml", missing),
        (".", "/.pmignore", missing),
        (".", "/public/manifest.yml", found),
        ("./public", "/manifest.yml", found),
    ] {
        let site = Site::for_project(project(), root, None).await;
        assert_eq!(site.get(path).await.status(), status, "{root}: {path}");
    }
}

#[tokio::test]
async fn files_denied_by_htaccess_are_not_served() {
    let project = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = project.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    for name in
        ["public/index.html", "public/data/db.sqlite", "public/data/css/a.css", "public/broken/a.txt", "private/a.txt"]
    {
        write(name, "content");
    }
    let in_latin_1 = b"# f\xfcr niemanden\nOrder deny,allow\nDeny from all\n";
    fs::write(project.path().join("public/data/.htaccess"), in_latin_1).unwrap();
    write("public/data/css/.htaccess", "Allow from all");
    write("private/.htaccess", "Require all denied");
    symlink("../private", project.path().join("public/linked")).unwrap();
    symlink("/etc/hostname", project.path().join("public/broken/.htaccess")).unwrap();
    let site = Site::for_project(project, "public", None).await;

    for (path, status) in [
        ("/", StatusCode::OK),
        ("/data/css/a.css", StatusCode::OK),
        ("/data/db.sqlite", StatusCode::FORBIDDEN),
        ("/data/%64b.sqlite", StatusCode::FORBIDDEN),
        ("//data//db.sqlite", StatusCode::FORBIDDEN),
        ("/data/db.sqlite/x", StatusCode::NOT_FOUND),
        ("/linked/a.txt", StatusCode::FORBIDDEN),
        ("/broken/a.txt", StatusCode::FORBIDDEN),
    ] {
        assert_eq!(site.get(path).await.status(), status, "{path}");
    }

    // Applications write such files when they are set up.
    fs::write(site.root().join("public/.htaccess"), "Require all denied").unwrap();
    assert_eq!(site.get("/").await.status(), StatusCode::FORBIDDEN);
    fs::write(site.root().join("public/.htaccess"), "Require all granted").unwrap();
    assert_eq!(site.get("/").await.status(), StatusCode::OK);
}

#[tokio::test]
async fn source_files_and_manifests_are_not_served_under_any_name() {
    let manifest = "manifest: {format: 1}\napplication: {name: a}\ninstances: []\n";
    let project = tempfile::tempdir().unwrap();
    let files = [
        ("main.yml", manifest),
        ("deploy/live.conf", manifest),
        ("main.yml~", manifest),
        ("config.php", "<?php"),
        ("view.PHTML", "<?php"),
        ("config.php.bak", "<?php"),
        ("data.yml", "manifest: of goods"),
        ("example.php.txt", "<?php"),
    ];
    fs::create_dir(project.path().join("deploy")).unwrap();
    for (name, text) in files {
        fs::write(project.path().join(name), text).unwrap();
    }
    let site = Site::for_project(project, ".", None).await;

    for (name, text) in files {
        let is_public = text.contains("goods") || name.ends_with("txt");
        let response = site.get(&format!("/{name}")).await;
        assert_eq!(response.status() == StatusCode::OK, is_public, "{name}");
    }
}

#[tokio::test]
async fn links_are_followed_inside_the_application_only() {
    let other_dir = tempfile::tempdir().unwrap();
    fs::write(other_dir.path().join("secret.txt"), "secret").unwrap();
    let project = tempfile::tempdir().unwrap();
    for directory in ["public", "media"] {
        fs::create_dir(project.path().join(directory)).unwrap();
    }
    fs::write(project.path().join("media/cat.txt"), "miaow").unwrap();
    symlink("../media", project.path().join("public/media")).unwrap();
    symlink(other_dir.path(), project.path().join("public/out")).unwrap();
    let up = Path::new("../..").join(other_dir.path().file_name().unwrap());
    symlink(up, project.path().join("public/up")).unwrap();
    symlink(other_dir.path(), project.path().join("site")).unwrap();

    let escaping_site = static_site::Site {
        project: project.path().to_owned(),
        document_root: "site".into(),
        package: None,
        data: None,
        php: None,
        mounts: Vec::new(),
        kept: Vec::new(),
        public_files: Vec::new(),
        is_immutable: false,
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outcome = static_site::serve(&escaping_site, listener, CancellationToken::new()).await;
    let site = Site::for_project(project, "public", None).await;

    let source = std::error::Error::source(&outcome.unwrap_err()).map(ToString::to_string);
    assert_eq!(source.unwrap(), "it leads out of the application");
    let inside = site.get("/media/cat.txt").await;
    assert_eq!(inside.text().await.unwrap(), "miaow");
    for path in ["/out/secret.txt", "/up/secret.txt"] {
        let outside = site.get(path).await;
        assert_eq!(outside.status(), StatusCode::NOT_FOUND, "{path}");
    }
}

#[tokio::test]
async fn redirect_and_cache_header_rules_are_applied() {
    let project = tempfile::tempdir().unwrap();
    fs::create_dir(project.path().join("assets")).unwrap();
    let page = "one page for all of them. ".repeat(100);
    for (name, text) in [
        ("index.html", page.as_str()),
        ("about.html", "who we are"),
        ("assets/app.js", "run()"),
        ("_redirects", "/old/* /about?from=:splat 302\n/about.html /about 301!\n/* /index.html 200\n"),
        ("_headers", "/assets/*\n  Cache-Control: max-age=31536000, immutable\n"),
    ] {
        fs::write(project.path().join(name), text).unwrap();
    }
    let site = Site::for_project(project, "", None).await;

    fs::create_dir(site.root().join("about")).unwrap();
    let moved = site.get("/old/staff?b=1").await;
    assert_eq!(moved.status(), StatusCode::FOUND);
    assert_eq!(moved.headers()[LOCATION], "/about?from=staff");
    assert_eq!(site.get("/about.html?b=1").await.headers()[LOCATION], "/about?b=1");
    assert_eq!(site.get("/about").await.text().await.unwrap(), "who we are");

    let asset = site.get("/assets/app.js").await;
    assert_eq!(asset.headers()[CACHE_CONTROL], "max-age=31536000, immutable");

    for path in ["/shop/7", "/_redirects", "/assets/"] {
        let response = site.get(path).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert!(!response.headers().contains_key(CACHE_CONTROL), "{path}");
        assert_eq!(response.text().await.unwrap(), page, "{path}");
    }
}

#[tokio::test]
async fn text_is_compressed_for_clients_that_accept_it() {
    let project = tempfile::tempdir().unwrap();
    let page = "again and again. ".repeat(1000);
    fs::write(project.path().join("index.html"), &page).unwrap();
    let site = Site::for_project(project, "", None).await;

    let plain = site.get("/").await;
    let compressed = site.get_with("/", &[(ACCEPT_ENCODING, "br, gzip")]).await;

    assert!(!plain.headers().contains_key(CONTENT_ENCODING));
    assert_eq!(compressed.headers()[CONTENT_ENCODING], "gzip");
    for response in [&plain, &compressed] {
        assert_eq!(response.headers()[VARY], "Accept-Encoding");
    }
    let tag = compressed.headers()[ETAG].to_str().unwrap().to_owned();
    assert_ne!(tag, plain.headers()[ETAG].to_str().unwrap());

    let bytes = compressed.bytes().await.unwrap();
    assert!(bytes.len() < page.len() / 10);
    let mut text = String::new();
    flate2::read::GzDecoder::new(&*bytes).read_to_string(&mut text).unwrap();
    assert_eq!(text, page);

    let headers = [(ACCEPT_ENCODING, "gzip"), (IF_NONE_MATCH, &*tag)];
    let again = site.get_with("/", &headers).await;
    assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
}

#[tokio::test]
async fn in_flight_requests_finish_during_shutdown() {
    let site = Site::start().await;
    fs::write(site.root().join("huge.bin"), vec![7; 30 << 20]).unwrap();
    let idle = TcpStream::connect(site.address).unwrap();
    let response = site.get("/huge.bin").await;

    site.shutdown.cancel();
    let body = tokio::time::timeout(TIMEOUT, response.bytes()).await.unwrap();

    assert_eq!(body.unwrap().len(), 30 << 20);
    let server_exit = tokio::task::spawn_blocking(move || site.thread.join());
    tokio::time::timeout(TIMEOUT, server_exit).await.unwrap().unwrap().unwrap();
    drop(idle);
}

/// A site that is served by a thread of this test.
struct Site {
    root: tempfile::TempDir,
    address: SocketAddr,
    client: reqwest::Client,
    shutdown: CancellationToken,
    thread: std::thread::JoinHandle<()>,
}

impl Site {
    async fn start() -> Self {
        Self::for_project(sample(), "", None).await
    }

    /// The files below `document_root` of a project.
    async fn for_project(root: tempfile::TempDir, document_root: &str, package: Option<&str>) -> Self {
        let site = static_site::Site {
            project: root.path().to_owned(),
            document_root: document_root.into(),
            package: package.map(str::to_owned),
            data: None,
            php: None,
            mounts: Vec::new(),
            kept: Vec::new(),
            public_files: Vec::new(),
            is_immutable: false,
        };
        Self::serve(root, site).await
    }

    async fn serve(root: tempfile::TempDir, site: static_site::Site) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let listener = listener.into_std().unwrap();

        let shutdown = CancellationToken::new();
        let token = shutdown.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime
                .block_on(async {
                    let listener = TcpListener::from_std(listener).unwrap();
                    static_site::serve(&site, listener, token).await
                })
                .unwrap();
        });
        Self { root, address, client: client(), shutdown, thread }
    }

    fn root(&self) -> &Path {
        self.root.path()
    }

    async fn get(&self, path: &str) -> Response {
        self.get_with(path, &[]).await
    }

    async fn get_with(&self, path: &str, headers: &[(reqwest::header::HeaderName, &str)]) -> Response {
        self.send(Method::GET, path, headers).await
    }

    async fn send(&self, method: Method, path: &str, headers: &[(reqwest::header::HeaderName, &str)]) -> Response {
        let url = format!("http://{}{path}", self.address);
        let mut request = self.client.request(method, url);
        for (name, value) in headers {
            request = request.header(name, *value);
        }
        request.send().await.unwrap()
    }

    /// Sends exactly these bytes, and returns the response.
    fn raw(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }
}

fn client() -> reqwest::Client {
    reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).timeout(TIMEOUT).build().unwrap()
}

fn sample() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name);

    for directory in ["docs", "bare", ".git", ".well-known"] {
        fs::create_dir(at(directory)).unwrap();
    }
    for (name, content) in [
        ("index.html", "home"),
        ("404.html", "lost?"),
        ("style.CSS", "body {}"),
        ("docs/index.html", "docs"),
        ("docs/.hidden", "secret"),
        ("with space.txt", "spaced"),
        (".env", "secret"),
        (".git/config", "secret"),
        (".well-known/security.txt", "mail"),
        ("empty.json", ""),
    ] {
        fs::write(at(name), content).unwrap();
    }

    let noise: Vec<u8> = (0..100_000_u32).map(|n| (n % 251).to_le_bytes()[0]).collect();
    fs::write(at("large.bin"), noise).unwrap();

    symlink("index.html", at("inside")).unwrap();
    symlink("/etc/hostname", at("outside")).unwrap();
    symlink("/etc", at("outside-directory")).unwrap();
    symlink(at("index.html"), at("absolute-inside")).unwrap();
    nix::unistd::mkfifo(&at("pipe"), nix::sys::stat::Mode::S_IRUSR).unwrap();
    root
}
