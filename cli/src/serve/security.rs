//! The settings that nodes and routers share for TLS and the audit log.

use std::path::PathBuf;

use meridian_commands::failure::CliError;
use meridian_env::real::{self, TlsFiles};
use meridian_env::{Class, Env, Plaintext, TlsPurpose};
use meridian_types::{CertificateRole, Code, Failure};

use crate::serve::settings::{self, Setting, Shape, Values};

pub(crate) const CERTS: Setting = Setting {
    key: "certs",
    shape: Shape::One("DIR"),
    default: Some(""),
    help: "Folder with ca.crt, tls.crt and tls.key: turns TLS on, and is read again every 10 s",
};
pub(crate) const PLAINTEXT: Setting = Setting {
    key: "plaintext",
    shape: Shape::Many("TRAFFIC"),
    default: Some(""),
    help: "Traffic allowed in plaintext despite --certs: `cluster` to nodes, `clients` to routers",
};
pub(crate) const AUDIT_LOG: Setting = Setting {
    key: "audit_log",
    shape: Shape::One("FILE"),
    default: Some(""),
    help: "File to which the audit log is appended, instead of stderr",
};
pub(crate) const INSECURE_LISTEN: Setting = Setting {
    key: "insecure_listen",
    shape: Shape::Switch,
    default: Some("false"),
    help: "Allow addresses that other machines can reach, even with plaintext or anonymous clients",
};

/// The values of these settings.
#[derive(Debug)]
pub(crate) struct SecuritySettings {
    pub(crate) files: TlsFiles,
    plaintext: Plaintext,
    audit_log: Option<PathBuf>,
    pub(crate) insecure_listen: bool,
}

impl SecuritySettings {
    /// Takes the settings of a process with this role. Mistakes are noted in `values`.
    pub(crate) fn take(values: &mut Values, role: CertificateRole) -> Self {
        let files = TlsFiles {
            certs: values.take("certs", settings::optional_path),
            public_certs: values.take("public_certs", settings::optional_path),
            role: Some(role),
            ..TlsFiles::default()
        };
        let plaintext = values.take("plaintext", plaintext);
        for (key, is_given) in
            [("plaintext", plaintext != Plaintext::default()), ("public_certs", files.public_certs.is_some())]
        {
            if is_given && files.certs.is_none() {
                values.refuse(key, "it needs --certs, without which there is no TLS");
            }
        }
        let audit_log = values.take("audit_log", settings::optional_path);
        Self { files, plaintext, audit_log, insecure_listen: values.take("insecure_listen", settings::switch) }
    }

    /// True if the process may listen at addresses that other machines can reach.
    pub(crate) fn allows_public(&self) -> bool {
        self.insecure_listen || self.files.certs.is_some() && self.plaintext == Plaintext::default()
    }

    /// Returns the environment with TLS and the audit log. Fails if a file cannot be used.
    pub(crate) async fn apply(self, env: Env) -> Result<Env, CliError> {
        let env = with_audit_log(env, self.audit_log)?;
        let Some(role) = self.files.role.filter(|_| self.files.certs.is_some()) else { return Ok(env) };
        let tls = meridian_env::run(&*env.work, Class::Scan, move || real::tls(self.files)).await.map_err(|error| {
            let command = format!("meridian cert create {} HOST...", role.name());
            let help = format!("`{command}` makes the folder; see docs/operating/security.md");
            CliError::with_help(Failure::new(Code::Tls, error.to_string()), help)
        })?;
        Ok(env.with_tls(tls, TlsPurpose::Server(self.plaintext)))
    }
}

/// Returns the environment whose audit log goes to the file, if one is named.
pub(crate) fn with_audit_log(env: Env, file: Option<PathBuf>) -> Result<Env, CliError> {
    let Some(file) = file else { return Ok(env) };
    match real::audit_file(&env, &file) {
        Ok(audit) => Ok(Env { audit, ..env }),
        Err(error) => {
            Err(CliError::usage(format!("--audit-log {}: {error}", file.display()), "specify a writable file"))
        }
    }
}

fn plaintext(list: &str) -> Result<Plaintext, String> {
    let mut plaintext = Plaintext::default();
    for word in list.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        match &*word.to_ascii_lowercase() {
            "cluster" => plaintext.cluster = true,
            "clients" => plaintext.clients = true,
            _ => return Err("use cluster, clients, or both with a comma between them".into()),
        }
    }
    Ok(plaintext)
}
