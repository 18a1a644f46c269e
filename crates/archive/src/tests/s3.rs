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
    scripted_with(variables, answers).await
}

/// `variables` gets the address of the server.
async fn scripted_with(variables: impl Fn(&str) -> BTreeMap<String, String>, answers: Vec<String>) -> ScriptedStore {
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
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            conn.read_exact(&mut vec![0; length.unwrap_or(0)]).await.unwrap();
            conn.write_all(answer.as_bytes()).await.unwrap();
            requests.push(request);
        }
        requests
    });
    ScriptedStore { archive, requests }
}

fn refusal(status: u16, code: &str) -> String {
    answer(status, "", &format!("<Error><Code>{code}</Code></Error>"))
}

fn stored() -> String {
    answer(200, "etag: \"1\"\r\n", "")
}

fn empty_listing() -> String {
    answer(200, "", "<ListBucketResult></ListBucketResult>")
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
        ("AWS_REQUEST_CHECKSUM_CALCULATION", "never", Code::BadRequest),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "maybe", Code::BadRequest),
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
        (403, "InvalidObjectState", Code::ArchiveFailed, "Glacier"),
        (403, "QuotaExceeded", Code::ArchiveFailed, "QuotaExceeded"),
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

#[tokio::test]
async fn a_listing_that_breaks_off_is_retried_and_one_of_buckets_is_refused() {
    let buckets = answer(200, "", "<ListAllMyBucketsResult></ListAllMyBucketsResult>");
    let store = scripted(vec![answer(200, "content-length: 99\r\n", "<List"), empty_listing(), buckets]).await;
    assert_eq!(store.archive.store.list("backups", |_| true).await, Ok(BTreeMap::new()));
    assert_fails(store.archive.list().await, Code::BadRequest, "AWS_VIRTUAL_HOSTED_STYLE_REQUEST");
}

#[tokio::test(start_paused = true)]
async fn retries_do_not_run_out_before_their_time() {
    // No pause is longer than 5 s, so that 24 of them may be needed for two minutes.
    let store = scripted([vec![refusal(503, "SlowDown"); 30], vec![empty_listing()]].concat()).await;
    // Paused time jumps to the next timer while a socket is awaited, which must not be the timeout.
    let clock = &store.archive.env.clock;
    let ticks = async {
        loop {
            clock.sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        listed = store.archive.store.list("backups", |_| true) => assert_eq!(listed, Ok(BTreeMap::new())),
        () = ticks => {}
    }
}

#[tokio::test]
async fn uploads_have_checksums_until_the_store_takes_one_only_without() {
    let refusals = [refusal(400, "InvalidArgument"), refusal(400, "InvalidRequest"), refusal(501, "NotImplemented")];
    let store = scripted([vec![stored()], refusals.to_vec(), vec![stored(); 2]].concat()).await;
    let touch = || store.archive.store.touch("file");
    touch().await.unwrap();
    assert_fails(touch().await, Code::ArchiveFailed, "InvalidArgument");
    touch().await.unwrap();
    touch().await.unwrap();
    let requests = store.requests.await.unwrap();
    let has_checksum: Vec<_> = requests.iter().map(|request| request.contains("x-amz-checksum-sha256: ")).collect();
    assert_eq!(has_checksum, [true, true, false, true, false, false]);
}

#[tokio::test]
async fn an_upload_that_is_gone_counts_only_if_its_file_is_there() {
    let content = Bytes::from(vec![0; 5 << 20]);
    let begun =
        answer(200, "", "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>");
    let of_size = |bytes: usize| answer(200, &format!("content-length: {bytes}\r\n"), "");
    let gone = refusal(404, "NoSuchUpload");
    for (file, is_stored) in [(of_size(content.len()), true), (of_size(7), false), (answer(404, "", ""), false)] {
        let store = scripted(vec![begun.clone(), stored(), String::new(), gone.clone(), file, gone.clone()]).await;
        let put = store.archive.store.put("file", 5 << 20, stream::iter([Ok(content.clone())]).boxed()).await;
        assert_eq!(put.is_ok(), is_stored, "{put:?}");
    }
}

#[tokio::test]
async fn the_bucket_is_addressed_once_in_each_style() {
    for (endpoint, is_virtual_hosted, url) in [
        ("http://store.test:9000", "false", "http://store.test:9000/bucket"),
        ("http://store.test:9000/", "true", "http://bucket.store.test:9000"),
        ("http://buckets.test", "true", "http://bucket.buckets.test"),
        ("http://bucket.store.test", "on", "http://bucket.store.test"),
        ("http://store.test/bucket", "true", "http://store.test/bucket"),
        ("http://192.0.2.1:9000", "true", "http://192.0.2.1:9000/bucket"),
    ] {
        // The server is the proxy, so that no name is resolved.
        let through_proxy = |address: &str| {
            let mut variables = variables("unused");
            variables.insert("AWS_ENDPOINT_URL".into(), endpoint.into());
            variables.insert("AWS_VIRTUAL_HOSTED_STYLE_REQUEST".into(), is_virtual_hosted.into());
            variables.insert("HTTP_PROXY".into(), format!("me:p%40ss@{address}"));
            variables
        };
        let store = scripted_with(through_proxy, vec![stored()]).await;
        store.archive.store.touch("file").await.unwrap();
        let request = store.requests.await.unwrap().remove(0);
        assert!(request.starts_with(&format!("PUT {url}/prefix/file ")), "{request}");
        assert!(request.contains("proxy-authorization: Basic bWU6cEBzcw==\r\n"), "{request}");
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
