//! Changes of tokens and of the limits of databases. The router has checked the caller, and writes the audit log.

use meridian_meta::{Command, LimitsChange, Reply, TokenChange};
use meridian_proto::{ConvertError, limits_to_wire, metric_settings_to_wire, token_hash, v1};
use meridian_types::{ClusterRoles, Token};

use crate::control::series;
use crate::node::Node;
use crate::service::deadline_in;
use crate::service::write::proposal::{FailureWithLeader, unexpected_reply};

pub(super) async fn create_token(
    node: &Node,
    request: v1::CreateTokenRequest,
) -> Result<v1::CreateTokenReply, FailureWithLeader> {
    if request.lifetime < 0 {
        return Err(malformed(ConvertError::Unknown("lifetime", request.lifetime)));
    }
    let created = node.clock.now();
    let expires = (request.lifetime > 0).then(|| created.saturating_add(request.lifetime));
    let token = Token { name: request.name, roles: request.roles.unwrap_or_default().into(), created, expires };
    let hash = token_hash(&request.hash).map_err(malformed)?;
    let command = match token.roles.cluster {
        // Releases before 0.4 can read this one.
        ClusterRoles::NONE => Command::CreateToken { hash, token },
        roles => Command::Tokens(TokenChange::Create(hash, token, roles)),
    };
    Ok(v1::CreateTokenReply { version: apply(node, &command).await? })
}

pub(super) async fn revoke_token(node: &Node, name: String) -> Result<v1::RevokeTokenReply, FailureWithLeader> {
    Ok(v1::RevokeTokenReply { version: apply(node, &Command::RevokeToken { name, now: node.clock.latest() }).await? })
}

pub(super) async fn set_authentication(
    node: &Node,
    request: v1::SetAuthenticationRequest,
) -> Result<v1::SetAuthenticationReply, FailureWithLeader> {
    let hash = &request.admin_token_hash;
    let admin = (!hash.is_empty()).then(|| token_hash(hash)).transpose().map_err(malformed)?;
    let command = Command::SetAuthentication { is_enabled: request.enabled, admin, now: node.clock.latest() };
    Ok(v1::SetAuthenticationReply { version: apply(node, &command).await? })
}

pub(super) async fn set_limits(
    node: &Node,
    request: v1::SetLimitsRequest,
) -> Result<v1::SetLimitsReply, FailureWithLeader> {
    let v1::SetLimitsRequest { database, series, points_per_second, queries } = request;
    let change = LimitsChange { series, points_per_second, queries };
    let command = Command::SetLimits { database: database.clone(), change };
    let Reply::Limits(limits) = node.command(&command, deadline_in(&node.env, 0)).await? else {
        return Err(unexpected_reply("a change of limits"));
    };
    // A database that is over its new limit takes no further series from now on.
    series::report(node).await;
    Ok(v1::SetLimitsReply { limits: Some(limits_to_wire(&database, limits)), version: node.catalogue().version() })
}

pub(super) async fn set_metric_settings(
    node: &Node,
    request: v1::SetMetricSettingsRequest,
) -> Result<v1::SetMetricSettingsReply, FailureWithLeader> {
    let database = request.database.clone();
    let change = request.into_change(node.clock.steady()).map_err(|failure| (failure, None))?;
    let version = apply(node, &Command::SetMetricSettings(database.clone(), change)).await?;
    let settings = node.catalogue().metric_settings().get(&database).cloned().unwrap_or_default();
    Ok(v1::SetMetricSettingsReply { settings: Some(metric_settings_to_wire((&database, &settings))), version })
}

/// Proposes a command, and returns a version of the catalogue that has it.
async fn apply(node: &Node, command: &Command) -> Result<u64, FailureWithLeader> {
    node.command(command, deadline_in(&node.env, 0)).await?;
    Ok(node.catalogue().version())
}

fn malformed(error: ConvertError) -> FailureWithLeader {
    (error.into(), None)
}
