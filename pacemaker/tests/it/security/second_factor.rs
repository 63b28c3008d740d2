//! A cluster that requires a second factor.

use common::api::users::{LOGIN_POLICY, LoginPolicy, SET_LOGIN_POLICY};
use common::api::{NoQuery, account, sessions, ssh_keys};
use pacemaker_client::Client;
use reqwest::StatusCode;

use super::code;
use super::names::user_without_a_role;
use crate::harness::{fresh, http_client};

#[tokio::test]
async fn session_without_a_required_second_factor_can_only_set_it_up() {
    let (_directory, pacemaker) = fresh().await;
    let administrator = pacemaker.administrator();
    let session = user_without_a_role(&administrator).await;
    let ada = Client::new(std::slice::from_ref(&pacemaker.url), &session).unwrap();
    ada.get(&ssh_keys::LIST, (), &NoQuery {}).await.unwrap();

    let policy = LoginPolicy { requires_second_factor: true };
    administrator.change(&SET_LOGIN_POLICY, (), &policy, None).await.unwrap();

    assert_eq!(code(ada.get(&ssh_keys::LIST, (), &NoQuery {}).await), account::SECOND_FACTOR_REQUIRED);
    let add_key = http_client().post(format!("{}{}", pacemaker.url, ssh_keys::ADD.path)).bearer_auth(&session);
    assert_eq!(add_key.send().await.unwrap().status(), StatusCode::FORBIDDEN);

    assert!(ada.get(&account::VIEW, (), &NoQuery {}).await.unwrap().needs_second_factor);
    ada.change(&sessions::LOG_OUT, (), &(), None).await.unwrap();
    assert_eq!(administrator.get(&LOGIN_POLICY, (), &NoQuery {}).await.unwrap(), policy);
}
