//! Calls about tokens, and about the switch that enforces them. No secret reaches this module.

use meridian_proto::{token_to_wire, v1};
use meridian_types::{Code, Failure, Roles};

use crate::auth::RequestContext;
use crate::state::RouterState;

pub(super) async fn create(
    router: &RouterState,
    context: &RequestContext,
    request: v1::CreateTokenRequest,
) -> Result<v1::CreateTokenReply, Failure> {
    let object = format!("{}, {}", request.name, Roles::from(request.roles.clone().unwrap_or_default()));
    router.audited(&context.caller, "create token", &object, router.cluster.create_token(context, request)).await?;
    Ok(v1::CreateTokenReply { version: router.cluster.map().version })
}

pub(super) async fn revoke(
    router: &RouterState,
    context: &RequestContext,
    name: &str,
) -> Result<v1::RevokeTokenReply, Failure> {
    router.audited(&context.caller, "revoke token", name, router.cluster.revoke_token(context, name)).await?;
    Ok(v1::RevokeTokenReply { version: router.cluster.map().version })
}

pub(super) async fn list(router: &RouterState, context: &RequestContext) -> Result<v1::ListTokensReply, Failure> {
    let map = router.cluster.refresh(context).await?;
    let mut tokens: Vec<v1::Token> = map.authentication().tokens.values().map(token_to_wire).collect();
    tokens.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(v1::ListTokensReply { tokens })
}

pub(super) async fn set_authentication(
    router: &RouterState,
    context: &RequestContext,
    request: v1::SetAuthenticationRequest,
) -> Result<v1::SetAuthenticationReply, Failure> {
    if !request.admin_token_hash.is_empty() {
        return Err(Failure::new(Code::BadRequest, "only nodes take `admin_token_hash`: use CreateToken"));
    }
    let action = if request.enabled { "enable authentication" } else { "disable authentication" };
    if request.enabled && !context.caller.has_admin_certificate {
        check_admin_token(router, context, action).await?;
    }
    router.audited(&context.caller, action, "", router.cluster.set_authentication(context, request)).await?;
    Ok(v1::SetAuthenticationReply { version: router.cluster.map().version })
}

/// Keeps a caller from locking itself out.
async fn check_admin_token(router: &RouterState, context: &RequestContext, action: &str) -> Result<(), Failure> {
    let map = router.cluster.refresh(context).await?;
    let (code, why) = match router.token_of(&context.caller, &map) {
        Ok(token) if token.roles.is_admin => return Ok(()),
        Ok(token) => (Code::Forbidden, format!("token {:?} lacks the role --admin", token.name)),
        Err(failure) => (failure.code, failure.message),
    };
    let failure = Failure::new(code, format!("only a valid admin token can turn authentication on: {why}"));
    router.audit_refusal(&context.caller, action, "", &failure);
    Err(failure)
}
