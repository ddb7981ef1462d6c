//! Writes the members' `etcd.yaml`, and reads the cluster back from them.

use super::layout::{CONFIG, PORTS, Port};
use super::member::{Advertised, CertifiedMember};
use super::pem::read_bytes;
use super::text::{bad_file, exact, path_word, shown, word};
use super::transaction::files_below;
use crate::log::text as quoted;
use cli::{Failure, warning};
use config::{Action, Config, FileEntries, Url};
use std::path::{Path, PathBuf};

#[derive(Default)]
pub(super) struct Cluster {
    pub members: Vec<Advertised>,
    pub token: String,
    /// On the members' hosts, the parent of their directories.
    pub config_dir: PathBuf,
    /// The files that it was read from.
    pub files: Vec<MemberFile>,
}

/// The `etcd.yaml` of an existing member.
pub(super) struct MemberFile {
    /// The directory that has the file here.
    pub directory: PathBuf,
    pub config: Config,
    pub entries: FileEntries,
}

impl MemberFile {
    fn read(path: &Path) -> Result<Self, Failure> {
        let text = config::decode_file(&read_bytes(path)?).map_err(|why| bad_file(path, why))?;
        let config = parse_config(path, &text)?;
        let entries = config::read_entries(&text).map_err(|why| bad_file(path, why))?;
        Ok(Self { directory: ancestor(path, 1), config, entries })
    }

    /// The member's directory on its host.
    pub(super) fn home(&self) -> PathBuf {
        ancestor(self.config.settings.text("cert-file"), 1)
    }
}

impl Cluster {
    /// It has no members if no subdirectory of `root` has a configuration file.
    pub(super) fn read(root: &Path) -> Result<Self, Failure> {
        let texts = |urls: &[Url]| urls.iter().map(|url| url.as_str().to_owned()).collect();
        let mut cluster = Self::default();
        for path in files_below(root)? {
            if !path.ends_with(CONFIG) || ancestor(&path, 2) != root {
                continue;
            }
            let file = MemberFile::read(&path)?;
            let config = &file.config;
            if cluster.members.iter().any(|member| member.name == config.name) {
                return Err(bad_file(
                    &path,
                    "another directory has a member of this name; keep copies outside --dir",
                ));
            }
            cluster.config_dir = ancestor(file.home(), 1);
            cluster.token.clone_from(&config.initial_cluster_token);
            cluster.members.push(Advertised {
                name: config.name.clone(),
                client_urls: texts(&config.advertise_client_urls),
                peer_urls: texts(&config.initial_advertise_peer_urls),
            });
            cluster.files.push(file);
        }
        Ok(cluster)
    }

    pub(super) fn endpoints(&self) -> String {
        let urls: Vec<_> = self.members.iter().flat_map(|member| member.client_urls.clone()).collect();
        urls.join(",")
    }

    /// Whether the `initial-cluster` of a file has a member of this `name`.
    pub(super) fn has_listed(&self, name: &str) -> bool {
        let mut lists =
            self.files.iter().flat_map(|file| config::parse_members(&file.config.initial_cluster()));
        lists.any(|members| members.contains_key(name))
    }

    /// The directory of the member with this `name` on its host.
    pub(super) fn home(&self, name: &str) -> PathBuf {
        self.config_dir.join(name)
    }

    /// The keys of `etcd.yaml` that say who `member` is, with `state` as its `initial-cluster-state`.
    pub(super) fn identity(&self, member: &CertifiedMember, state: &str) -> Result<FileEntries, Failure> {
        let mut peers = Vec::new();
        for Advertised { name, peer_urls, .. } in &self.members {
            peers.extend(peer_urls.iter().map(|url| format!("{name}={url}")));
        }
        let ([client, peer], home) = (member.urls(), self.home(&member.name));
        let mut entries = FileEntries::new();
        for (key, value) in [
            ("name", member.name.as_str()),
            ("advertise-client-urls", &client),
            ("initial-advertise-peer-urls", &peer),
            ("initial-cluster", &peers.join(",")),
            ("initial-cluster-token", &self.token),
            ("initial-cluster-state", state),
        ] {
            entries.insert(key.to_owned(), value.into());
        }
        for port in &PORTS {
            for (key, file) in [
                (port.security_key("cert-file"), port.certificate),
                (port.security_key("key-file"), port.key),
                (format!("{}.CRLFile", port.crl_section), port.crl),
            ] {
                entries.insert(key, exact(&home.join(file))?.into());
            }
        }
        Ok(entries)
    }

