//! Buckets and organisations, as clients of InfluxDB 2 manage them. A bucket is one retention policy of a database.
//! There is one organisation, which has any name that a client gives it.

mod answers; // the JSON of responses

use std::sync::Arc;

use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{Extension, Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, body::Bytes};
use meridian_client::{Database, Map};
use meridian_proto::v1;
use meridian_types::{Access, Code, Duration, Failure, PolicyAction, PolicyChange, split_policy};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use self::answers::{BucketAnswer, BucketLinks, BucketPage, OrganisationList};
use super::answer::{BodyV2, failure_response};
use super::openapi::ErrorsV2;
use super::parameters::{OtherKeys, Parameters, check_keys};
use super::write::bad_request;
use crate::auth::{Caller, RequestContext};
use crate::state::{RouterState, clip, database_in};

/// Buckets in one answer, if the client names no other number.
const LIMIT_DEFAULT: usize = 20;
const SECOND_NANOS: i64 = 1_000_000_000;
/// Keys of a bucket that are not kept. Clients send back what they have read, with their own defaults.
const INERT_KEYS: [&str; 9] = ["id", "orgID", "type", "description", "rp", "createdAt", "updatedAt", "labels", "links"];

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct BucketFilter {
    /// Lists only the bucket of this name.
    #[param(example = "demo")]
    name: Option<String>,
    /// Lists only the bucket with this id.
    id: Option<String>,
    /// Most buckets in the answer.
    #[param(default = json!(LIMIT_DEFAULT))]
    limit: Option<usize>,
    /// Buckets to skip.
    offset: Option<usize>,
    /// Lists only buckets with a greater id.
    after: Option<String>,
    /// With any organisation, an unknown `name` is an error.
    org: Option<String>,
    /// The same as `org`.
    #[serde(rename = "orgID")]
    org_id: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Organisation {
    /// The name to answer with.
    org: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = BucketRequest)]
#[serde(rename_all = "camelCase")]
struct Bucket {
    /// `database` or `database/policy`. Required to create a bucket.
    name: Option<String>,
    /// At most one rule.
    retention_rules: Option<Vec<Rule>>,
    /// Only `implicit` is served.
    schema_type: Option<String>,
    #[serde(flatten)]
    #[schema(value_type = BTreeMap<String, Value>)]
    others: OtherKeys,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[schema(as = RetentionRule)]
#[serde(rename_all = "camelCase")]
struct Rule {
    /// The retention; 0 is for ever.
    every_seconds: i64,
    /// Only `expire` is served.
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(flatten)]
    #[schema(value_type = BTreeMap<String, Value>)]
    others: OtherKeys,
}

type Router = State<Arc<RouterState>>;
type Peer = Extension<Arc<Caller>>;
type ReceivedBody = Result<Bytes, BytesRejection>;

fn id(number: u64) -> String {
    format!("{number:016x}")
}

fn context(router: &RouterState, caller: Arc<Caller>) -> RequestContext {
    router.context(caller, router.config.request_timeout, None)
}

fn respond(result: Result<Response, Failure>) -> Response {
    result.unwrap_or_else(|failure| failure_response(&failure))
}

/// Lists organisations: the one that the client names.
#[utoipa::path(
    get, path = "/api/v2/orgs", operation_id = "organisations", tag = "Databases", params(Organisation),
    responses((status = 200, description = "One organisation.", body = OrganisationList), ErrorsV2),
)]
pub(super) async fn organisations(asked: Result<Query<Organisation>, QueryRejection>) -> Response {
    respond(asked.map_err(|error| bad_request(error.body_text())).map(|Query(asked)| {
        let name = asked.org.filter(|name| !name.is_empty()).unwrap_or_else(|| "meridian".into());
        Json(OrganisationList::new(name)).into_response()
    }))
}

