//! Creates and revokes tokens, and audits that. No secret reaches this module.

use meridian_proto::v1;
use meridian_types::{Failure, Roles};

use super::CatalogueService;
use crate::auth::RequestContext;

impl CatalogueService {
    pub(crate) async fn create_token(
        &self,
        context: &RequestContext,
        request: v1::CreateTokenRequest,
    ) -> Result<(), Failure> {
        let roles = request.roles.clone().unwrap_or_default();
        if roles.backup || roles.monitor {
            // An older node would drop these roles without a word.
            self.check_version(context, "such a role").await?;
        }
        let object = format!("{}, {}", request.name, Roles::from(roles));
        self.auth.audited(&context.caller, "create token", &object, self.cluster.create_token(context, request)).await
    }

    pub(crate) async fn revoke_token(&self, context: &RequestContext, name: &str) -> Result<(), Failure> {
        self.auth.audited(&context.caller, "revoke token", name, self.cluster.revoke_token(context, name)).await
    }
}
