//! The RPM, from the binaries and `packaging/rpm`.

use super::{Release, VERSION, files, system};
use crate::process;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) fn build(release: &Release, out: &Path) -> anyhow::Result<PathBuf> {
    let (source, top) = (process::root().join("packaging/rpm"), release.arch.stage().join("rpm"));
    let (root, units) = (top.join("root"), "usr/lib/systemd/system");
    system::stage(release, &root, units, "site-functions")?;
    std::fs::remove_dir_all(root.join("etc/default"))?;
    files::copy(&source.join("etcd.service"), &root.join(units).join("etcd.service"))?;
    files::copy(&source.join("etcd.conf"), &root.join("etc/etcd/etcd.conf"))?;
    let (version, cpu) = (VERSION.replace('-', "~"), release.arch.cpu());
    let mut rpmbuild = Command::new("rpmbuild");
    rpmbuild.env("SOURCE_DATE_EPOCH", release.epoch.to_string()).args(["-bb", "--quiet", "--target", cpu]);
    for (name, value) in [("_topdir", &top), ("_dbpath", &top.join("db")), ("staged", &root)] {
        rpmbuild.arg(format!("--define={name} {}", value.display()));
    }
    process::output(
        rpmbuild.arg(format!("--define=oxetcd_version {version}")).arg(source.join("oxetcd.spec")),
    )?;
    let name = format!("oxetcd-{version}-1.{cpu}.rpm");
    files::copy(&top.join("RPMS").join(cpu).join(&name), &out.join(&name)).map(|()| out.join(name))
}