/// Lists the buckets on which the caller has a role.
#[utoipa::path(
    get, path = "/api/v2/buckets", operation_id = "buckets", tag = "Databases", params(BucketFilter),
    responses((status = 200, description = "A page of buckets, sorted by id.", body = BucketPage), ErrorsV2),
)]
pub(super) async fn list(
    State(router): Router,
    Extension(caller): Peer,
    asked: Result<Query<BucketFilter>, QueryRejection>,
    uri: Uri,
) -> Response {
    let listed = async {
        let Query(asked) = asked.map_err(|error| bad_request(error.body_text()))?;
        Parameters::of_uri(&uri, &["name", "id", "limit", "offset", "after"])?;
        let context = context(&router, caller);
        let map = context.cluster.refresh(&context).await?;
        router.authenticate(&context.caller, "list buckets")?;
        if let Some(name) = &asked.name {
            router.authorize(&context.caller, &Access::ALL, &map, name)?;
        }
        // InfluxDB looks a name up within an organisation. Without one it searches, and may find nothing.
        let is_lookup = asked.org.is_some() || asked.org_id.is_some();
        if let Some(name) = asked.name.as_ref().filter(|name| is_lookup && map.policies().find(name).is_err()) {
            return Err(Failure::new(Code::NoDatabase, format!("bucket {:?} not found", clip(name, 100))));
        }
        let is_asked = |database: &&Arc<Database>| {
            let number = id(database.id.0.into());
            asked.name.as_ref().is_none_or(|name| map.policies().find(name) == Ok(&database.name))
                && asked.id.as_ref().is_none_or(|id| *id == number)
                && asked.after.as_ref().is_none_or(|after| number > *after)
                && router.lists(&context.caller, &map, &database.name)
        };
        let mut databases: Vec<_> = map.databases.values().filter(is_asked).collect();
        databases.sort_by_key(|database| database.id);
        let (offset, limit) = (asked.offset.unwrap_or(0), asked.limit.unwrap_or(LIMIT_DEFAULT));
        let page = databases.iter().skip(offset).take(limit);
        let buckets: Vec<_> =
            page.map(|database| BucketAnswer::new(database, asked.name.as_ref().unwrap_or(&database.name))).collect();
        let has_more = databases.len() > offset.saturating_add(limit);
        let next = has_more.then(|| format!("/api/v2/buckets?limit={limit}&offset={}", offset + limit));
        Ok(Json(BucketPage { links: BucketLinks { own: "/api/v2/buckets".into(), next }, buckets }).into_response())
    };
    respond(listed.await)
}

fn parse(body: ReceivedBody) -> Result<Bucket, Failure> {
    let body = body.map_err(|error| match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => {
            Failure::new(Code::OverLimit, "the body is over the limit of 2 MiB: send only name and retentionRules")
        }
        _ => bad_request(error.body_text()),
    })?;
    let bucket: Bucket =
        serde_json::from_slice(&body).map_err(|error| bad_request(format!("the body is no bucket: {error}")))?;
    check_keys(&bucket.others, &["name", "retentionRules"], &INERT_KEYS)?;
    match bucket.schema_type.as_deref() {
        None | Some("" | "implicit") => Ok(bucket),
        Some(_) => Err(bad_request("schemaType must be \"implicit\": a field has the type of its first value".into())),
    }
}

/// Returns the retention of the rules in nanoseconds, if there is a rule; 0 is for ever.
fn retention(bucket: &Bucket) -> Result<Option<i64>, Failure> {
    let rule = match bucket.retention_rules.as_deref().unwrap_or_default() {
        [] => return Ok(None),
        [rule] if matches!(rule.kind.as_deref(), None | Some("" | "expire")) => rule,
        _ => return Err(bad_request("retentionRules takes one rule, of the type \"expire\"".into())),
    };
    check_keys(&rule.others, &["type", "everySeconds"], &["shardGroupDurationSeconds"])?;
    match rule.every_seconds {
        ..0 => Err(bad_request("everySeconds must not be negative".into())),
        seconds => Ok(Some(seconds.saturating_mul(SECOND_NANOS))),
    }
}

