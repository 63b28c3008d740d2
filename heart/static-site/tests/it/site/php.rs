//! Pages that a real `php-fpm` makes.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use reqwest::StatusCode;
use reqwest::header::LOCATION;
use serde_json::Value;
use testing::need;

use super::{Site, TIMEOUT};

/// A front controller that reports the request, as a program behind nginx would see it.
const FRONT: &str = r#"<?php
if ($_SERVER['REQUEST_URI'] === '/moved') { header('Location: /there', true, 303); exit; }
if ($_SERVER['REQUEST_URI'] === '/slow') {
    echo 'first'; while (ob_get_level()) ob_end_flush(); flush();
    while (!file_exists('go')) { usleep(1000); clearstatcache(); }
    echo ' last'; exit;
}
error_log('asked for ' . $_SERVER['REQUEST_URI']);
$file = $_FILES['file'] ?? null;
echo json_encode([
    'server' => $_SERVER, 'get' => $_GET, 'post' => $_POST, 'level' => getenv('LEVEL'),
    'body' => strlen(file_get_contents('php://input')),
    'file' => $file ? filesize($file['tmp_name']) : null,
]);
"#;

const DATABASES: [&str; 3] = ["shop.db", "shop.db-wal", "Shop.SQLite3"];
const ACCOUNTS: &str = "the passwords of all users";

async fn site() -> Site {
    let php_fpm = need::PHP_FPM.path();
    let project = tempfile::tempdir().unwrap();
    let public = project.path().join("public");
    fs::create_dir(&public).unwrap();
    fs::write(public.join("index.php"), FRONT).unwrap();
    fs::write(public.join("a.php"), "<?php echo $_SERVER['PATH_INFO'], __DIR__;").unwrap();
    fs::write(public.join("style.css"), "body {}").unwrap();
    fs::create_dir(public.join("lib")).unwrap();
    fs::write(public.join("lib/.htaccess"), "Require all denied").unwrap();
    fs::write(public.join("lib/tool.php"), "<?php echo 'ran';").unwrap();
    for name in DATABASES {
        fs::write(public.join(name), ACCOUNTS).unwrap();
    }
    for extension in ["phtml", "phar", "phps"] {
        fs::write(public.join(format!("a.{extension}")), "<?php 'secret';").unwrap();
    }

    let site = static_site::Site {
        project: project.path().to_owned(),
        document_root: "public".into(),
        package: None,
        data: None,
        php: Some(php_fpm),
        mounts: Vec::new(),
        kept: Vec::new(),
        public_files: Vec::new(),
        is_immutable: false,
    };
    Site::serve(project, site).await
}

/// Stops the site and waits for it, so that no process is left behind.
async fn end(site: Site) {
    site.shutdown.cancel();
    tokio::task::spawn_blocking(move || site.thread.join()).await.unwrap().unwrap();
}

async fn json(site: &Site, request: reqwest::RequestBuilder) -> Value {
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), StatusCode::OK, "{}", site.address);
    serde_json::from_slice(&response.bytes().await.unwrap()).unwrap()
}

#[tokio::test]
async fn rewritten_script_takes_effect_with_the_next_request() {
    let site = site().await;
    let path = site.root().join("public/settings.php");
    fs::write(&path, "<?php echo 'installer';").unwrap();
    // PHP does not cache a script that has just been written.
    let earlier = std::time::SystemTime::now() - Duration::from_secs(60);
    fs::File::open(&path).unwrap().set_modified(earlier).unwrap();
    assert_eq!(site.get("/settings.php").await.text().await.unwrap(), "installer");

    fs::write(&path, "<?php echo 'shop';").unwrap();

    assert_eq!(site.get("/settings.php").await.text().await.unwrap(), "shop");
    end(site).await;
}

#[tokio::test]
async fn small_page_is_sent_in_one_piece_but_head_claims_no_length() {
    let site = site().await;

    let page = site.get("/a.php/x").await;
    let head = site.client.head(page.url().clone()).send().await.unwrap();

    let length = page.content_length();
    assert_eq!(length, Some(page.bytes().await.unwrap().len() as u64));
    assert_eq!(head.headers().get("content-length"), None);
    end(site).await;
}

