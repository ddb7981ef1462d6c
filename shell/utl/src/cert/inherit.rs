//! The settings of a new member, derived from the `etcd.yaml` of the existing ones.
//!
//! Each file is rewritten for the new member's name, address and directory. If the results differ, the operator chooses.

use super::cluster::{Cluster, MemberFile};
use super::layout::{self, CONFIG, PORTS};
use super::member::{CertifiedMember, METRICS_PORT_OFFSET, listen_host};
use super::pem::read_bytes;
use super::text::{cannot, exact, shown};
use super::transaction::Transaction;
use cli::{Failure, Flags, note, warning};
use config::{FileEntries, FileValue, Kind, Rules, Url};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

/// The `etcd.yaml` of the new member, and the other files that it names.
pub(super) struct Inheritance {
    pub entries: FileEntries,
    /// By their path in the member's directory. `None` if only the members' hosts have the file.
    files: BTreeMap<PathBuf, Option<Attachment>>,
    /// That of the model's `etcd.yaml`, which may have secrets.
    mode: u32,
}

struct Attachment {
    contents: Vec<u8>,
    mode: u32,
}

impl Inheritance {
    /// `cluster` has `member` as its last member.
    pub(super) fn of(cluster: &Cluster, member: &CertifiedMember, flags: &Flags) -> Result<Self, Failure> {
        let identity = cluster.identity(member, "existing")?;
        let like = flags.is_given("like").then(|| flags.text("like"));
        let is_model = |file: &&MemberFile| like.as_ref().is_none_or(|name| *name == file.config.name);
        let models: Vec<_> = cluster.files.iter().filter(is_model).collect();
        let mut all = Vec::new();
        for &model in &models {
            all.push(Rewrite { cluster, model, member }.apply(&identity)?);
        }
        let Some(mut chosen) = all.pop() else {
            return Err(Failure::arguments(format!(
                "--like: no {CONFIG} in --dir has a member of this name"
            )));
        };
        // A member's other addresses say nothing about the new one's.
        for (position, (port, own)) in PORTS.iter().zip(member.listen_urls()).enumerate() {
            let key = format!("listen-{}-urls", port.name);
            let listened = chosen.entries.get(&key);
            let usable =
                [own.as_str(), &member.urls_at("0.0.0.0")[position], &member.urls_at("::")[position]]
                    .map(String::from);
            let has_own = |urls: &str| urls.split(',').any(|url| usable.iter().any(|it| it == url));
            if !listened.and_then(FileValue::as_text).is_some_and(has_own)
                || all.iter().any(|other| other.entries.get(&key) != listened)
            {
                for it in all.iter_mut().chain([&mut chosen]) {
                    it.entries.insert(key.clone(), own.as_str().into());
                }
            }
        }
        let names = Vec::from_iter(models.iter().map(|model| model.config.name.escape_debug().to_string()))
            .join(", ");
        let differences: BTreeSet<_> = all.iter().flat_map(|other| chosen.differences(other)).collect();
        if !differences.is_empty() {
            return Err(Failure::error(format!(
                "the settings of {names} differ in {}; make them equal, or choose one member's with --like NAME",
                Vec::from_iter(differences).join(", ")
            )));
        }
        note(format!(
            "the new member gets the settings that --dir has for {names}, without changes made only on the hosts"
        ));
        chosen.entries.extend(identity);
        Ok(chosen)
    }

    /// Plans the files of the member with this `name`.
    pub(super) fn add_to(self, transaction: &mut Transaction, name: &str) -> Result<(), Failure> {
        for (relative, attachment) in self.files {
            let path = transaction.root.join(name).join(relative);
            match attachment {
                // A transaction takes empty contents for a removal.
                Some(Attachment { contents, mode }) if contents.is_empty() => {
                    transaction.write(path, "\n", mode)
                }
                Some(Attachment { contents, mode }) => transaction.write(path, contents, mode),
                None => warning(format!("the new member needs {}; --dir has none to copy", shown(&path))),
            }
        }
        layout::add_config(transaction, name, &self.entries, self.mode)
    }

    /// The keys and files that differ.
    fn differences(&self, other: &Self) -> Vec<String> {
        let keys = self.entries.keys().chain(other.entries.keys());
        let keys = keys.filter(|key| self.entries.get(*key) != other.entries.get(*key));
        let is_same = |one: &Option<Attachment>, other: &Option<Attachment>| match (one, other) {
            (Some(one), Some(other)) => one.has_meaning_of(other),
            _ => one.is_none() && other.is_none(),
        };
        let files = self
            .files
            .iter()
            .filter(|(path, own)| other.files.get(*path).is_some_and(|it| !is_same(own, it)));
        keys.map(|key| key.escape_debug().to_string()).chain(files.map(|(path, _)| shown(path))).collect()
    }
}

impl Attachment {
    /// Rules files may differ in comments and line endings.
    fn has_meaning_of(&self, other: &Self) -> bool {
        let rules = |file: &Self| Rules::parse(&file.contents, Some(1 << 40)).ok();
        self.contents == other.contents || rules(self).is_some_and(|own| Some(own) == rules(other))
    }
}

