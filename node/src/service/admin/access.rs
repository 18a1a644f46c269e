//! Changes of tokens and of the limits of databases. The router has checked the caller, and writes the audit log.

use meridian_meta::{Command, LimitsChange, Reply, TokenChange};
use meridian_proto::{ConvertError, limits_to_wire, metric_settings_to_wire, token_hash, v1};
use meridian_types::metrics::ServerLabelChange;
use meridian_types::{ClusterRoles, Token};

use crate::call::{FailureWithLeader, deadline_in, unexpected_reply};
use crate::control::series;
use crate::meta::MetaReplica;

pub(super) async fn create_token(
    meta: &MetaReplica,
    request: v1::CreateTokenRequest,
) -> Result<v1::CreateTokenReply, FailureWithLeader> {
    if request.lifetime < 0 {
        return Err(malformed(ConvertError::Unknown("lifetime", request.lifetime)));
    }
    let created = meta.process.clock.now();
    let expires = (request.lifetime > 0).then(|| created.saturating_add(request.lifetime));
    let token = Token { name: request.name, roles: request.roles.unwrap_or_default().into(), created, expires };
    let hash = token_hash(&request.hash).map_err(malformed)?;
    let command = match token.roles.cluster {
        // Releases before 0.4 can read this one.
        ClusterRoles::NONE => Command::CreateToken { hash, token },
        roles => Command::Tokens(TokenChange::Create(hash, token, roles)),
    };
    Ok(v1::CreateTokenReply { version: apply(meta, &command).await? })
}

pub(super) async fn revoke_token(meta: &MetaReplica, name: String) -> Result<v1::RevokeTokenReply, FailureWithLeader> {
    Ok(v1::RevokeTokenReply {
        version: apply(meta, &Command::RevokeToken { name, now: meta.process.clock.latest() }).await?,
    })
}

pub(super) async fn set_authentication(
    meta: &MetaReplica,
    request: v1::SetAuthenticationRequest,
) -> Result<v1::SetAuthenticationReply, FailureWithLeader> {
    let hash = &request.admin_token_hash;
    let admin = (!hash.is_empty()).then(|| token_hash(hash)).transpose().map_err(malformed)?;
    let command = Command::SetAuthentication { is_enabled: request.enabled, admin, now: meta.process.clock.latest() };
    Ok(v1::SetAuthenticationReply { version: apply(meta, &command).await? })
}

pub(super) async fn set_limits(
    meta: &MetaReplica,
    request: v1::SetLimitsRequest,
) -> Result<v1::SetLimitsReply, FailureWithLeader> {
    let v1::SetLimitsRequest { database, series, points_per_second, queries } = request;
    let change = LimitsChange { series, points_per_second, queries };
    let command = Command::SetLimits { database: database.clone(), change };
    let Reply::Limits(limits) = meta.command(&command, deadline_in(&meta.env, 0)).await? else {
        return Err(unexpected_reply("a change of limits"));
    };
    // A database that is over its new limit takes no further series from now on.
    series::report(meta).await;
    Ok(v1::SetLimitsReply { limits: Some(limits_to_wire(&database, limits)), version: meta.catalogue().version() })
}

pub(super) async fn set_metric_settings(
    meta: &MetaReplica,
    request: v1::SetMetricSettingsRequest,
) -> Result<v1::SetMetricSettingsReply, FailureWithLeader> {
    let database = request.database.clone();
    let mut change = request.into_change(meta.process.clock.steady()).map_err(|failure| (failure, None))?;
    // Replica labels are shown as pair labels, so an empty list must remove them too.
    if change.server_labels == ServerLabelChange::Pair([].into())
        && meta.catalogue().metric_settings().get(&database).is_some_and(|known| !known.replica_labels.is_empty())
    {
        change.server_labels = ServerLabelChange::Replica([].into());
    }
    let version = apply(meta, &Command::SetMetricSettings(database.clone(), change)).await?;
    let settings = meta.catalogue().metric_settings().get(&database).cloned().unwrap_or_default();
    Ok(v1::SetMetricSettingsReply { settings: Some(metric_settings_to_wire((&database, &settings))), version })
}

/// Proposes a command, and returns a version of the catalogue that has it.
async fn apply(meta: &MetaReplica, command: &Command) -> Result<u64, FailureWithLeader> {
    meta.command(command, deadline_in(&meta.env, 0)).await?;
    Ok(meta.catalogue().version())
}

fn malformed(error: ConvertError) -> FailureWithLeader {
    (error.into(), None)
}