#[tokio::test]
async fn database_next_to_the_pages_is_not_served() {
    let site = site().await;

    for name in DATABASES {
        let text = site.get(&format!("/{name}")).await.text().await.unwrap();

        assert!(!text.contains(ACCOUNTS), "{name}");
    }
    end(site).await;
}

#[tokio::test]
async fn php_scripts_get_the_usual_server_variables() {
    let site = site().await;
    let url = |path: &str| format!("http://{}{path}", site.address);

    let request = site
        .client
        .post(url("/shop/7?a=b%20c"))
        .header("X-Forwarded-Proto", "https")
        .header("X-Forwarded-For", "192.0.2.7")
        .header("Host", "shop.example.com")
        .header("Cookie", "id=5")
        .header("Content-Type", "application/x-www-form-urlencoded");
    let report = json(&site, request.body("x=1&y=%C3%A4")).await;

    assert_eq!(report["get"]["a"], "b c");
    assert_eq!(report["post"]["y"], "ä");
    let server = &report["server"];
    for (name, value) in [
        ("REQUEST_URI", "/shop/7?a=b%20c"),
        ("SCRIPT_NAME", "/index.php"),
        ("HTTPS", "on"),
        ("REMOTE_ADDR", "192.0.2.7"),
        ("SERVER_NAME", "shop.example.com"),
        ("SERVER_PORT", "443"),
        ("HTTP_COOKIE", "id=5"),
        ("SERVER_PROTOCOL", "HTTP/1.1"),
    ] {
        assert_eq!(server[name], value, "{name}");
    }

    let page = site.get("/a.php/one/two").await.text().await.unwrap();
    assert!(page.starts_with("/one/two/") && page.ends_with("/public"), "{page}");
    assert_eq!(site.get("/style.css").await.text().await.unwrap(), "body {}");

    for path in ["/lib/tool.php", "/lib/tool.php/x"] {
        let refused = site.get(path).await;
        assert_eq!(refused.status(), StatusCode::FORBIDDEN, "{path}");
    }
    for path in ["/a.phtml", "/a.phar", "/a.phps"] {
        let source = site.get(path).await;
        assert_eq!(source.status(), StatusCode::NOT_FOUND, "{path}");
    }

    let moved = site.get("/moved").await;
    assert_eq!(moved.status(), StatusCode::SEE_OTHER);
    assert_eq!(moved.headers()[LOCATION], "/there");
    end(site).await;
}

#[tokio::test]
async fn uploads_arrive_whole_with_a_length_or_in_chunks() {
    let site = site().await;
    let url = format!("http://{}/upload", site.address);
    let part = "x".repeat(9 << 20);
    let form =
        format!("--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n{part}\r\n--b--\r\n");

    let request = site.client.post(&url).header("Content-Type", "multipart/form-data; boundary=b");
    assert_eq!(json(&site, request.body(form)).await["file"], 9 << 20);

    let head = "POST /upload HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 300000000\r\n\r\n";
    assert!(site.raw(head).starts_with("HTTP/1.1 413"));

    let chunks = (0..300).map(|_| Ok::<_, std::io::Error>(vec![7_u8; 10_000]));
    let stream = reqwest::Body::wrap_stream(futures_util::stream::iter(chunks));
    let request = site.client.put(&url).header("Content-Type", "application/octet-stream");
    assert_eq!(json(&site, request.body(stream)).await["body"], 3_000_000);
    end(site).await;
}

#[tokio::test]
async fn responses_are_streamed() {
    let site = site().await;

    let mut response = site.get("/slow").await;
    let first = tokio::time::timeout(TIMEOUT, response.chunk()).await.unwrap();
    assert_eq!(first.unwrap().unwrap(), "first");
    fs::write(site.root().join("public/go"), "").unwrap();
    let rest = tokio::time::timeout(TIMEOUT, response.chunk()).await.unwrap();

    assert_eq!(rest.unwrap().unwrap(), " last");
    end(site).await;
}

