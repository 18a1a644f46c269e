//! Tests of URLs and variables, and of the S3 client against a server on loopback that gives scripted answers.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use super::*;

fn variables(address: &str) -> BTreeMap<String, String> {
    let secrets = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
    let mut variables = BTreeMap::from(secrets.map(|name| (name.to_owned(), "hidden".to_owned())));
    variables.insert("AWS_ENDPOINT".into(), format!("http://{address}"));
    variables
}

/// An archive whose server gives each answer on a connection of its own.
struct ScriptedStore {
    archive: Archive,
    requests: JoinHandle<Vec<String>>,
}

async fn scripted(answers: Vec<String>) -> ScriptedStore {
    let env = meridian_env::real::env().unwrap();
    let mut listener = env.net.listen("127.0.0.1:0").await.unwrap();
    let archive = Archive::open(&env, "s3://bucket/prefix/", &variables(&listener.local_addr())).await.unwrap();
    let requests = env.spawn(async move {
        let mut requests = Vec::new();
        for answer in answers {
            let mut conn = listener.accept().await.unwrap();
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                request.push(conn.read_u8().await.unwrap().into());
            }
            conn.write_all(answer.as_bytes()).await.unwrap();
            requests.push(request);
        }
        requests
    });
    ScriptedStore { archive, requests }
}

fn answer(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n{body}")
}

#[tokio::test]
async fn bad_urls_and_variables_are_named_without_their_secrets() {
    let env = host(1).env_inline();
    for (url, reason) in [
        ("", "is empty"),
        ("ftp://me:hidden@store/x", "unknown scheme \"ftp\""),
        ("s3:/bucket", "lacks //"),
        ("file://relative", "absolute"),
        ("s3://", "s3://bucket/prefix"),
        ("s3://me:hidden@bucket", "AWS_*"),
        ("s3://bucket/../x", "the prefix"),
        ("s3://bucket/x?key=hidden", "the prefix"),
    ] {
        assert_fails(Archive::open(&env, url, &variables("store")).await, Code::BadRequest, reason);
    }
    for (name, value, code) in [
        ("AWS_SECRET_ACCESS_KEY", "", Code::ArchiveDenied),
        ("AWS_SESSION_TOKEN", "hidden\n", Code::BadRequest),
        ("AWS_ENDPOINT_URL", "store:9000", Code::BadRequest),
        ("AWS_ENDPOINT_URL", "http://store:99999", Code::BadRequest),
        ("AWS_ENDPOINT_URL_S3", "http://me:hidden@store", Code::BadRequest),
        ("AWS_ALLOW_HTTP", "false", Code::BadRequest),
        ("AWS_REGION", "a/b", Code::BadRequest),
    ] {
        let mut variables = variables("store");
        variables.insert(name.into(), value.into());
        assert_fails(Archive::open(&env, "s3://bucket", &variables).await, code, name);
    }
    assert_fails(Archive::open(&env, "s3://bucket", &BTreeMap::new()).await, Code::ArchiveDenied, "no keys");
    let archive = Archive::open(&env, "s3://bucket/x", &variables("store")).await.unwrap();
    assert_eq!(format!("{archive:?}"), "Archive(\"s3://bucket/x\")");
}

#[tokio::test]
async fn refusals_are_explained_without_their_text() {
    for (status, name, code, reason) in [
        (403, "SignatureDoesNotMatch", Code::ArchiveDenied, "SignatureDoesNotMatch"),
        (400, "ExpiredToken", Code::ArchiveDenied, "ExpiredToken"),
        (403, "RequestTimeTooSkewed", Code::ArchiveFailed, "clock"),
        (404, "NoSuchBucket", Code::NoBackup, "the bucket does not exist"),
        (404, "NoSuchKey", Code::DamagedBackup, "is missing"),
        (301, "PermanentRedirect", Code::ArchiveFailed, "AWS_REGION=eu-west-1"),
        (507, "Full", Code::ArchiveFailed, "Insufficient Storage"),
    ] {
        let body = format!("<Error><Code>{name}</Code><Message>hidden</Message></Error>");
        let store = scripted(vec![answer(status, "x-amz-bucket-region: eu-west-1\r\n", &body)]).await;
        assert_fails(store.archive.read_all(CLUSTER, &file("one")).await, code, reason);
    }
}

#[tokio::test]
async fn a_backup_writes_nothing_to_a_missing_bucket() {
    let store = scripted(vec![answer(404, "", "<Error><Code>NoSuchBucket</Code></Error>")]).await;
    assert_fails(store.archive.begin(CLUSTER).await, Code::NoBackup, "cannot list");
}

#[tokio::test]
async fn a_read_is_retried_and_resumes_where_it_broke() {
    let store = scripted(vec![
        answer(503, "", ""),
        answer(200, "content-length: 6\r\n", "ab"),
        answer(206, "content-length: 4\r\ncontent-range: bytes 2-5/6\r\n", "cd"),
        answer(206, "content-length: 2\r\ncontent-range: bytes 4-5/6\r\n", "ef"),
    ])
    .await;
    assert_eq!(store.archive.read_all(CLUSTER, &file("abcdef")).await.unwrap(), "abcdef");
    let last = store.requests.await.unwrap().remove(3);
    for part in ["GET /bucket/prefix/files/", "range: bytes=4-", "x-amz-security-token: hidden"] {
        assert!(last.contains(part), "{last}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_given_up() {
    let env = meridian_env::real::env().unwrap();
    let listener = env.net.listen("127.0.0.1:0").await.unwrap();
    let archive = Archive::open(&env, "s3://bucket", &variables(&listener.local_addr())).await.unwrap();
    let began = env.clock.now();
    assert_fails(archive.list().await, Code::ArchiveFailed, "no answer within");
    assert!(env.clock.now() - began < Duration::from_secs(45));
}
