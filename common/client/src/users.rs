//! Users.

use common::api::users::REMOVE;
use common::user::UserName;

use crate::{Client, Error};

impl Client {
    /// Removes a user, with or without the tokens that the user has created.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn remove_user(&self, user: &UserName, keeps_tokens: bool, key: &str) -> Result<(), Error> {
        let path = REMOVE.path_to(user);
        let path = format!("{path}?keep_tokens={keeps_tokens}");
        self.transport.change(&REMOVE, &path, &(), Some(key)).await.map(drop)
    }
}