#[tokio::test]
async fn script_that_continues_after_its_response_does_not_delay_the_next_page() {
    let site = site().await;
    let script = "<?php echo 'early'; fastcgi_finish_request();
        while (!file_exists('go')) { usleep(1000); clearstatcache(); }";
    fs::write(site.root().join("public/early.php"), script).unwrap();

    let early = site.get("/early.php").await.text().await.unwrap();
    let next = tokio::time::timeout(TIMEOUT, site.get("/a.php/x")).await;
    fs::write(site.root().join("public/go"), "").unwrap();

    assert_eq!(early, "early");
    assert_eq!(next.unwrap().status(), StatusCode::OK);
    end(site).await;
}

#[tokio::test]
async fn php_fpm_startup_failure_is_reported_immediately() {
    let project = tempfile::tempdir().unwrap();
    let site = static_site::Site {
        project: project.path().to_owned(),
        document_root: PathBuf::new(),
        package: None,
        data: None,
        php: Some("/bin/false".into()),
        mounts: Vec::new(),
        kept: Vec::new(),
        public_files: Vec::new(),
        is_immutable: false,
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();

    let serving = static_site::serve(&site, listener, tokio_util::sync::CancellationToken::new());

    let error = tokio::time::timeout(Duration::from_secs(10), serving).await.unwrap().unwrap_err();
    let reason = std::error::Error::source(&error).unwrap().to_string();
    assert!(reason.contains("exit status: 1"), "{reason}");
}

#[tokio::test]
async fn rewrite_rules_run_scripts_and_never_expose_their_source() {
    let php_fpm = need::PHP_FPM.path();
    // The directory that a killed server with the same PID has left behind.
    let leftover = std::env::temp_dir().join(format!("php-fpm-{}", std::process::id()));
    fs::create_dir(&leftover).unwrap();
    fs::write(leftover.join("php.sock"), "").unwrap();

    let project = tempfile::tempdir().unwrap();
    let data = tempfile::tempdir().unwrap();
    let at = |name: &str| project.path().join(name);
    fs::write(at("api.php"), "<?php echo 'made ', 1 + 1;").unwrap();
    fs::write(at("old.html"), "old").unwrap();
    fs::write(at("_redirects"), "/v1/* /api.php 200\n/old.html /api.php 200!\n").unwrap();
    let protected =
        "/in/*\n  Basic-Auth: me:secret\n/admin.php\n  Basic-Auth: me:secret\n/about.html\n  Basic-Auth: me:secret\n";
    fs::write(at("_headers"), protected).unwrap();
    fs::write(at("admin.php"), "<?php echo 'inside';").unwrap();
    fs::write(at("about.html"), "inside").unwrap();
    fs::create_dir(data.path().join("files")).unwrap();
    fs::write(data.path().join("files/cat.txt"), "miaow").unwrap();
    std::os::unix::fs::symlink(data.path().join("files"), at("uploads")).unwrap();

    let site = static_site::Site {
        project: project.path().to_owned(),
        document_root: PathBuf::new(),
        package: None,
        data: Some(data.path().canonicalize().unwrap()),
        php: Some(php_fpm),
        mounts: Vec::new(),
        kept: Vec::new(),
        public_files: Vec::new(),
        is_immutable: false,
    };
    let site = Site::serve(project, site).await;

    for path in ["/v1/users", "/old.html", "/api.php"] {
        assert_eq!(site.get(path).await.text().await.unwrap(), "made 2", "{path}");
    }
    assert_eq!(site.get("/uploads/cat.txt").await.text().await.unwrap(), "miaow");

    for path in ["/in/a", "/admin.php", "/admin.php/x", "/about.html", "/about", "/%61bout"] {
        let status = site.get(path).await.status();
        assert_eq!(status, StatusCode::UNAUTHORIZED, "{path}");
    }

    // An application could take a path that cannot be decoded for a protected path.
    fs::write(site.root().join("index.php"), "<?php echo 'inside';").unwrap();
    assert_eq!(site.get("/in/%FF").await.status(), StatusCode::NOT_FOUND);

    let login = [(reqwest::header::AUTHORIZATION, "Basic bWU6c2VjcmV0")];
    for path in ["/admin.php/x", "/about"] {
        let page = site.get_with(path, &login).await.text().await.unwrap();
        assert_eq!(page, "inside", "{path}");
    }
    end(site).await;
}
