//! `--root-password-file`; see [`service::root_user`].

use client::PasswordFile;
use config::Config;
use server::v3rpc::Local;
use service::root_user::{self, Outcome};
use std::rc::Rc;

const FLAG: &str = "root-password-file";

/// Reads the file, if the flag is set.
pub(crate) fn password(config: &Config) -> Result<Option<PasswordFile>, String> {
    let path = config.settings.text(FLAG);
    if path.is_empty() {
        return Ok(None);
    }
    let file = PasswordFile::read(FLAG, &stdx::gostd::arg::to_path(path))?;
    if file.password().is_empty() {
        return Err(format!("--{FLAG} {path} is empty; write the password into it"));
    }
    Ok(Some(file))
}

/// Returns once auth is enabled.
pub(crate) async fn ensure(local: &Rc<Local>, file: &PasswordFile) -> Result<(), String> {
    let outcome = root_user::ensure(local, file.password()).await;
    let outcome = outcome.map_err(|error| format!("cannot enable auth for --{FLAG}: {}", error.message))?;
    if outcome == Outcome::Enabled {
        tracing::info!("enabled auth with the password in --root-password-file");
    } else if outcome == Outcome::OtherPassword {
        tracing::warn!(
            "root has another password than --root-password-file; correct the file, or run etcdctl user passwd root"
        );
    }
    if let Some(detail) = file.oddity() {
        tracing::warn!(detail, "the root password may contain more than was meant");
    }
    Ok(())
}
