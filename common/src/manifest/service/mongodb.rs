//! MongoDB.

use super::{ClientPrograms, DatabaseKind, ExportedData, Server, ServiceKind};
use crate::application::StopSignal;
use crate::manifest::runtime::IMAGE;

/// A database on a managed MongoDB server, which runs from an image because Debian has no package.
pub const MONGODB: &str = "paasmaker.service.mongodb";

pub(super) const KIND: ServiceKind = ServiceKind {
    plugin: MONGODB,
    port: 27017,
    protocol: "mongodb",
    variables: &[("MONGODB_URI", "url"), ("MONGO_URL", "url")],
    database: Some(DatabaseKind {
        title: "MongoDB",
        extension: "tar.gz",
        exported_data: ExportedData::Nothing,
        stages_imports: false,
        client: CLIENT,
        server: Some(Server {
            managed: MONGODB,
            shared: MONGODB,
            runtime: IMAGE,
            title: "MongoDB",
            package: "",
            administrator: "app",
            stop: StopSignal::Term,
            reads_older: false,
        }),
    }),
};

/// Nodes have none of MongoDB's programs: the shell runs in the server's image.
const CLIENT: ClientPrograms = ClientPrograms {
    package: "",
    variables: &[],
    arguments: |_| Vec::new(),
    shell: &[],
    query: &[],
    tables: "",
    export: &[],
    import: &[],
};