    /// How to install and start `members`, whose files are in `root`. Each of them writes outside its data to `directories`.
    pub(super) fn start_steps(
        &self,
        root: &Path,
        members: &[CertifiedMember],
        directories: &[PathBuf],
    ) -> Result<String, Failure> {
        let mut steps = String::new();
        if self.config_dir.canonicalize().is_ok_and(|directory| directory == root) {
            for member in members {
                steps += &format!(
                    "  etcd --config-file {} &\n",
                    path_word(&root.join(&member.name).join(CONFIG))?
                );
            }
            return Ok(format!("Start etcd:\n{steps}"));
        }
        for member in members {
            let home = self.home(&member.name);
            let (from, to) = (path_word(&root.join(&member.name))?, path_word(&home)?);
            let setting = word(&format!("ETCD_CONFIG_FILE={}", path_word(&home.join(CONFIG))?));
            steps += &format!("Copy {from} to {to} on {}, and run there as root:\n", member.hosts[0]);
            steps += &format!("  chown -R etcd: {to}\n");
            for directory in directories {
                // An existing directory, such as /var/log, must keep its owner.
                let directory = path_word(directory)?;
                steps += &format!("  [ -e {directory} ] || install -d -o etcd -g etcd -m 700 {directory}\n");
            }
            steps += &format!("  echo {setting} >>/etc/default/etcd   # RPM: /etc/etcd/etcd.conf\n");
            steps += "  systemctl enable etcd && systemctl restart --no-block etcd\n";
        }
        Ok(steps)
    }
}

/// The operator copies the members' directories after each command, which would bring the key back to a host.
pub(super) fn warn_of_forcing(root: &Path) -> Result<(), Failure> {
    for path in files_below(root)?.iter().filter(|path| path.ends_with(CONFIG)) {
        if MemberFile::read(path).is_ok_and(|file| file.config.settings.bool("force-new-cluster")) {
            warning(format!(
                "{} has `force-new-cluster: true`; remove that before you copy the file, or it can split the cluster",
                shown(path)
            ));
        }
    }
    Ok(())
}

/// The directories of the audit log and of a local backup, which the member's user may not be allowed to create.
pub(super) fn output_directories(entries: &FileEntries) -> Vec<PathBuf> {
    let text = |key: &str| entries.get(key).and_then(config::FileValue::as_text);
    let audit = text("audit-log").filter(|path| path.starts_with('/')).map(|path| ancestor(path, 1));
    let backup =
        text("backup-url").and_then(|url| url.strip_prefix("file://")).filter(|it| it.starts_with('/'));
    let backup = backup.and_then(|path| String::from_utf8(stdx::gostd::path_unescape(path.as_bytes())?).ok());
    audit.into_iter().chain(backup.map(PathBuf::from)).collect()
}

fn ancestor(path: impl AsRef<Path>, levels: usize) -> PathBuf {
    path.as_ref().ancestors().nth(levels).map(Path::to_owned).unwrap_or_default()
}

/// The lines of `etcd.yaml` that make `path` the CRL of `port`.
pub(super) fn crl_setting(port: &Port, path: &Path) -> Result<String, Failure> {
    Ok(format!("{}:\n  CRLFile: {}\n", port.crl_section, quoted(exact(path)?)))
}

pub(super) fn parse_config(path: &Path, text: &str) -> Result<Config, Failure> {
    if text.trim().is_empty() {
        return Err(bad_file(path, "it is empty; restore it from the member"));
    }
    match config::parse(&[format!("--config-file={CONFIG}")], &[], &|_| Ok(text.to_owned())) {
        Ok((Action::Run(config), _)) => Ok(*config),
        _ => {
            Err(bad_file(path, "the configuration is invalid; `etcd --config-file` with this file says why"))
        }
    }
}
