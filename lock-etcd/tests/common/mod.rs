//! The users that the conformance suite and the server tests share.
use etcd_client::{Client, Error, Permission};

/// The password of both users. It needs escaping in a URL.
pub(crate) const PASSWORD: &str = "s3cret/@";

/// Enables authentication, with `root` and a user `app` that has only the documented permissions.
pub(crate) async fn enable_auth(client: &Client) -> Result<(), Error> {
    let mut auth = client.auth_client();
    auth.role_add("locks").await?;
    auth.role_grant_permission("locks", Permission::read_write("lock/").with_prefix()).await?;
    for (user, role) in [("root", "root"), ("app", "locks")] {
        auth.user_add(user, PASSWORD, None).await?;
        auth.user_grant_role(user, role).await?;
    }
    auth.auth_enable().await.map(drop)
}
