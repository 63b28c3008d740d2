//! The build steps of each service, in the order of a push to dotCloud.

use common::launch::quoted;

use super::service::{Service, ServiceKind};
use super::{in_directory, program};
use crate::draft::{Command, Draft};
use crate::source::Source;

/// Adds the build steps of all services, which share one package.
pub(super) fn add(services: &[Service], source: &Source<'_>, draft: &mut Draft) {
    let hook_commands = |key| {
        services
            .iter()
            .filter_map(move |service| {
                let command = program(service.text(key)?, service, source);
                Some(in_directory(&service.directory, &command, &service.reason))
            })
            .collect::<Vec<Command>>()
    };

    draft.prepare.extend(hook_commands("prebuild"));
    add_python(services, source, draft);

    for service in services {
        add_pear(service, source, draft);
        for command in installs(service, source) {
            let command = in_directory(&service.directory, &command, &service.reason);
            if !draft.prepare.iter().any(|earlier| earlier.text == command.text) {
                draft.prepare.push(command);
            }
        }

        if let Some(script) = service.text("buildscript") {
            let variables: String =
                service.build_variables.iter().map(|(name, value)| format!("{name}={} ", quoted(value))).collect();
            let script = quoted(&format!("./{}", script.trim_start_matches("./")));
            let command = format!("env {variables}{script}");
            draft.prepare.push(in_directory("code", &command, &service.reason));
        }
    }

    draft.prepare.extend(hook_commands("postbuild"));
}

/// The `requirements` of PHP are packages of PEAR and PECL, which Debian names like `php-mail-mime`.
fn add_pear(service: &Service, source: &Source<'_>, draft: &mut Draft) {
    if service.kind != ServiceKind::Php {
        return;
    }

    for package in &service.requirements {
        let name =
            package.rsplit('/').next().and_then(|name| name.split('-').next()).unwrap_or_default().to_ascii_lowercase();
        let name = name.trim_start_matches("pecl_").replace('_', "-").replace("phpredis", "redis");
        crate::draft::apt::add(&format!("php-{name}"), &service.reason, source, draft);
    }
}

/// The commands that install the packages of a service: first the packages in its files, then its `requirements`.
fn installs(service: &Service, source: &Source<'_>) -> Vec<String> {
    let (file, install_from_file, install_package) = match service.kind {
        ServiceKind::Node => ("package.json", "npm install", "npm install "),
        ServiceKind::Ruby => (
            "Gemfile",
            "BUNDLE_PATH=/home/dotcloud/gems bundle install",
            "gem install --install-dir /home/dotcloud/gems ",
        ),
        ServiceKind::Php => ("composer.json", "composer install --no-dev --no-interaction", ""),
        ServiceKind::Perl => (
            "Makefile.PL",
            "cpanm --local-lib /home/dotcloud/perl5 --installdeps .",
            "cpanm --local-lib /home/dotcloud/perl5 ",
        ),
        ServiceKind::Python | ServiceKind::Static | ServiceKind::Custom | ServiceKind::Data(_) => {
            return Vec::new();
        }
    };

    let mut commands = Vec::new();
    if source.has(&format!("{}{file}", service.base)) {
        commands.push(install_from_file.to_owned());
    }
    // `add_pear` handles the `requirements` of PHP.
    if service.kind != ServiceKind::Php {
        commands.extend(service.requirements.iter().map(|package| format!("{install_package}{package}")));
    }
    commands
}

/// One environment for all Python services: `env`, where programs look for it, and `.venv`, whose programs come first
/// in the path.
fn add_python(services: &[Service], source: &Source<'_>, draft: &mut Draft) {
    let mut files: Vec<String> = Vec::new();
    let mut packages: Vec<String> = Vec::new();
    let mut reason = None;
    for service in services.iter().filter(|service| service.kind == ServiceKind::Python) {
        reason.get_or_insert_with(|| service.reason.clone());
        if source.has(&format!("{}requirements.txt", service.base)) {
            files.push(format!("{}/requirements.txt", service.directory));
        }
        if !service.is_worker {
            packages.push("gunicorn".to_owned());
        }

        // dotCloud treated `name=1.2` like `name==1.2`.
        let requirements = service.requirements.iter().map(|package| match package.split_once('=') {
            Some((name, version)) if !version.starts_with('=') && !name.ends_with(['<', '>', '!', '~']) => {
                format!("{name}=={version}")
            }
            _ => package.clone(),
        });
        packages.extend(requirements);
    }
    let Some(reason) = reason else {
        return;
    };

    files.dedup();
    packages.sort();
    packages.dedup();

    draft.arrange("python3 -m venv .venv && ln -s .venv env", &reason);
    let files: String = files.iter().map(|file| format!(" -r {}", quoted(file))).collect();
    let packages: String = packages.iter().map(|package| format!(" {}", quoted(package))).collect();
    if !files.is_empty() || !packages.is_empty() {
        draft.prepare(format!(".venv/bin/pip install{files}{packages}"), &reason);
    }
}
