//! Pages in PHP: finds the script for a path, and passes the request to `php-fpm`.
//!
//! | path | what answers |
//! | --- | --- |
//! | `/a.php/x` | `a.php`, with `/x` as `PATH_INFO` |
//! | `/news/` | `news/index.php`, or `news/index.html` |
//! | `/style.css` | the file |
//! | anything else | `index.php`, the front controller, if there is one |

mod exchange;
mod pool;
mod record;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use http::request::Parts;
use http::{HeaderMap, Request, Response, StatusCode};
use hyper::body::Incoming;

use super::body::ResponseBody;
use super::file::{PathKind, Root};
use super::path::RequestPath;
use super::response::{Files, text};
use super::rules::RuleOutcome;

use exchange::{Upload, exchange};
pub(super) use pool::Pool;

const INDEX_FILE: &str = "index.php";
/// Tells PHP that a web server has chosen the script.
const REDIRECT_STATUS: &str = "200";

/// The connection to `php-fpm`.
#[derive(Debug)]
pub(super) struct Php {
    socket: PathBuf,
    document_root: PathBuf,
}

/// The script that answers a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Script {
    /// The script's path, relative to the document root.
    pub(super) file: String,
    /// The rest of the request's path after the script.
    rest: String,
    /// True for the front controller, which answers requests for missing files.
    is_front: bool,
}

/// The script that answers a request, if there is one: the path's script, unless the site's rules choose another.
pub(super) fn choose(files: &Files, path: &str, names: &[String]) -> Option<Script> {
    let script = script(&files.root, path);
    let exists = match &script {
        Some(script) => !script.is_front,
        None => files.root.kind(&names.join("/")).is_some(),
    };
    let chosen = match files.rules().outcome(names, exists) {
        Some(RuleOutcome::File(_, target)) => self::script(&files.root, &target).filter(|script| !script.is_front),
        Some(RuleOutcome::Redirect(..)) => None,
        None => script,
    };
    chosen.filter(|script| files.root.may_run(&script.file))
}

/// The script for a path; none for other files, and for missing files without a front controller.
fn script(root: &Root, path: &str) -> Option<Script> {
    let front_controller = || {
        let has_front = root.kind(INDEX_FILE) == Some(PathKind::File);
        has_front.then(|| Script { file: INDEX_FILE.to_owned(), rest: String::new(), is_front: true })
    };
    let Some(path) = RequestPath::parse(path) else {
        // No file can have such a name, but an application may understand it. Hidden files stay hidden.
        let is_hidden = ["/.", "/%2e", "/%2E"].iter().any(|prefix| path.contains(prefix));
        return if is_hidden { None } else { front_controller() };
    };

    let is_file = |file: &str| root.kind(file) == Some(PathKind::File);
    for (index, name) in path.names.iter().enumerate() {
        let file = path.names[..=index].join("/");
        if name.to_ascii_lowercase().ends_with(".php") && is_file(&file) {
            let rest = path.names[index + 1..].iter().map(|name| format!("/{name}"));
            let end = if path.is_directory { "/" } else { "" };
            let rest = rest.collect::<String>() + end;
            return Some(Script { file, rest, is_front: false });
        }
    }

    let relative = path.relative();
    match root.kind(&relative) {
        Some(PathKind::File) => return None,
        Some(PathKind::Directory) if !path.is_directory => return None,
        Some(PathKind::Directory) => {
            let index = match relative.as_str() {
                "." => INDEX_FILE.to_owned(),
                directory => format!("{directory}/{INDEX_FILE}"),
            };
            if is_file(&index) {
                return Some(Script { file: index, rest: String::new(), is_front: false });
            }
            if is_file(&format!("{relative}/index.html")) {
                return None;
            }
        }
        None => {}
    }
    front_controller()
}

impl Php {
    pub(super) fn new(pool: &Pool, document_root: &Path) -> std::io::Result<Self> {
        Ok(Self { socket: pool.socket(), document_root: document_root.canonicalize()? })
    }

    /// Lets a script answer a request.
    pub(super) async fn respond(
        &self,
        script: &Script,
        request: Request<Incoming>,
        client: IpAddr,
    ) -> Response<ResponseBody> {
        let (head, body) = request.into_parts();
        let answer = async {
            let (upload, length) = Upload::of(body).await?;
            let parameters = self.parameters(script, &head, length, client);
            exchange(&self.socket, &parameters, upload, &head.method).await
        };
        answer.await.unwrap_or_else(|error| {
            if error.kind() == std::io::ErrorKind::FileTooLarge {
                super::log("paasmaker: an upload was too large: raise the limit with `pm set APP limits.body=1G`");
                return text(StatusCode::PAYLOAD_TOO_LARGE, "the upload is too large");
            }
            super::log(&format!("paasmaker: php-fpm did not answer {}: {error}", head.uri));
            text(StatusCode::BAD_GATEWAY, "the application failed to create this page")
        })
    }

