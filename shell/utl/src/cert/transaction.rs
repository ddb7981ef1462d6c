//! Changes several files of a directory, all or none.
//!
//! New contents are staged next to their files. Then a commit record appears, the staged files are renamed, and the record
//! is removed. The next command finishes the renames if it finds a record, and otherwise discards what is staged.

#[cfg(test)]
use super::tests::print;
use super::text::{bad_file, cannot, shown};
#[cfg(not(test))]
use cli::print;
use cli::{Failure, Invocation, note};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// The planned changes to a locked directory.
pub(super) struct Transaction {
    /// Without symbolic links.
    pub root: PathBuf,
    /// Contents, and the mode if the file is new. Empty contents remove the file.
    changes: BTreeMap<PathBuf, (Vec<u8>, u32)>,
    _lock: File,
}

/// Commits the changes of `plan` and prints its report, or finishes the same command if that was interrupted.
pub(super) fn run(
    invocation: &Invocation,
    directory: &Path,
    plan: impl FnOnce(&mut Transaction) -> Result<String, Failure>,
) -> Result<(), Failure> {
    let mut transaction = Transaction::begin(directory)?;
    let request = request(invocation);
    if let Some(record) = transaction.settle()? {
        note("finished an interrupted command");
        let (interrupted, report) = record.split_once('\n').unwrap_or_default();
        print(report);
        if interrupted == request {
            return Ok(());
        }
    }
    let report = plan(&mut transaction).and_then(|report| {
        transaction.commit(invocation, &report)?;
        Ok(report)
    });
    transaction.settle()?;
    print(report?);
    Ok(())
}

/// One line that identifies a command with its input.
fn request(invocation: &Invocation) -> String {
    let flags: Vec<_> =
        invocation.command().flags.iter().map(|flag| invocation.flags.shown(flag.name)).collect();
    format!("{} {:?} {flags:?}", invocation.name(), invocation.args)
}

impl Transaction {
    pub(super) fn begin(directory: &Path) -> Result<Self, Failure> {
        let root = resolve(directory)?;
        let lock = File::open(&root).map_err(cannot("open", &root))?;
        if lock.try_lock().is_err() {
            note(format!("waiting for another command that has locked {}", shown(&root)));
            lock.lock().map_err(cannot("lock", &root))?;
        }
        Ok(Self { root, changes: BTreeMap::new(), _lock: lock })
    }

    /// Plans to write a file. One that exists keeps its owner and mode.
    pub(super) fn write(&mut self, path: PathBuf, contents: impl Into<Vec<u8>>, mode: u32) {
        self.changes.insert(path, (contents.into(), mode));
    }

    pub(super) fn planned_text(&self, path: &Path) -> Option<String> {
        self.changes.get(path).map(|(contents, _)| String::from_utf8_lossy(contents).into_owned())
    }

    pub(super) fn is_changing(&self, path: &Path) -> bool {
        self.changes.contains_key(path)
    }

    pub(super) fn remove(&mut self, path: PathBuf) {
        self.write(path, Vec::new(), SECRET);
    }

    /// Writes a file at once. It is discarded before the commit.
    pub(super) fn temporary(&self, name: &str, contents: &str) -> Result<PathBuf, Failure> {
        self.stage(&self.root.join(name), contents.as_bytes(), SECRET)
    }

    /// Stages the changes and writes the commit record.
    pub(super) fn commit(&self, invocation: &Invocation, report: &str) -> Result<(), Failure> {
        self.settle()?;
        for (path, (contents, mode)) in &self.changes {
            self.stage(path, contents, *mode)?;
        }
        let record = self.root.join(RECORD);
        let staged = self.stage(&record, format!("{}\n{report}", request(invocation)).as_bytes(), SECRET)?;
        install(&staged, &record).map_err(cannot("write", &record))
    }

