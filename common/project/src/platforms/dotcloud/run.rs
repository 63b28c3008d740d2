//! The processes of a service: its web server, its other programs, and what runs before them.

use std::collections::BTreeMap;

use common::manifest::runtime;

use super::program;
use super::service::{Service, ServiceKind};
use crate::draft::programs::with_exec;
use crate::draft::{Draft, Language, Process, Program};
use crate::platforms::{crontab, supervisord};
use crate::source::Source;

/// Adds the instance types of a service.
pub(super) fn add(service: &Service, source: &Source<'_>, draft: &mut Draft) {
    let public_ports = service.public_ports();
    let has_port = !public_ports.is_empty() || !(service.is_worker || service.kind == ServiceKind::Custom);
    for (port, _) in
        service.ports.iter().filter(|(port, kind)| kind != "http" || public_ports.first() != Some(&port.as_str()))
    {
        draft.notice(format!(
            "{}: port `{port}` of `{}` is not reachable from outside: each type has one port, for HTTP",
            service.reason, service.name
        ));
    }

    let mut service_processes = processes(service, source, draft);
    if let Some(server) = server(service, source) {
        service_processes.insert(0, Process::new(&service.name, server, &service.reason));
    }

    // The process that declares a port gets the requests.
    let is_server = |process: &Process| match &process.program {
        Program::Shell(text) => text.contains("PORT") || text.contains("gunicorn") || text.contains("plackup"),
        Program::Files(_) | Program::Pages(_) | Program::Image(_) => true,
    };
    let server_index = service_processes.iter().position(is_server).unwrap_or(0);
    if service_processes.is_empty() {
        draft.notice(format!(
            "{}: `{}` names no process, and is left out: add one to the manifest that `pm init` writes",
            service.reason, service.name
        ));
    }

    for (index, mut process) in service_processes.into_iter().enumerate() {
        process.is_worker = !has_port || index != server_index;
        let instances = service.text("instances").and_then(|number| number.parse().ok());
        process.quantity = process.quantity.or(instances).or(Some(1));
        process.language = language(service);
        process.env.extend(variables(service));
        if service.kind != ServiceKind::Custom {
            process.keys.insert("directory", service.directory.as_str().into());
        }
        add_hooks(service, source, draft, &mut process, index == 0);
        draft.add_process(process);
    }

    if service.kind == ServiceKind::Node {
        add_fixed_port(service, source, draft);
    }
    if !service.base.is_empty() && source.has(&format!("{}nginx.conf", service.base)) {
        draft.notice(format!(
            "{}nginx.conf is not read: let the application serve the files that it names, or add a type with \
             `paasmaker.runtime.static`",
            service.base
        ));
    }
}

/// The variables that the processes of a service expect, in addition to the platform's own.
fn variables(service: &Service) -> BTreeMap<String, String> {
    let mut environment = service.environment.clone();
    let mut set = |name: &str, value: &str| {
        environment.insert(name.to_owned(), value.to_owned());
    };

    set("DOTCLOUD_SERVICE_NAME", &service.name);
    set("DOTCLOUD_SERVICE_ID", "0");
    if service.kind == ServiceKind::Ruby {
        let name = service.config.get("rack-env");
        set("RACK_ENV", name.map_or("production", String::as_str));
        set("GEM_HOME", "/home/dotcloud/gems");
        set("BUNDLE_PATH", "/home/dotcloud/gems");
    }
    if service.kind == ServiceKind::Perl {
        set("PERL5LIB", "/home/dotcloud/perl5/lib/perl5");
    }

    environment
}

/// The default program of the service type.
fn server(service: &Service, source: &Source<'_>) -> Option<Program> {
    if service.is_worker {
        return None;
    }

    let option = |name: &str, default: &str| service.config.get(name).map_or(default, String::as_str).to_owned();

    let command = match service.kind {
        ServiceKind::Python => {
            let workers = option("uwsgi_processes", "4");
            let timeout = option("uwsgi_harakiri", "60");
            format!("gunicorn --preload -w {workers} -t {timeout} -b 0.0.0.0:$PORT wsgi:application")
        }
        ServiceKind::Ruby => {
            let has_gems = source.has(&format!("{}Gemfile", service.base));
            let bundle = if has_gems { "bundle exec " } else { "" };
            format!("{bundle}rackup --host 0.0.0.0 --port $PORT")
        }
        ServiceKind::Perl => "plackup --port $PORT app.psgi".to_owned(),
        ServiceKind::Php => return Some(Program::Pages(service.directory.clone())),
        ServiceKind::Static => return Some(Program::Files(service.directory.clone())),
        ServiceKind::Node | ServiceKind::Custom | ServiceKind::Data(_) => return None,
    };
    Some(Program::Shell(format!("cd ~/current && exec {command}")))
}

