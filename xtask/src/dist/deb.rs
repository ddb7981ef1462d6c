//! The Debian package, from the binaries and `packaging/debian`.

use super::{PROGRAMS, Release, VERSION, files, man};
use crate::process;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) fn build(release: &Release, out: &Path) -> anyhow::Result<PathBuf> {
    let (source, root) = (process::root().join("packaging/debian"), release.arch.stage().join("deb"));
    let share = root.join("usr/share");
    files::copy(&release.bin, &root.join("usr/bin"))?;
    files::copy(&release.docs, &share.join("doc/oxetcd"))?;
    files::copy(&source.join("copyright"), &share.join("doc/oxetcd/copyright"))?;
    files::copy(&source.join("etcd.service"), &root.join("lib/systemd/system/etcd.service"))?;
    files::copy(&source.join("etcd.default"), &root.join("etc/default/etcd"))?;
    for program in PROGRAMS {
        let page = share.join(format!("man/man1/{program}.1"));
        files::write(&page, man::page(program, &|arguments| release.output_of(program, arguments))?)?;
        files::gzip(&page)?;
    }
    write_completions(release, &share)?;

    let in_root = |script| process::output(Command::new("sh").current_dir(&root).args(["-c", script]));
    let control = String::from_utf8(files::read(&source.join("control"))?)?
        .replace("@VERSION@", &VERSION.replace('-', "~"))
        .replace("@ARCH@", release.arch.name())
        .replace("@SIZE@", in_root("du -sk --apparent-size . | cut -f1")?.trim());
    files::write(&root.join("DEBIAN/control"), control)?;
    files::write(
        &root.join("DEBIAN/md5sums"),
        in_root("find lib usr -type f -exec md5sum {} + | sort -k2")?,
    )?;
    for name in ["conffiles", "postinst", "prerm", "postrm"] {
        files::copy(&source.join(name), &root.join("DEBIAN").join(name))?;
    }
    let package = out.join(format!("oxetcd_{VERSION}_{}.deb", release.arch.name()));
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", release.epoch.to_string()).args([
        "--root-owner-group",
        "-Zxz",
        "-z2",
        "--build",
    ]);
    process::output(dpkg.args([&root, &package])).map(|_| package)
}

fn write_completions(release: &Release, share: &Path) -> anyhow::Result<()> {
    for program in ["etcdctl", "etcdutl"] {
        for (shell, path) in [
            ("bash", format!("bash-completion/completions/{program}")),
            ("zsh", format!("zsh/vendor-completions/_{program}")),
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