    fn parameters(&self, script: &Script, head: &Parts, length: u64, client: IpAddr) -> Vec<(String, Vec<u8>)> {
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
        let host = header("host").unwrap_or_default();
        let server_name = host.rsplit_once(':').map_or(host, |(server_name, _)| server_name);
        let scheme = header("x-forwarded-proto").unwrap_or("http");
        let default_port = if scheme == "https" { "443" } else { "80" };
        let root = self.document_root.to_string_lossy();
        let path = format!("/{}", script.file);
        let client = client.to_string();

        let mut variables = vec![
            ("GATEWAY_INTERFACE", "CGI/1.1"),
            ("SERVER_SOFTWARE", "paasmaker"),
            ("REDIRECT_STATUS", REDIRECT_STATUS),
            ("REQUEST_METHOD", head.method.as_str()),
            ("REQUEST_URI", target),
            ("QUERY_STRING", head.uri.query().unwrap_or_default()),
            ("REQUEST_SCHEME", scheme),
            ("SERVER_NAME", server_name),
            ("SERVER_PORT", header("x-forwarded-port").unwrap_or(default_port)),
            ("REMOTE_ADDR", &client),
            ("DOCUMENT_ROOT", &root),
            ("DOCUMENT_URI", &path),
            ("SCRIPT_NAME", &path),
            ("CONTENT_TYPE", header("content-type").unwrap_or_default()),
        ];
        if !script.rest.is_empty() {
            variables.push(("PATH_INFO", &script.rest));
        }
        if scheme == "https" {
            variables.push(("HTTPS", "on"));
        }

        let file = format!("{root}{path}");
        let length = length.to_string();
        let protocol = format!("{:?}", head.version);
        variables.extend([
            ("SCRIPT_FILENAME", file.as_str()),
            ("CONTENT_LENGTH", &length),
            ("SERVER_PROTOCOL", &protocol),
        ]);

        let mut parameters: Vec<(String, Vec<u8>)> =
            variables.into_iter().map(|(name, value)| (name.to_owned(), value.as_bytes().to_vec())).collect();
        parameters.extend(headers(&head.headers));
        parameters
    }
}

/// The headers as CGI variables. `Proxy` is dropped because it would become `HTTP_PROXY`, which some programs trust.
/// Names with an underscore are dropped because they could replace another header with a hyphen.
fn headers(headers: &HeaderMap) -> impl Iterator<Item = (String, Vec<u8>)> {
    let names = headers.keys().map(http::HeaderName::as_str).filter(|name| *name != "proxy" && !name.contains('_'));
    names.map(|name| {
        let values: Vec<&[u8]> = headers.get_all(name).iter().map(http::HeaderValue::as_bytes).collect();
        let separator: &[u8] = if name == "cookie" { b"; " } else { b", " };
        let variable = format!("HTTP_{}", name.to_ascii_uppercase().replace('-', "_"));
        (variable, values.join(separator))
    })
}

#[cfg(test)]
mod tests {
    use super::super::Site;
    use super::*;

    #[test]
    fn path_resolves_to_a_script_a_file_or_the_front_controller() {
        let temp_dir = tempfile::tempdir().unwrap();
        for name in ["index.php", "a.php", "news/index.php", "docs/index.html", "b.css", "empty/x"] {
            let path = temp_dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }
        let root = Root::open(&Site {
            project: temp_dir.path().to_owned(),
            document_root: PathBuf::new(),
            package: None,
            data: None,
            php: None,
            mounts: Vec::new(),
            is_immutable: false,
            kept: Vec::new(),
            public_files: Vec::new(),
        })
        .unwrap();
        let resolve = |path| script(&root, path).map(|script| (script.file, script.rest));
        let some = |file: &str, rest: &str| Some((file.to_owned(), rest.to_owned()));

        assert_eq!(resolve("/"), some("index.php", ""));
        assert_eq!(resolve("/a.php"), some("a.php", ""));
        assert_eq!(resolve("/a.php/x/y%20z/"), some("a.php", "/x/y z/"));
        assert_eq!(resolve("/news/"), some("news/index.php", ""));
        assert_eq!(resolve("/wp-json/posts"), some("index.php", ""));
        assert_eq!(resolve("/empty/"), some("index.php", ""));
        for path in ["/b.css", "/news", "/docs/", "/.env", "/../a.php"] {
            assert_eq!(resolve(path), None, "{path}");
        }
    }

    #[test]
    fn headers_become_cgi_variables_without_allowing_spoofing() {
        let mut request_headers = HeaderMap::new();
        for (name, value) in
            [("proxy", "http://x"), ("x_real", "1"), ("x-real", "2"), ("cookie", "a=1"), ("cookie", "b=2")]
        {
            request_headers.append(name, value.parse().unwrap());
        }

        let variables: Vec<(String, Vec<u8>)> = headers(&request_headers).collect();

        let expected = [("HTTP_X_REAL", "2"), ("HTTP_COOKIE", "a=1; b=2")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.as_bytes().to_vec()));
        assert_eq!(variables, expected);
    }
}
