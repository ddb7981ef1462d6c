//! The Debian package, from the binaries and `packaging/debian`.

use super::{Release, VERSION, files, system};
use crate::process;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) fn build(release: &Release, out: &Path) -> anyhow::Result<PathBuf> {
    let (source, root) = (process::root().join("packaging/debian"), release.arch.stage().join("deb"));
    system::stage(release, &root, "lib/systemd/system", "vendor-completions")?;
    files::copy(&source.join("copyright"), &root.join("usr/share/doc/oxetcd/copyright"))?;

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
