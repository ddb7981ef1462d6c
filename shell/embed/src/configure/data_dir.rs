//! Warnings about an existing data directory. None of them prevents the start.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Logs what does not belong in `directory`, and whether other users can read it.
pub(crate) fn look_at(directory: &str) {
    let path = &stdx::gostd::arg::to_path(directory);
    for name in strangers(path) {
        tracing::warn!(filename = name, "data-dir" = directory, "found invalid file under data directory");
    }
    for path in [path.to_owned(), path.join("member"), path.join("member/snap")] {
        if let Some(error) = permission(&path) {
            tracing::warn!(error, "check file permission");
        }
    }
}

/// Returns the sorted names of the unexpected entries in `directory`.
fn strangers(directory: &Path) -> Vec<String> {
    // Boot reports a directory that cannot be read.
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut strangers: Vec<_> = names.filter(|name| !OWN.contains(&name.as_str())).collect();
    strangers.sort();
    strangers
}

/// The data, certificates of `--auto-tls`, and what the root of an ext4 volume has.
const OWN: [&str; 3] = ["member", "fixtures", "lost+found"];

/// Returns Go etcd's warning if the mode of `directory` is not 0700.
fn permission(directory: &Path) -> Option<String> {
    let mode = std::fs::metadata(directory).ok()?.permissions().mode() & 0o777;
    let letters: String =
        (0..9).map(|bit| if mode & (0o400 >> bit) == 0 { '-' } else { b"rwx"[bit % 3].into() }).collect();
    (mode != 0o700).then(|| {
        format!(
            "directory {directory:?} exist, but the permission is \"d{letters}\". The recommended permission is \
             \"-rwx------\" to prevent possible unprivileged access to the data"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strange_files_and_open_permissions_are_named() {
        let directory = std::env::temp_dir().join(format!("embed-data-dir-{}", std::process::id()));
        std::fs::create_dir_all(directory.join("member")).expect("a directory can be made");
        std::fs::write(directory.join("notes"), "").expect("a file can be written");
        let allow = |mode| {
            let permissions = std::fs::Permissions::from_mode(mode);
            std::fs::set_permissions(&directory, permissions).expect("it is our own");
        };
        assert_eq!(strangers(&directory), ["notes"]);
        allow(0o700);
        assert_eq!(permission(&directory), None);
        allow(0o751);
        let found = permission(&directory).expect("others can look into it");
        assert!(found.contains("the permission is \"drwxr-x--x\"."), "{found}");
        assert_eq!(permission(&directory.join("missing")), None);
        std::fs::remove_dir_all(&directory).expect("it is our own");
    }
}
