//! The list of tokens, and the switch that enforces them. No secret reaches this module.

use meridian_client::Cluster;
use meridian_proto::{token_to_wire, v1};
use meridian_types::{Code, Failure};

use crate::auth::RequestContext;
use crate::services::Services;

pub(super) async fn list(cluster: &Cluster, context: &RequestContext) -> Result<v1::ListTokensReply, Failure> {
    let map = cluster.refresh(context).await?;
    let mut tokens: Vec<v1::Token> = map.authentication().tokens.values().map(token_to_wire).collect();
    tokens.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(v1::ListTokensReply { tokens })
}

pub(super) async fn set_authentication(
    router: &Services,
    context: &RequestContext,
    request: v1::SetAuthenticationRequest,
) -> Result<(), Failure> {
    if !request.admin_token_hash.is_empty() {
        return Err(Failure::new(Code::BadRequest, "only nodes take `admin_token_hash`: use CreateToken"));
    }
    let action = if request.enabled { "enable authentication" } else { "disable authentication" };
    if request.enabled && !context.caller.has_admin_certificate {
        check_admin_token(router, context, action).await?;
    }
    router.auth.audited(&context.caller, action, "", router.cluster.set_authentication(context, request)).await
}

/// Keeps a caller from locking itself out.
async fn check_admin_token(router: &Services, context: &RequestContext, action: &str) -> Result<(), Failure> {
    let map = router.cluster.refresh(context).await?;
    let (code, why) = match router.auth.token_of(&context.caller, &map) {
        Ok(token) if token.roles.is_admin => return Ok(()),
        Ok(token) => (Code::Forbidden, format!("token {:?} lacks the role --admin", token.name)),
        Err(failure) => (failure.code, failure.message),
    };
    let failure = Failure::new(code, format!("only a valid admin token can turn authentication on: {why}"));
    router.auth.audit_refusal(&context.caller, action, "", &failure);
    Err(failure)
}
