//! The files of the contexts: `contexts/NAME.json` for each, and `current-context` with a name.
//!
//! A command reads only the files that it needs, so a corrupt one affects no other context. A writer locks the directory and
//! replaces a file by renaming, so readers need no lock.

use super::settings::Settings;
use super::{Variables, variable};
use cli::Failure;
use extapi::usage::text::escape;
use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The name of a context. It needs no quoting in a path, a shell or a terminal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(String);

pub(super) struct Store {
    directory: PathBuf,
}

impl Name {
    pub(super) fn parse(text: &[u8]) -> Result<Self, Failure> {
        let is_valid = text.len() <= NAME_BYTES_MAX
            && text.first().is_some_and(u8::is_ascii_alphanumeric)
            && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte));
        if !is_valid {
            return Err(Failure::arguments(
                "the name of a context has 1 to 63 ASCII letters, digits, '-', '_' and '.', and starts with a letter or digit",
            ));
        }
        Ok(Self(String::from_utf8_lossy(text).into_owned()))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Store {
    pub(super) fn locate(variables: &Variables) -> Result<Self, Failure> {
        let absolute = |name| variable(variables, name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
        let base = base.ok_or_else(|| {
            Failure::error("contexts need HOME or XDG_CONFIG_HOME; set one to an absolute path")
        })?;
        Ok(Self { directory: base.join("etcdctl") })
    }

    /// The context of `context use`.
    pub(super) fn current(&self) -> Result<Option<Name>, Failure> {
        let path = self.directory.join(CURRENT);
        // After `sudo -u` or in a container, HOME may be another user's.
        let is_absent = |error: io::Error| {
            matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
            )
        };
        if path.symlink_metadata().is_err_and(is_absent) {
            return Ok(None);
        }
        let name = read_text(&path).map_err(|error| os::words(&error)).and_then(|text| {
            Name::parse(text.trim().as_bytes()).map_err(|_| "it has no name of a context".to_owned())
        });
        name.map(Some).map_err(|why| {
            bad_file(
                &path,
                format!("{why}; run `etcdctl context use` with a name or --none, or give --endpoints"),
            )
        })
    }

    pub(super) fn names(&self) -> Result<Vec<Name>, Failure> {
        let directory = self.directory.join(CONTEXTS);
        let entries = match fs::read_dir(&directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let entries = entries.map_err(failed_at(&directory))?;
        let name_of = |entry: &fs::DirEntry| {
            Name::parse(entry.file_name().as_encoded_bytes().strip_suffix(b".json")?).ok()
        };
        let mut names: Vec<_> = entries.iter().filter_map(name_of).collect();
        names.sort();
        Ok(names)
    }

    pub(super) fn read(&self, name: &Name) -> Result<Settings, Failure> {
        let path = self.path_of(name);
        let settings = match read_text(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(unknown(name)),
            Err(error) => Err(os::words(&error)),
            Ok(text) => serde_json::from_str::<Settings>(&text).map_err(|error| error.to_string()),
        };
        settings.and_then(|settings| settings.check().map(|()| settings)).map_err(|why| {
            bad_file(
                &path,
                format!("{why}; correct the file, or run `etcdctl context create {name} --replace`"),
            )
        })
    }

    pub(super) fn create(&self, name: &Name, settings: &Settings, may_replace: bool) -> Result<(), Failure> {
        let _lock = self.lock()?;
        let path = self.path_of(name);
        if !may_replace && path.symlink_metadata().is_ok() {
            return Err(Failure::error(format!(
                "context {name} exists; choose another name, or add --replace"
            )));
        }
        replace(&path, &(serde_json::to_string_pretty(settings).map_err(Failure::error)? + "\n"))
    }

    pub(super) fn set_current(&self, name: Option<&Name>) -> Result<(), Failure> {
        let _lock = self.lock()?;
        let path = self.directory.join(CURRENT);
        let Some(name) = name else { return delete(&path).map(drop) };
        self.read(name)?;
        replace(&path, &format!("{name}\n"))
    }

    /// Returns whether it was the current context.
    pub(super) fn remove(&self, name: &Name) -> Result<bool, Failure> {
        let _lock = self.lock()?;
        let is_current = self.current().is_ok_and(|current| current.as_ref() == Some(name));
        if !delete(&self.path_of(name))? && !is_current {
            return Err(unknown(name));
        }
        if is_current {
            delete(&self.directory.join(CURRENT))?;
        }
        Ok(is_current)
    }

    fn path_of(&self, name: &Name) -> PathBuf {
        self.directory.join(CONTEXTS).join(format!("{name}.json"))
    }

    /// Creates the directories, and waits for other writers. NFS locks only a file that is open for writing.
    fn lock(&self) -> Result<File, Failure> {
        let lock = || {
            DirBuilder::new().recursive(true).mode(0o700).create(self.directory.join(CONTEXTS))?;
            let file = create_private(&self.directory.join("lock"))?;
            file.lock().map(|()| file)
        };
        lock().map_err(failed_at(&self.directory))
    }
}

/// Without a byte order mark.
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let bytes = os::read_at_most(path, FILE_BYTES_MAX as u64 + 1)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(ErrorKind::FileTooLarge.into());
    }
    let text = str::from_utf8(&bytes).map_err(|_| io::Error::other("it is not UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

pub(super) fn bad_file(path: &Path, problem: impl fmt::Display) -> Failure {
    Failure::error(format!("{}: {problem}", escape(path.as_os_str().as_encoded_bytes())))
}

pub(super) fn failed_at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| bad_file(path, os::words(&error))
}

fn unknown(name: &Name) -> Failure {
    Failure::error(format!("there is no context {name}; see `etcdctl context list`"))
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

fn replace(path: &Path, text: &str) -> Result<(), Failure> {
    let write = || {
        let draft = path.with_file_name(".new");
        let mut file = create_private(&draft)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, path)?;
        sync_parent(path)
    };
    write().map_err(failed_at(path))
}

/// Returns whether the file existed.
fn delete(path: &Path) -> Result<bool, Failure> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        removed => removed.and_then(|()| sync_parent(path)).map(|()| true).map_err(failed_at(path)),
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

const CONTEXTS: &str = "contexts";
const CURRENT: &str = "current-context";
const NAME_BYTES_MAX: usize = 63;
const FILE_BYTES_MAX: usize = 1 << 20;