fn converted(database: v1::Database) -> Result<Database, Failure> {
    Database::try_from(database).map_err(|error| Failure::new(Code::Internal, error.to_string()))
}

/// Creates a bucket.
#[utoipa::path(
    post, path = "/api/v2/buckets", operation_id = "bucket", tag = "Databases", request_body = Bucket,
    responses(
        (status = 201, description = "The bucket is created.", body = BucketAnswer),
        (status = 422, description = "A bucket of this name exists.", body = BodyV2),
        ErrorsV2,
    ),
)]
pub(super) async fn create(State(router): Router, Extension(caller): Peer, uri: Uri, body: ReceivedBody) -> Response {
    let created = async {
        Parameters::of_uri(&uri, &[])?;
        let bucket = parse(body)?;
        let retention = retention(&bucket)?.unwrap_or(0);
        let name = bucket.name.ok_or_else(|| bad_request("the bucket has no name".into()))?;
        let context = context(&router, caller);
        let database = if split_policy(&name).1.is_empty() {
            let request = v1::CreateDatabaseRequest { name: name.clone(), retention, ..Default::default() };
            converted(router.create_database(&context, request).await?)?.into()
        } else {
            create_policy(&router, &context, &name, retention).await?
        };
        Ok((StatusCode::CREATED, Json(BucketAnswer::new(&database, &name))).into_response())
    };
    let created = created.await;
    let exists = created.as_ref().is_err_and(|failure: &Failure| failure.code == Code::DatabaseExists);
    let mut response = respond(created);
    if exists {
        *response.status_mut() = StatusCode::UNPROCESSABLE_ENTITY;
    }
    response
}

/// Creates the bucket `database/policy`. The first policy of a database is its default.
async fn create_policy(
    router: &RouterState,
    context: &RequestContext,
    name: &str,
    retention: i64,
) -> Result<Arc<Database>, Failure> {
    let map = router.cluster.refresh(context).await?;
    if map.policies().find(name).is_ok() {
        return Err(Failure::new(Code::DatabaseExists, format!("bucket with name {name} already exists")));
    }
    let (database, policy) = split_policy(name);
    let action =
        if map.policies().0.contains_key(database) { PolicyAction::Create } else { PolicyAction::CreateDatabase };
    let change =
        PolicyChange { retention: Duration::from_nanos(retention), ..PolicyChange::new(action, database, policy) };
    router.change_policy(context, change).await?;
    database_in(&router.cluster.map(), name)
}

/// Returns the name of a bucket that a client gives by name or by id. An unknown id never becomes a new name.
pub(super) async fn name_of(
    router: &RouterState,
    context: &RequestContext,
    bucket: String,
    access: Access,
) -> Result<String, Failure> {
    let is_id = u32::from_str_radix(&bucket, 16).is_ok_and(|number| id(number.into()) == bucket);
    if !is_id || router.cluster.map().policies().find(&bucket).is_ok() {
        return Ok(bucket);
    }
    name_of_id(router, context, &bucket, access).await
}

/// Returns `database/policy` for an id. Unlike the stored name, this means the same if the default policy changes.
pub(super) async fn name_of_id(
    router: &RouterState,
    context: &RequestContext,
    wanted: &str,
    access: Access,
) -> Result<String, Failure> {
    let map = router.cluster.refresh(context).await?;
    let stored = find_in(router, &context.caller, &map, wanted, &[access])?;
    let (database, policy) = split_policy(&stored.name);
    let (owner, policy) = map.policies().locate(database, policy)?;
    Ok(format!("{owner}/{}", policy.name))
}

/// Returns the database with an id, as a client of InfluxDB knows it.
async fn find(router: &RouterState, context: &RequestContext, wanted: &str) -> Result<Arc<Database>, Failure> {
    find_in(router, &context.caller, &*context.cluster.refresh(context).await?, wanted, &Access::ALL)
}

