//! The files that the Debian package and the RPM have in common.

use super::{PROGRAMS, Release, files, man};
use crate::process;
use std::path::Path;

/// Fills `root`; `units` and `zsh` are the directories that differ between distributions.
pub(super) fn stage(release: &Release, root: &Path, units: &str, zsh: &str) -> anyhow::Result<()> {
    let (source, share) = (process::root().join("packaging/debian"), root.join("usr/share"));
    files::copy(&release.bin, &root.join("usr/bin"))?;
    files::copy(&release.docs, &share.join("doc/oxetcd"))?;
    files::copy(&source.join("etcd.service"), &root.join(units).join("etcd.service"))?;
    files::copy(&source.join("etcd.default"), &root.join("etc/default/etcd"))?;
    for program in PROGRAMS {
        let page = share.join(format!("man/man1/{program}.1"));
        files::write(&page, man::page(program, &|arguments| release.output_of(program, arguments))?)?;
        files::gzip(&page)?;
    }
    write_completions(release, &share, zsh)
}

fn write_completions(release: &Release, share: &Path, zsh: &str) -> anyhow::Result<()> {
    for program in ["etcdctl", "etcdutl"] {
        for (shell, path) in [
            ("bash", format!("bash-completion/completions/{program}")),
            ("zsh", format!("zsh/{zsh}/_{program}")),
            ("fish", format!("fish/vendor_completions.d/{program}.fish")),
        ] {
            files::write(&share.join(path), release.output_of(program, &["completion", shell])?)?;
        }
    }
    // The server has no `completion` command.
    let help = release.output_of("etcd", &["--help"])?;
    let flags = help
        .lines()
        .filter(|line| line.starts_with("  --"))
        .filter_map(|line| line.split_whitespace().next());
    let script = format!("complete -o default -W '{}' etcd\n", flags.collect::<Vec<_>>().join(" "));
    files::write(&share.join("bash-completion/completions/etcd"), script)
}
