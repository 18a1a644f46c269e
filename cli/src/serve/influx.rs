//! First-start variables of InfluxDB's image, so that a stack made for it runs with only its image changed. They create
//! the bucket as a database at every start, if it is absent.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use meridian_client::Cluster;
use meridian_commands::failure::CliError;
use meridian_commands::terminal::output;
use meridian_env::{Class, Context, Env};
use meridian_proto::v1;
use meridian_types::{Code, Failure, parse_duration};

/// The prefix of these variables.
const PREFIX: &str = "DOCKER_INFLUXDB_INIT_";
/// Variables about logins, which are read and have no effect.
const LOGIN: [&str; 4] = ["USERNAME", "PASSWORD", "ORG", "ADMIN_TOKEN"];
/// Directory in which InfluxDB's image keeps its data.
const DATA: &str = "/var/lib/influxdb2";
/// Longest value of a variable that names a file.
const VALUE_BYTES_MAX: u64 = 4 << 10;
const ANSWER_MAX: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_secs(1);

/// A bucket to create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Setup {
    bucket: String,
    retention: meridian_types::Duration,
}

/// Reads the variables. Returns `None` unless they ask for a setup.
pub(crate) async fn setup(env: &Env) -> Result<Option<Setup>, CliError> {
    let variable = |name: &str| std::env::var(format!("{PREFIX}{name}")).ok().filter(|value| !value.is_empty());
    let mut values = Vec::new();
    for name in ["MODE", "BUCKET", "RETENTION"].into_iter().chain(LOGIN) {
        let value = match variable(&format!("{name}_FILE")) {
            Some(file) => Some(read(env, file).await?),
            None => variable(name),
        };
        values.extend(value.map(|value| (name, value)));
        if values.is_empty() {
            // Without a mode, the others mean nothing.
            return Ok(None);
        }
    }
    parse(&values)
}

/// Reads a value from a file, without the newline at its end.
async fn read(env: &Env, file: String) -> Result<String, CliError> {
    let (disk, path) = (std::sync::Arc::clone(&env.disk), PathBuf::from(&file));
    let read = meridian_env::run(&*env.work, Class::Scan, move || disk.read(&path, VALUE_BYTES_MAX)).await;
    let wrong = |why: String| {
        let message = format!("{file}, which a variable {PREFIX}…_FILE names: {why}");
        CliError::usage(message, "specify a readable file")
    };
    let bytes = read.map_err(|error| wrong(error.to_string()))?;
    let text = String::from_utf8(bytes).map_err(|error| wrong(error.to_string()))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn parse(values: &[(&str, String)]) -> Result<Option<Setup>, CliError> {
    let value = |name: &str| values.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str());
    match value("MODE") {
        None => return Ok(None),
        Some("setup") => {}
        Some(mode) => {
            let message = format!("variable {PREFIX}MODE: {mode:?} is not supported, only \"setup\"");
            return Err(CliError::usage(message, "bring data over with `meridian import`, from line protocol"));
        }
    }
    let Some(bucket) = value("BUCKET") else {
        let message = format!("variable {PREFIX}BUCKET is missing, which {PREFIX}MODE=setup needs");
        return Err(CliError::usage(message, "name the database to create"));
    };
    let retention = parse_duration(value("RETENTION").unwrap_or("0")).map_err(|error| {
        CliError::usage(
            format!("variable {PREFIX}RETENTION: {error}"),
            "use a duration such as 30d or 1w, or 0 forever",
        )
    })?;
    let ignored: Vec<_> = LOGIN.into_iter().filter(|name| value(name).is_some()).collect();
    if !ignored.is_empty() {
        let ignored = ignored.join(", ");
        tracing::warn!(
            ignored,
            "these variables enforce no login, so whoever reaches the HTTP address may write and read: give the token \
             to `dev` or `cluster init` by --admin-token-file FILE (MERIDIAN_ADMIN_TOKEN_FILE)"
        );
    }
    Ok(Some(Setup { bucket: bucket.to_owned(), retention }))
}