    fn stage(&self, path: &Path, contents: &[u8], mode: u32) -> Result<PathBuf, Failure> {
        // `settle` would not find it.
        if !path.starts_with(&self.root) || path.ancestors().any(Path::is_symlink) {
            let problem =
                "it must change, but is outside --dir or reached through a link; move it into --dir";
            return Err(bad_file(path, problem));
        }
        let staged = path.with_added_extension(self.staged_extension(path));
        write_like(&staged, path, contents, mode).map_err(|error| {
            Failure::error(format!("{}; no file was changed", cannot("write", path)(error)))
        })?;
        Ok(staged)
    }

    /// It includes the depth, so that a command on an enclosing directory leaves the file alone.
    fn staged_extension(&self, path: &Path) -> String {
        format!("etcdutl-{}", path.iter().count() - self.root.iter().count())
    }

    /// Installs the staged files if they are committed, and returns the record. Otherwise discards them.
    fn settle(&self) -> Result<Option<String>, Failure> {
        let path = self.root.join(RECORD);
        let record = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.map_err(cannot("read", &path))?),
        };
        for file in files_below(&self.root)? {
            if file.extension() != Some(OsStr::new(&self.staged_extension(&file))) {
                continue;
            }
            let target = file.with_extension("");
            let outcome = if record.is_some() { install(&file, &target) } else { remove(&file) };
            outcome.map_err(|error| {
                let cause = cannot("update", &target)(error);
                Failure::error(format!(
                    "{cause}; correct that and repeat the command before you copy any file"
                ))
            })?;
        }
        if record.is_some() {
            remove(&path).map_err(cannot("remove", &path))?;
        }
        Ok(record)
    }
}

/// The absolute path of a directory, without symbolic links.
pub(super) fn resolve(directory: &Path) -> Result<PathBuf, Failure> {
    if !directory.is_dir() {
        return Err(Failure::arguments(format!(
            "\"{}\" is not an accessible directory; check the path",
            shown(directory)
        )));
    }
    directory.canonicalize().map_err(cannot("open", directory))
}

/// Everything but directories, at any depth and sorted. Symbolic links are not followed.
pub(super) fn files_below(root: &Path) -> Result<Vec<PathBuf>, Failure> {
    let (mut files, mut directories) = (Vec::new(), vec![root.to_owned()]);
    while let Some(directory) = directories.pop() {
        let failed = cannot("list", &directory);
        for entry in fs::read_dir(&directory).map_err(&failed)? {
            let entry = entry.map_err(&failed)?;
            if !entry.file_type().map_err(&failed)?.is_dir() {
                files.push(entry.path());
            } else if entry.file_name() != "lost+found" {
                directories.push(entry.path());
            }
        }
        if files.len() > FILES_MAX {
            return Err(bad_file(root, "it has too many files; use a directory for certificates only"));
        }
    }
    files.sort();
    Ok(files)
}

/// Durably creates an absolute `path` and its missing parents, for their owner only.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|directory| !directory.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Creates `path` with the owner and mode of `model`, if that exists.
fn write_like(path: &Path, model: &Path, contents: &[u8], mode: u32) -> io::Result<()> {
    create_directory(path.parent().unwrap_or(path))?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    if model.try_exists()? {
        let model = model.metadata()?;
        fchown(&file, Some(model.uid()), Some(model.gid()))?;
        file.set_permissions(model.permissions())?;
    }
    file.write_all(contents)?;
    file.sync_all()?;
    sync_parent(path)
}

fn install(staged: &Path, target: &Path) -> io::Result<()> {
    if staged.metadata()?.len() > 0 {
        fs::rename(staged, target)?;
        return sync_parent(target);
    }
    if target.try_exists()? {
        remove(target)?;
    }
    remove(staged)
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

pub(super) const SECRET: u32 = 0o600;
pub(super) const PUBLIC: u32 = 0o644;
pub(super) const RECORD: &str = ".etcdutl-commit";
const FILES_MAX: usize = 100_000;