/// The programs that the service names itself, and the programs in its `supervisord.conf`.
fn processes(service: &Service, source: &Source<'_>, draft: &mut Draft) -> Vec<Process> {
    let directory = if service.kind == ServiceKind::Custom { "~" } else { "~/current" };
    let port_export = service
        .public_ports()
        .first()
        .map(|port| format!("export PORT_{}=$PORT; ", port.to_ascii_uppercase()))
        .unwrap_or_default();
    let shell = |command: &str| Program::Shell(format!("{port_export}cd {directory} && {}", with_exec(command)));

    let mut processes = Vec::new();
    let has_no_server = server(service, source).is_none();
    if let Some(command) = service.text("process") {
        // The process must not have the same name as the service's own server.
        let suffix = if has_no_server { "" } else { "-process" };
        let name = format!("{}{suffix}", service.name);
        processes.push(Process::new(&name, shell(command), &service.reason));
    }

    let is_only_process = service.processes.len() == 1 && has_no_server;
    for (name, command) in &service.processes {
        let name = if is_only_process { service.name.clone() } else { format!("{}-{name}", service.name) };
        processes.push(Process::new(&name, shell(command), &service.reason));
    }

    let file = format!("{}supervisord.conf", service.base);
    if let Some(text) = source.text(&file) {
        processes.extend(supervisord::read(&file, &text, draft).into_iter().map(|mut process| {
            process.name = crate::draft::label(&format!("{}-{}", service.name, process.name));
            if let Program::Shell(command) = &process.program {
                process.program = shell(command);
            }
            process
        }));
    }

    if processes.is_empty() && service.kind == ServiceKind::Custom {
        processes.push(Process::new(&service.name, shell("~/run"), &service.reason));
    }
    processes
}

fn language(service: &Service) -> Option<Language> {
    let plugin = match service.kind {
        ServiceKind::Python => runtime::PYTHON,
        ServiceKind::Node => runtime::NODE,
        ServiceKind::Ruby => runtime::RUBY,
        ServiceKind::Php => runtime::PHP,
        ServiceKind::Perl | ServiceKind::Static | ServiceKind::Custom | ServiceKind::Data(_) => {
            return None;
        }
    };
    Some(Language::latest(plugin, &service.reason))
}

/// Adds the startup commands in the order of a push: first the files with the variables, then the hook.
fn add_hooks(service: &Service, source: &Source<'_>, draft: &mut Draft, process: &mut Process, is_first: bool) {
    let reason = &service.reason;
    process.startup(format!("ln -sfn {} current; mkdir -p data", service.directory), reason);
    process.startup("environment_file environment.json environment.yml environment.yaml", reason);

    let default_hook = format!("{}postinstall", service.base);
    let (file, command) = match service.text("postinstall") {
        Some(hook) => {
            let file = format!("{}{}", service.base, hook.trim_start_matches("./"));
            (file, format!("(cd current && {})", program(hook, service, source)))
        }
        None if source.has(&default_hook) => {
            let command = "[ ! -x current/postinstall ] || (cd current && ./postinstall)";
            (default_hook, command.to_owned())
        }
        None => return,
    };

    if is_first {
        crontab::add(source, draft, process, &file, &service.base);
    }
    process.startup(command, &file);

    let crons = process.crons.iter().map(|cron| cron.action.text());
    let text = source.text(&file).unwrap_or_default() + &crons.collect::<String>();
    if text.contains("~/data") || text.contains("/home/dotcloud/data") {
        draft.keep("data", &file);
    }
}

/// Node.js programs had to listen on 8080, and many contain that number.
fn add_fixed_port(service: &Service, source: &Source<'_>, draft: &mut Draft) {
    let files = source.paths.iter().filter(|path| {
        let name = path.strip_prefix(&service.base).unwrap_or_default();
        !name.contains('/') && [".js", ".coffee"].iter().any(|extension| name.ends_with(extension))
    });

    for file in files {
        let text = (source.read)(file).unwrap_or_default();
        let Some((number, _)) =
            (1..).zip(text.lines()).find(|(_, line)| line.contains("8080") && !line.contains("PORT"))
        else {
            continue;
        };

        if let Some(server) = draft.processes.last_mut()
            && !server.is_worker
            && source.may_fix_port()
        {
            server.keys.insert("port", 8080.into());
        } else {
            draft.notice(format!(
                "{file}:{number} listens on 8080: use the port in PORT instead, as in \
                 `listen(process.env.PORT || 8080)`"
            ));
        }
    }
}
