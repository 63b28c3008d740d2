//! Reads the parameters of the image runtime, and the keys of a type's network.

use super::super::runtime::LAUNCH_COMMAND;
use super::super::tree::Node;
use super::{Read, boolean, integer, items, name, parse_list, require, span, text, texts};
use crate::application::SandboxSpec;
use crate::application::image::{
    ContainerSpec, HealthCommand, ImageSource, ImageSpec, Readiness, RestartPolicy, Volume, absolute_path,
};
use crate::id::{ApplicationName, InstanceTypeName};
use crate::launch;

/// Reads the image of a type.
pub(super) fn image(parameters: &Node, owner: &InstanceTypeName) -> Read<ImageSpec> {
    let optional = |key| parameters.get(key).map(text).transpose();
    let parse_file = |text: &str| {
        let (source, target) = text.split_once(':')?;
        Some((absolute_path(target)?, source.to_owned()))
    };

    Ok(ImageSpec {
        source: match parameters.get("build") {
            Some(build) => dockerfile(build)?,
            None => ImageSource::Registry { reference: text(require(parameters, "image")?)?, digest: None },
        },
        entrypoint: optional("entrypoint")?,
        command: optional(LAUNCH_COMMAND)?,
        user: optional("user")?,
        directory: optional("directory")?,
        volumes: parse_list(parameters, "volumes", |text| Volume::parse(text, owner))?,
        ephemeral: parse_list(parameters, "ephemeral", absolute_path)?,
        files: parse_list(parameters, "files", parse_file)?.into_iter().collect(),
        health: parameters.get("healthcheck").map(health).transpose()?,
        has_init: boolean(parameters, "init")?,
        interpolates: boolean(parameters, "interpolate")?,
        is_updated: boolean(parameters, "auto_update")?,
        container: container(parameters)?,
    })
}

fn container(parameters: &Node) -> Read<ContainerSpec> {
    let word = |key| parameters.get(key).and_then(Node::text);
    let ready = match word("ready") {
        Some("healthy") => Readiness::Healthy,
        Some("completed") => Readiness::Completed,
        _ => Readiness::Started,
    };
    let contents = parameters.get("contents").map(texts).transpose()?;

    Ok(ContainerSpec {
        environment: parameters.get("environment").map(texts).transpose()?,
        inherits: boolean(parameters, "inherit")?,
        contents: contents
            .into_iter()
            .flatten()
            .filter_map(|(path, text)| Some((absolute_path(&path)?, text)))
            .collect(),
        read_only: parse_list(parameters, "read_only", absolute_path)?,
        restart: match word("restart") {
            Some("never") => RestartPolicy::Never,
            Some("on-failure") => RestartPolicy::OnFailure,
            _ if ready == Readiness::Completed => RestartPolicy::OnFailure,
            _ => RestartPolicy::Always,
        },
        ready,
    })
}

fn dockerfile(build: &Node) -> Read<ImageSource> {
    let text_or = |key, default: &'static str| build.get(key).and_then(Node::text).unwrap_or(default);
    let context = text_or("context", ".").trim_end_matches('/');
    let file = format!("{context}/{}", text_or("dockerfile", "Dockerfile"));

    Ok(ImageSource::Dockerfile {
        context: context.to_owned(),
        file: file.trim_start_matches("./").to_owned(),
        target: build.get("target").map(text).transpose()?,
        arguments: build.get("args").map(texts).transpose()?.unwrap_or_default(),
    })
}

fn health(node: &Node) -> Read<HealthCommand> {
    let defaults = HealthCommand::default();
    Ok(HealthCommand {
        // Of the checked commands, only the empty one has no words.
        arguments: launch::arguments(&text(require(node, "command")?)?, None).unwrap_or_default(),
        interval: span(node, "interval", defaults.interval)?,
        timeout: span(node, "timeout", defaults.timeout)?,
        retries: integer(node, "retries", defaults.retries)?,
    })
}

/// Reads the keys of a type's network.
pub(super) fn sandbox(instance: &Node) -> Read<SandboxSpec> {
    Ok(SandboxSpec {
        port: u16::try_from(integer(instance, "port", 0)?).ok().filter(|port| *port != 0),
        is_private: instance.get("public").is_some() && !boolean(instance, "public")?,
        aliases: items(instance, "aliases").map(text).collect::<Read<_>>()?,
        after: items(instance, "after").map(|node| name(node, InstanceTypeName::parse)).collect::<Read<_>>()?,
        has_apt: false,
        has_own_network: boolean(instance, "own_network")?,
        allow_from: items(instance, "allow_from")
            .map(|node| name(node, ApplicationName::parse))
            .collect::<Read<_>>()?,
    })
}
