//! Certificates of hostnames: who signs them (`authority`, `zones`), which hostnames need them (`hostnames`), and which
//! exist (`keep`). `pacemaker_views::certificates` decides which are due.
//!
//! ```text
//! hostnames ──due_certificates(now)──► an authority ──► KeepCertificate ──► routers
//!                                                  └──► RecordCertificateFailure ──► later
//! ```
//! The leader obtains the certificates, and challenges of an authority do not enter the state. Keys are sealed, and
//! only pacemakers can open them.

pub mod authority;
pub mod hostnames;
pub mod keep;
pub mod previews;
pub mod zones;
