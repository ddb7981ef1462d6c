//! Finds the certificates and CAs of a directory. Signatures tell what belongs to a CA, so any layout works.

use super::ca::Ca;
use super::cluster::warn_of_forcing;
use super::layout::{CA_DIRECTORY, CLIENT_CA, PEER_CA};
use super::ledger::Ledger;
use super::pem::PemFile;
use super::text::{bad_file, cannot, shown};
use super::transaction::files_below;
use super::trim::warn_of_wide_bundles;
use cli::{Failure, Flags, warning};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub(super) struct Inventory {
    pub files: Vec<PemFile>,
    /// The client CA, then the peer CA if it is another one.
    pub cas: Vec<Ca>,
    /// It includes the certificates of `files`.
    pub ledger: Ledger,
    pub links: Vec<Link>,
}

/// A symbolic link.
pub(super) struct Link {
    pub path: PathBuf,
    pub target: PathBuf,
}

impl Inventory {
    pub(super) fn read(root: &Path, flags: &Flags) -> Result<Self, Failure> {
        let cas = read_cas(root, flags)?;
        let mut paths = certificate_paths(root)?;
        paths.extend(cas.iter().map(|ca| ca.file.path.clone()));
        let files = paths.iter().map(|path| read_certificates(path)).collect::<Result<Vec<_>, _>>()?;

        if let Ok(outside) = PemFile::read(&root.with_file_name(KUBEADM_CLIENT))
            && outside.leaf().is_some_and(|leaf| cas[0].has_issued(leaf))
        {
            return Err(bad_file(
                &outside.path,
                "it has the same CA, but would be left out; pass its directory as --dir",
            ));
        }
        let mut ledger = Ledger::read(root, &cas)?;
        for leaf in files.iter().filter_map(PemFile::leaf) {
            ledger.adopt(&cas, leaf);
        }
        let links = files_below(root)?.into_iter().filter(|path| path.is_symlink());
        let links = links.filter_map(|path| Some(Link { target: path.canonicalize().ok()?, path })).collect();
        warn_of_wide_bundles(root, &files);
        warn_of_forcing(root)?;
        Ok(Self { files, cas, ledger, links })
    }
}

/// The files that may hold certificates, with links resolved.
pub(super) fn certificate_paths(root: &Path) -> Result<BTreeSet<PathBuf>, Failure> {
    let mut paths = BTreeSet::new();
    for path in files_below(root)? {
        if path.is_dir() {
            warning(format!("{}: a link to a directory is not followed", shown(&path)));
        } else if matches!(&*extension(&path), "crt" | "pem" | "cert" | "cer") {
            paths.insert(path.canonicalize().map_err(cannot("read", &path))?);
        }
    }
    Ok(paths)
}

pub(super) fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}

/// Only a `.pem` file may hold something else, such as a key.
pub(super) fn read_certificates(path: &Path) -> Result<PemFile, Failure> {
    let file = PemFile::read(path)?;
    let may_lack_them = extension(path) == "pem" && !file.text().is_empty();
    if file.certificates().next().is_none() && !may_lack_them {
        return Err(bad_file(
            path,
            "it has no PEM certificate; convert it from DER, restore it, or move it away",
        ));
    }
    Ok(file)
}

/// An existing CA is never guessed: `ca.crt` in kubeadm's directory is that of Kubernetes.
fn read_cas(root: &Path, flags: &Flags) -> Result<Vec<Ca>, Failure> {
    let own = root.join(CA_DIRECTORY);
    let (client, peer) = match (flags.is_given("ca"), flags.is_given("peer-ca")) {
        (true, true) => (flags.path("ca"), flags.path("peer-ca")),
        (true, false) => (flags.path("ca"), flags.path("ca")),
        (false, true) => return Err(Failure::arguments("--peer-ca needs --ca")),
        (false, false) if own.join(CLIENT_CA).exists() => (own.join(CLIENT_CA), own.join(PEER_CA)),
        (false, false) => {
            let problem =
                "not found; pass the output of `etcdutl init` as --dir, or name etcd's CA with --ca";
            return Err(bad_file(&own.join(CLIENT_CA), problem));
        }
    };
    let (client, peer) = (Ca::read(&client, "client")?, Ca::read(&peer, "peer")?);
    let is_shared = client.current.certificate.has_key_of(&peer.current.certificate);
    Ok(if is_shared { vec![client] } else { vec![client, peer] })
}

/// kubeadm keeps it next to etcd's directory.
const KUBEADM_CLIENT: &str = "apiserver-etcd-client.crt";
