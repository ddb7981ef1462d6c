//! Writes the members' `etcd.yaml`, and reads the cluster back from them.

use super::layout::{CONFIG, PORTS, Port, RULES};
use super::member::{Advertised, CertifiedMember};
use super::pem::read_text;
use super::text::{bad_file, exact, path_word, word};
use super::transaction::files_below;
use crate::log::text as quoted;
use cli::Failure;
use config::{Action, Config, Url};
use std::path::{Path, PathBuf};

#[derive(Default)]
pub(super) struct Cluster {
    pub members: Vec<Advertised>,
    pub token: String,
    /// On the members' hosts, the parent of their directories.
    pub config_dir: PathBuf,
    /// On the members' hosts, the parent of their data directories.
    pub data_dir: PathBuf,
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
            let config = parse_config(&path, &read_text(&path)?)?;
            if cluster.members.iter().any(|member| member.name == config.name) {
                return Err(bad_file(
                    &path,
                    "another directory has a member of this name; keep copies outside --dir",
                ));
            }
            cluster.config_dir = ancestor(config.settings.text("cert-file"), 2);
            cluster.data_dir = ancestor(&config.data_dir, 1);
            cluster.token = config.initial_cluster_token;
            cluster.members.push(Advertised {
                name: config.name,
                client_urls: texts(&config.advertise_client_urls),
                peer_urls: texts(&config.initial_advertise_peer_urls),
            });
        }
        Ok(cluster)
    }

    pub(super) fn endpoints(&self) -> String {
        let urls: Vec<_> = self.members.iter().flat_map(|member| member.client_urls.clone()).collect();
        urls.join(",")
    }

    /// The `etcd.yaml` of `member`, with `state` as its `initial-cluster-state`. Go etcd ignores `rules-file`, and knows every other key.
    pub(super) fn config(&self, member: &CertifiedMember, state: &str) -> Result<String, Failure> {
        let mut peers = Vec::new();
        for Advertised { name, peer_urls, .. } in &self.members {
            peers.extend(peer_urls.iter().map(|url| format!("{name}={url}")));
        }
        let ([client, peer], [listen_client, listen_peer]) = (member.urls(), member.listen_urls());
        let (mut yaml, home) = (String::new(), self.config_dir.join(&member.name));
        for (key, value) in [
            ("name", member.name.as_str()),
            ("data-dir", exact(&self.data_dir.join(format!("{}.etcd", member.name)))?),
            ("listen-client-urls", &listen_client),
            ("advertise-client-urls", &client),
            ("listen-peer-urls", &listen_peer),
            ("initial-advertise-peer-urls", &peer),
            ("initial-cluster", &peers.join(",")),
            ("initial-cluster-token", &self.token),
            ("initial-cluster-state", state),
            ("rules-file", exact(&home.join(RULES))?),
        ] {
            yaml += &format!("{key}: {}\n", quoted(value));
        }
        for port in &PORTS {
            yaml += &format!("{}-transport-security:\n  client-cert-auth: true\n", port.name);
            for (key, file) in
                [("cert-file", port.certificate), ("key-file", port.key), ("trusted-ca-file", port.bundle)]
            {
                yaml += &format!("  {key}: {}\n", quoted(exact(&home.join(file))?));
            }
            yaml += &crl_setting(port, &home.join(port.crl))?;
        }
        Ok(yaml)
    }

    /// How to install and start `members`, whose files are in `root`.
    pub(super) fn start_steps(&self, root: &Path, members: &[CertifiedMember]) -> Result<String, Failure> {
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
            let home = self.config_dir.join(&member.name);
            let (from, to) = (path_word(&root.join(&member.name))?, path_word(&home)?);
            let setting = word(&format!("ETCD_CONFIG_FILE={}", path_word(&home.join(CONFIG))?));
            steps += &format!("Copy {from} to {to} on {}, and run there as root:\n", member.hosts[0]);
            steps += &format!("  chown -R etcd: {to}\n");
            steps += &format!("  echo {setting} >>/etc/default/etcd   # RPM: /etc/etcd/etcd.conf\n");
            steps += "  systemctl enable etcd && systemctl restart --no-block etcd\n";
        }
        Ok(steps)
    }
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
