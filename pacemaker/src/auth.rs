//! Keys, passwords and certificates, by which users and nodes prove who they are.

pub(crate) mod authority;
pub(crate) mod openid;
pub(crate) mod passwords;
pub(crate) mod random;
pub(crate) mod sealing;
pub(crate) mod totp;
