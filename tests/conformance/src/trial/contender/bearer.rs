//! Passes a contender's grant to another client, as a ticket does.
use super::Contender;

impl Contender {
    /// Returns a contender on a new backend instance that knows this contender's owner and token, but not its place.
    pub(crate) fn bearer(&self) -> Self {
        self.bearer_on(&self.trial.contender())
    }

    /// Like [`bearer`](Self::bearer), on the backend instance of `client`.
    pub(crate) fn bearer_on(&self, client: &Self) -> Self {
        let mut bearer = client.sibling_for(self.name());
        bearer.claim.owner = self.claim.owner;
        bearer.claim.token = self.claim.token;
        bearer.claim.unsure = true;
        bearer.last_grant = self.last_grant;
        bearer
    }
}
