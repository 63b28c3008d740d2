//! Five servers of different kinds, each with an application that says how it read a request.
//!
//! The answer is the line `seen METHOD TARGET LENGTH-OF-BODY ADDRESS-OF-CLIENT`.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use testing::{Need, need};
use tokio::process::Command;

use crate::harness::program::{Port, Program, server_dir};

/// For servers that start a program for each request.
const CGI: &str = r#"#!/bin/sh
text="seen $REQUEST_METHOD $REQUEST_URI $(wc -c) $HTTP_X_FORWARDED_FOR
"
printf 'Content-Type: text/plain\r\nContent-Length: %s\r\n\r\n%s' "${#text}" "$text"
"#;

/// One kind of server: how it is installed, configured and started.
pub(super) struct ServerKind {
    program: Need,
    /// The name of its configuration, and the text.
    configuration: (&'static str, &'static str),
    arguments: &'static str,
}

pub(super) const NGINX: ServerKind = ServerKind {
    program: need::NGINX,
    // nginx proxies requests to itself, because only then does it read their bodies.
    configuration: (
        "nginx.conf",
        r#"
daemon off; master_process off; pid PLACE/pid; error_log PLACE/error;
events {}
http {
    access_log off; default_type text/plain; keepalive_requests 100000;
    client_body_temp_path PLACE/1; proxy_temp_path PLACE/2; fastcgi_temp_path PLACE/3;
    uwsgi_temp_path PLACE/4; scgi_temp_path PLACE/5;
    map $http_content_length $length { "" 0; default $http_content_length; }
    server { listen 127.0.0.1:PORT; location / { proxy_pass http://unix:PLACE/inner; } }
    server {
        listen unix:PLACE/inner;
        location / { return 200 "seen $request_method $request_uri $length $http_x_forwarded_for\n"; }
    }
}
"#,
    ),
    arguments: "-c PLACE/nginx.conf",
};

pub(super) const APACHE: ServerKind = ServerKind {
    program: need::APACHE,
    configuration: (
        "apache.conf",
        r#"
ServerRoot PLACE
DefaultRuntimeDir PLACE
PidFile PLACE/pid
ErrorLog PLACE/error
ServerName localhost
Listen 127.0.0.1:PORT
User nobody
Group nogroup
MaxKeepAliveRequests 0
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule env_module /usr/lib/apache2/modules/mod_env.so
LoadModule alias_module /usr/lib/apache2/modules/mod_alias.so
LoadModule cgi_module /usr/lib/apache2/modules/mod_cgi.so
SetEnv ap_trust_cgilike_cl 1
ScriptAliasMatch "^" PLACE/seen
"#,
    ),
    arguments: "-X -f PLACE/apache.conf",
};

pub(super) const LIGHTTPD: ServerKind = ServerKind {
    program: need::LIGHTTPD,
    configuration: (
        "lighttpd.conf",
        r#"
server.bind = "127.0.0.1"
server.port = PORT
server.document-root = "PLACE"
server.max-keep-alive-requests = 100000
server.http-parseopts = ("method-get-body" => "enable", "url-normalize" => "disable")
server.modules = ("mod_rewrite", "mod_cgi")
url.rewrite-once = ("" => "/seen")
cgi.assign = ("" => "/bin/sh")
"#,
    ),
    arguments: "-D -f PLACE/lighttpd.conf",
};

pub(super) const NODE: ServerKind = ServerKind {
    program: need::NODE,
    configuration: (
        "server.js",
        r#"
require("http").createServer((request, response) => {
    let length = 0;
    request.on("data", part => { length += part.length; });
    request.on("end", () => {
        const address = request.headers["x-forwarded-for"];
        response.end(`seen ${request.method} ${request.url} ${length} ${address}\n`);
    });
}).listen(PORT, "127.0.0.1");
"#,
    ),
    arguments: "server.js",
};

pub(super) const GUNICORN: ServerKind = ServerKind {
    program: need::GUNICORN,
    configuration: (
        "application.py",
        r#"
def application(environ, start):
    length = len(environ["wsgi.input"].read())
    words = environ["REQUEST_METHOD"], environ["RAW_URI"], length, environ["HTTP_X_FORWARDED_FOR"]
    text = ("seen %s %s %s %s\n" % words).encode("latin-1")
    start("200 OK", [("Content-Length", str(len(text)))])
    return [text]
"#,
    ),
    arguments: "--bind 127.0.0.1:PORT --worker-class gthread --threads 4 --keep-alive 60 \
                --log-level critical application",
};

impl ServerKind {
    /// Starts the server on a free port.
    pub(super) async fn start(&self) -> Program {
        let program = self.program.path();
        let directory = server_dir();
        let port = Port::reserve();
        let path = directory.path().to_str().unwrap().to_owned();
        let number = port.address.port().to_string();

        let fill = |text: &str| text.replace("PLACE", &path).replace("PORT", &number);
        let (name, text) = self.configuration;
        std::fs::write(directory.path().join(name), fill(text)).unwrap();
        let script = directory.path().join("seen");
        std::fs::write(&script, CGI).unwrap();
        std::fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();

        let mut command = Command::new(program);
        command.args(fill(self.arguments).split(' '));
        Program::start(&mut command, port, directory).await
    }
}