/// An id that the caller may not see counts as a name, so that the refusal does not tell if it exists.
fn find_in(
    router: &RouterState,
    caller: &Caller,
    map: &Map,
    wanted: &str,
    any_of: &[Access],
) -> Result<Arc<Database>, Failure> {
    let found = map.databases.values().find(|database| id(database.id.0.into()) == wanted);
    let found = found.filter(|database| router.lists(caller, map, &database.name)).map(Arc::clone);
    router.authorize(caller, any_of, map, found.as_ref().map_or(wanted, |database| &database.name))?;
    found.ok_or_else(|| Failure::new(Code::NoDatabase, format!("no bucket has the id {wanted:?}")))
}

/// Returns a bucket.
#[utoipa::path(
    get, path = "/api/v2/buckets/{id}", operation_id = "bucket", tag = "Databases",
    params(("id" = String, Path, description = "The id of the bucket.")),
    responses((status = 200, description = "The bucket.", body = BucketAnswer), ErrorsV2),
)]
pub(super) async fn show(State(router): Router, Extension(caller): Peer, Path(wanted): Path<String>) -> Response {
    let found = find(&router, &context(&router, caller), &wanted).await;
    respond(found.map(|database| Json(BucketAnswer::new(&database, &database.name)).into_response()))
}

/// Drops a bucket. Other policies of its database are other buckets, and stay.
#[utoipa::path(
    delete, path = "/api/v2/buckets/{id}", operation_id = "bucket", tag = "Databases",
    params(("id" = String, Path, description = "The id of the bucket.")),
    responses((status = 204, description = "The bucket is dropped."), ErrorsV2),
)]
pub(super) async fn remove(
    State(router): Router,
    Extension(caller): Peer,
    Path(wanted): Path<String>,
    uri: Uri,
) -> Response {
    let context = context(&router, caller);
    let removed = async {
        Parameters::of_uri(&uri, &[])?;
        let database = find(&router, &context, &wanted).await?;
        let policies = Arc::clone(router.cluster.map().policies());
        let (name, policy) = split_policy(&database.name);
        let (owner, policy) = policies.locate(name, policy)?;
        match policies.0[owner].all.iter().any(|other| other != policy && !policies.is_ambiguous(owner, other)) {
            true => router.change_policy(&context, PolicyChange::new(PolicyAction::Drop, owner, &policy.name)).await?,
            false => router.drop_database(&context, owner).await?,
        }
        Ok(StatusCode::NO_CONTENT.into_response())
    };
    respond(removed.await)
}

/// Changes the retention of a bucket. Its name stays.
#[utoipa::path(
    patch, path = "/api/v2/buckets/{id}", operation_id = "bucket", tag = "Databases", request_body = Bucket,
    params(("id" = String, Path, description = "The id of the bucket.")),
    responses((status = 200, description = "The changed bucket.", body = BucketAnswer), ErrorsV2),
)]
pub(super) async fn change(
    State(router): Router,
    Extension(caller): Peer,
    Path(wanted): Path<String>,
    uri: Uri,
    body: ReceivedBody,
) -> Response {
    let context = context(&router, caller);
    let changed = async {
        Parameters::of_uri(&uri, &[])?;
        let (bucket, database) = (parse(body)?, find(&router, &context, &wanted).await?);
        if bucket.name.as_ref().is_some_and(|name| router.cluster.map().policies().find(name) != Ok(&database.name)) {
            return Err(bad_request("a bucket keeps its name: create another one".into()));
        }
        let request = v1::AlterDatabaseRequest {
            name: database.name.clone(),
            retention: retention(&bucket)?,
            ..Default::default()
        };
        let database = converted(router.alter_database(&context, request).await?)?;
        Ok(Json(BucketAnswer::new(&database, &database.name)).into_response())
    };
    respond(changed.await)
}