impl Setup {
    /// Creates the database at these nodes, unless it exists. Asks until the cluster takes it. A router would need a
    /// token.
    pub(crate) async fn create(&self, env: &Env, nodes: Vec<String>) -> Result<(), Failure> {
        let cluster = Cluster::connect(env, nodes);
        let request = v1::CreateDatabaseRequest {
            name: self.bucket.clone(),
            retention: self.retention.nanos(),
            if_absent: true,
            ..Default::default()
        };
        loop {
            let context = Context::own(env.clock.now() + ANSWER_MAX);
            let failure = match cluster.create_database(&context, request.clone()).await {
                Ok(found) => {
                    if found.retention != request.retention {
                        output::say("warning: the database exists with another retention: see `meridian db alter`");
                    }
                    output::say(&format!("database {:?} is ready", self.bucket));
                    return Ok(());
                }
                Err(failure) => failure,
            };
            if meridian_commands::is_final(&failure) {
                return Err(failure);
            }
            tracing::info!(%failure, bucket = self.bucket, "the database is created later");
            env.clock.sleep(ASK_EVERY).await;
        }
    }
}

/// Returns the directory for the data: that of InfluxDB if a volume is mounted there, so that its data outlives the
/// container as before. Refuses a volume that this user cannot write.
#[expect(clippy::disallowed_methods, reason = "Disk knows no owners, and reads by a length that /proc does not have")]
pub(crate) async fn data_dir(env: &Env, given: PathBuf) -> Result<PathBuf, CliError> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    if !is_mounted(&mounts, DATA) {
        return Ok(given);
    }
    let dir = PathBuf::from(DATA).join("meridian");
    tracing::warn!(dir = %dir.display(), "the data goes to the volume that is mounted for InfluxDB");
    let (disk, path) = (std::sync::Arc::clone(&env.disk), dir.clone());
    let probe = move || disk.create_dir(&path).and_then(|()| disk.lock(&path.join("LOCK"))).map(drop);
    let error = match meridian_env::run(&*env.work, Class::Flush, probe).await {
        Err(error) if error.kind() != ErrorKind::WouldBlock => error,
        // The caller reports a lock that another process holds.
        _ => return Ok(dir),
    };
    let help = match std::fs::metadata(&dir).or_else(|_| std::fs::metadata(DATA)) {
        Ok(owner) if error.kind() == ErrorKind::PermissionDenied => {
            let user = format!("{}:{}", owner.uid(), owner.gid());
            format!("run the container as the owner of the volume: `user: \"{user}\"` in Compose, or --user {user}")
        }
        _ => format!("mount a writable volume with free space at {DATA}"),
    };
    let failure = Failure::new(Code::Internal, format!("{} cannot be used: {error}", dir.display()));
    Err(CliError::with_help(failure, help))
}

/// True if `mounts`, in the format of `/proc/self/mountinfo`, has this mount point.
fn is_mounted(mounts: &str, point: &str) -> bool {
    mounts.lines().any(|line| line.split(' ').nth(4) == Some(point))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(values: &[(&str, &str)]) -> Result<Option<Setup>, String> {
        let values: Vec<_> = values.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        parse(&values).map_err(|error| error.render())
    }

    #[test]
    fn a_setup_names_a_bucket_and_how_long_it_keeps() {
        assert_eq!(parsed(&[]), Ok(None));
        assert_eq!(parsed(&[("BUCKET", "b")]), Ok(None), "no mode, no setup");
        let setup =
            |retention: &str| Setup { bucket: "b".into(), retention: parse_duration(retention).expect("a span") };
        assert_eq!(parsed(&[("MODE", "setup"), ("BUCKET", "b")]), Ok(Some(setup("0"))));
        let all = [("MODE", "setup"), ("BUCKET", "b"), ("RETENTION", "1w2d"), ("ADMIN_TOKEN", "t"), ("ORG", "o")];
        assert_eq!(parsed(&all), Ok(Some(setup("9d"))));
        for wrong in [&[("MODE", "upgrade")][..], &[("MODE", "setup")], &[all[0], all[1], ("RETENTION", "soon")]] {
            let error = parsed(wrong).expect_err("it cannot be done");
            assert!(error.starts_with("error: variable DOCKER_INFLUXDB_INIT_"), "{error}");
        }
    }

    #[test]
    fn a_volume_for_influxdb_is_found_among_the_mounts() {
        let mounts = "700 699 0:50 / / rw - overlay overlay rw\n\
                      701 700 8:1 /v/_data /var/lib/influxdb2 rw,relatime - ext4 /dev/sda1 rw\n";
        assert!(is_mounted(mounts, DATA));
        assert!(!is_mounted(mounts, "/data"));
    }
}