/// From the file of `model` to that of `member`.
struct Rewrite<'a> {
    cluster: &'a Cluster,
    model: &'a MemberFile,
    member: &'a CertifiedMember,
}

impl Rewrite<'_> {
    /// Leaves out the keys of `identity`.
    fn apply(&self, identity: &FileEntries) -> Result<Inheritance, Failure> {
        let (old_home, new_home) =
            (self.model.home().join(""), self.cluster.home(&self.member.name).join(""));
        let (old_home, new_home) = (exact(&old_home)?, exact(&new_home)?);
        let (mut entries, mut named) = (FileEntries::new(), BTreeSet::new());
        for (key, value) in &self.model.entries {
            if identity.contains_key(key) || ONE_TIME_KEYS.iter().any(|start| key.starts_with(start)) {
                continue;
            }
            let rewritten = value.map_text(|text| {
                if self.is_shared(key, value) {
                    text.to_owned()
                } else if NAMED_KEYS.contains(&key.as_str()) {
                    renamed(text, &self.model.config.name, &self.member.name)
                } else if config::find_flag(key).is_some_and(|flag| flag.kind == Kind::Urls) {
                    Vec::from_iter(text.split(',').map(|url| self.moved(url))).join(",")
                } else if old_home.is_empty() {
                    text.to_owned()
                } else {
                    // `auth-token` has its paths among options.
                    let paths = text.split(old_home).skip(1).filter_map(|rest| rest.split(',').next());
                    named.extend(paths.map(PathBuf::from));
                    text.replace(old_home, new_home)
                }
            });
            entries.insert(key.clone(), rewritten);
        }
        let mut files = BTreeMap::new();
        for relative in named.into_iter().filter(|path| is_copied(path)) {
            let path = self.model.directory.join(&relative);
            let read = || Ok::<_, Failure>(Attachment { contents: read_bytes(&path)?, mode: mode(&path)? });
            files.insert(relative, path.is_file().then(read).transpose()?);
        }
        Ok(Inheritance { entries, files, mode: mode(&self.model.directory.join(CONFIG))? })
    }

    /// Whether several members have this value, which is therefore not the model's own.
    fn is_shared(&self, key: &str, value: &FileValue) -> bool {
        let files = &self.cluster.files;
        files.len() > 1 && files.iter().all(|file| file.entries.get(key) == Some(value))
    }

    /// `text` with the new member's address and ports in place of the model's.
    fn moved(&self, text: &str) -> String {
        let config = &self.model.config;
        let moved = || {
            let url = Url::parse(text).ok()?;
            let (host, port) = url.host_port()?;
            let (own_host, peer_port) = config.initial_advertise_peer_urls.first()?.host_port()?;
            let host = if host == listen_host(own_host) { listen_host(&self.member.hosts[0]) } else { host };
            let (port, client_port) =
                (port.parse::<u16>().ok()?, peer_port.parse::<u16>().ok()?.checked_sub(1)?);
            let offset = port.checked_sub(client_port).filter(|offset| *offset <= METRICS_PORT_OFFSET);
            let port = offset.map_or(Some(port), |offset| self.member.client_port.checked_add(offset))?;
            Some(String::from(url.with_host_port(host, &port.to_string())))
        };
        moved().unwrap_or_else(|| text.to_owned())
    }
}

/// `path` with `new` for the word `old`, in the last component that has it.
fn renamed(path: &str, old: &str, new: &str) -> String {
    let is_in_word = |character: char| character.is_ascii_alphanumeric();
    let mut components: Vec<_> = path.split('/').map(String::from).collect();
    for component in components.iter_mut().rev() {
        let is_word = |at: &usize| {
            !component[..*at].ends_with(is_in_word) && !component[at + old.len()..].starts_with(is_in_word)
        };
        let found = component.match_indices(old).map(|(at, _)| at).find(is_word);
        if let Some(at) = found {
            component.replace_range(at..at + old.len(), new);
            break;
        }
    }
    components.join("/")
}

/// Whether `relative` stays in the member's directory, and is none of the files that the member is issued.
fn is_copied(relative: &Path) -> bool {
    let mut issued = PORTS.iter().flat_map(|port| [port.certificate, port.key, port.bundle, port.crl]);
    relative.components().all(|component| matches!(component, Component::Normal(_)))
        && !issued.any(|name| relative == Path::new(name))
}

fn mode(path: &Path) -> Result<u32, Failure> {
    Ok(path.metadata().map_err(cannot("read", path))?.permissions().mode() & 0o777)
}

/// The beginnings of the keys with which a member founds a cluster. One that joins must not have them.
const ONE_TIME_KEYS: [&str; 3] = ["discovery", "force-new-cluster", "standby-"];
/// The keys whose values may have the member's name. In others, such as `backup-url`, it is a coincidence.
const NAMED_KEYS: [&str; 5] =
    ["audit-log", "data-dir", "distributed-tracing-instance-id", "log-outputs", "wal-dir"];
