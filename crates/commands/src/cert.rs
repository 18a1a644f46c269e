//! `meridian cert`: makes a CA, and the certificates of nodes, routers and admins. Asks no server.

use std::io;
use std::path::{Path, PathBuf};

use meridian_env::real::{self, CertificateAuthority, certificate_host};
use meridian_env::{Class, Env, TlsError};
use meridian_types::{CertificateRole, Code, Duration, Failure, Timestamp};

use crate::failure::CliError;
use crate::terminal::output;

/// Hosts that the certificate of every server names, for commands on its own machine.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const PUBLIC_MODE: u32 = 0o644;
const PRIVATE_MODE: u32 = 0o600;

/// Create a CA and TLS certificates
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  meridian cert create-ca --out ca
  meridian cert create node db-1 10.0.0.1 --ca ca --out certs")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    CreateCa(CreateCa),
    Create(Create),
}

/// Create a CA: ca.crt, which everyone gets, and ca.key, which no server needs
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian cert create-ca --out ca")]
struct CreateCa {
    /// Output folder for the two files; an existing CA is never replaced
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Validity period of the CA
    #[arg(long, value_name = "SPAN", default_value = "3650d", value_parser = crate::positive_duration)]
    expires: Duration,
}

/// Create a folder for --certs: ca.crt, tls.crt and tls.key
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Certificates of nodes and routers also name localhost. To renew one, run the command again with
--force: a running process reloads the files within 10 seconds. CAs that are in ca.crt stay there.

Examples:
  meridian cert create node db-1 10.0.0.1 --ca ca --out certs
  meridian cert create router metrics.example.org --ca ca --out router-certs
  meridian cert create admin --ca ca --out admin-certs --expires 30d")]
struct Create {
    /// Role of the certificate: node, router or admin
    #[arg(value_parser = role)]
    role: CertificateRole,
    /// Host names and IP addresses of the node or router
    #[arg(value_name = "HOST", value_delimiter = ',', value_parser = certificate_host)]
    hosts: Vec<String>,
    /// Folder of the CA, with ca.crt and ca.key
    #[arg(long, value_name = "DIR")]
    ca: PathBuf,
    /// Folder for the three files
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Validity period of the certificate
    #[arg(long, value_name = "SPAN", default_value = "365d", value_parser = crate::positive_duration)]
    expires: Duration,
    /// Overwrite an existing certificate and key
    #[arg(long)]
    force: bool,
}

fn role(text: &str) -> Result<CertificateRole, &'static str> {
    CertificateRole::named(text).ok_or("use node, router or admin")
}

/// Runs the command.
pub(crate) async fn run(env: Env, args: Args) -> Result<(), CliError> {
    let now = env.clock.wall();
    let job = move || match args.command {
        Command::CreateCa(args) => create_ca(&args, now),
        Command::Create(args) => create(args, now),
    };
    meridian_env::run(&*env.work, Class::Scan, job).await
}

fn create_ca(args: &CreateCa, now: Timestamp) -> Result<(), CliError> {
    check_absent(&args.out, ["ca.key", "ca.crt"], "choose another folder: certificates may depend on this CA")?;
    let expiry = output::whole_seconds(now.saturating_add(args.expires.nanos()));
    let ca = CertificateAuthority::create(now, expiry).map_err(refused)?;
    write(&args.out, "ca.key", &ca.key, PRIVATE_MODE)?;
    write(&args.out, "ca.crt", &ca.certificate, PUBLIC_MODE)?;
    output::say(&format!("the CA is in {}, and expires at {expiry}; keep ca.key off the servers", args.out.display()));
    Ok(())
}

fn create(args: Create, now: Timestamp) -> Result<(), CliError> {
    let hosts = hosts(args.role, args.hosts)?;
    if !args.force {
        check_absent(
            &args.out,
            ["tls.key", "tls.crt"],
            "choose another folder, or renew the certificate with --force",
        )?;
    }
    let ca = CertificateAuthority::open(&args.ca.join("ca.crt"), &args.ca.join("ca.key")).map_err(refused)?;
    if ca.expiry <= now {
        let failure = Failure::new(Code::Tls, format!("the CA in {} expired at {}", args.ca.display(), ca.expiry));
        return Err(CliError::with_help(failure, "create a new one with `meridian cert create-ca`"));
    }
    let expiry = output::whole_seconds(now.saturating_add(args.expires.nanos()));
    let issued = ca.issue(args.role, hosts.clone(), now, expiry).map_err(refused)?;
    write(&args.out, "ca.crt", &trusted_cas(&args.out, &args.ca).map_err(CliError::Output)?, PUBLIC_MODE)?;
    write(&args.out, "tls.key", &issued.key, PRIVATE_MODE)?;
    write(&args.out, "tls.crt", &issued.certificate, PUBLIC_MODE)?;
    let (role, out) = (args.role.name(), args.out.display());
    let hosts = if hosts.is_empty() { String::new() } else { format!(" for {}", hosts.join(", ")) };
    output::say(&format!("the {role} certificate{hosts} is in {out}, and expires at {expiry}"));
    if ca.expiry < expiry {
        output::say(&format!("warning: its CA expires earlier, at {}", ca.expiry));
    }
    Ok(())
}

/// Returns all hosts that a certificate names.
fn hosts(role: CertificateRole, mut hosts: Vec<String>) -> Result<Vec<String>, CliError> {
    match (role, hosts.is_empty()) {
        (CertificateRole::Admin, true) => return Ok(hosts),
        (CertificateRole::Admin, false) => {
            return Err(CliError::usage("an admin certificate takes no host names", "leave the hosts out"));
        }
        (_, true) => {
            let help = format!("meridian cert create {} HOST... --ca DIR --out DIR", role.name());
            return Err(CliError::usage("a server certificate needs at least one host name", help));
        }
        (_, false) => {}
    }
    for host in LOOPBACK.map(str::to_owned) {
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    Ok(hosts)
}

/// Returns the CAs that a folder has already, and those of the issuer. During a rotation, peers have either.
fn trusted_cas(out: &Path, ca: &Path) -> io::Result<String> {
    const END: &str = "-----END CERTIFICATE-----";
    let known = match real::read_text(&out.join("ca.crt")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    let mut cas: Vec<String> = Vec::new();
    for text in [known, real::read_text(&ca.join("ca.crt"))?] {
        for section in text.split_inclusive(END).filter(|section| section.ends_with(END)) {
            let section = &section[section.rfind("-----BEGIN").unwrap_or_default()..];
            let pem: String = section.lines().flat_map(|line| [line.trim(), "\n"]).collect();
            if !cas.contains(&pem) {
                cas.push(pem);
            }
        }
    }
    Ok(cas.concat())
}

fn check_absent(dir: &Path, names: [&str; 2], help: &str) -> Result<(), CliError> {
    match names.map(|name| dir.join(name)).into_iter().find(|path| path.exists()) {
        Some(path) => Err(CliError::with_help(Failure::new(Code::InUse, format!("{} exists", path.display())), help)),
        None => Ok(()),
    }
}

fn write(dir: &Path, name: &str, text: &str, mode: u32) -> Result<(), CliError> {
    real::replace_text(&dir.join(name), text, mode).map_err(CliError::Output)
}

fn refused(error: TlsError) -> CliError {
    CliError::with_help(
        Failure::new(Code::Tls, error.to_string()),
        "--ca takes the folder of `meridian cert create-ca`",
    )
}
