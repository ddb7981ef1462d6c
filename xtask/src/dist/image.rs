//! An OCI image archive with the paths of etcd's image. It also has the `manifest.json` that `docker load` reads.

use super::{Release, VERSION, files, licences};
use crate::process;
use anyhow::Context;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Only Mozilla's CAs: the build machine's own bundle may include private ones.
const PUBLIC_CAS: &str = "/usr/share/ca-certificates/mozilla";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

pub(super) fn build(release: &Release, out: &Path) -> anyhow::Result<PathBuf> {
    let layout = files::empty(release.arch.stage().join("oci"))?;
    let layer = release.arch.stage().join("layer.tar");
    files::tar(&root(release)?, &layer, release.epoch)?;
    let config = json!({
        "architecture": release.arch.name(),
        "os": "linux",
        "config": {
            "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
            "Cmd": ["/usr/local/bin/etcd"],
            "WorkingDir": "/var/lib/etcd",
            "ExposedPorts": { "2379/tcp": {}, "2380/tcp": {} },
            "Labels": { "org.opencontainers.image.title": "oxetcd", "org.opencontainers.image.version": VERSION },
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", files::sha256(&layer)?)] },
        "history": [{ "created_by": "cargo xtask dist" }],
    });
    files::gzip(&layer)?;
    let compressed = files::read(&layer.with_extension("tar.gz"))?;
    let (layer_path, layer) = blob(&layout, "application/vnd.oci.image.layer.v1.tar+gzip", compressed)?;
    let (config_path, config) =
        blob(&layout, "application/vnd.oci.image.config.v1+json", config.to_string().into())?;
    let manifest = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer] });
    let (_, mut manifest) = blob(&layout, MANIFEST, manifest.to_string().into())?;
    manifest["platform"] = json!({ "architecture": release.arch.name(), "os": "linux" });
    let tags = [format!("v{VERSION}"), super::etcd_tag()?];
    let names = tags.each_ref().map(|tag| format!("localhost/oxetcd:{tag}"));
    let manifests = [0, 1].map(|index| {
        let mut named = manifest.clone();
        named["annotations"] = json!({ "org.opencontainers.image.ref.name": tags[index], "io.containerd.image.name": names[index] });
        named
    });
    for (file, content) in [
        ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
        ("index.json", json!({ "schemaVersion": 2, "manifests": manifests })),
        ("manifest.json", json!([{ "Config": config_path, "RepoTags": names, "Layers": [layer_path] }])),
    ] {
        files::write(&layout.join(file), content.to_string())?;
    }
    let archive = out.join(release.name() + ".oci.tar");
    files::tar(&layout, &archive, release.epoch).map(|()| archive)
}

/// The image's file system. The Dockerfile copies the same directory.
fn root(release: &Release) -> anyhow::Result<PathBuf> {
    let root = release.arch.stage().join("rootfs");
    files::copy(&release.bin, &root.join("usr/local/bin"))?;
    files::copy(&process::root().join("packaging/image"), &root.join("etc"))?;
    let docs = root.join("usr/share/doc");
    for name in ["LICENSE", licences::FILE] {
        files::copy(&release.docs.join(name), &docs.join("oxetcd").join(name))?;
    }
    let mut bundle = Vec::new();
    for name in files::names(Path::new(PUBLIC_CAS)).context("install Debian's ca-certificates")? {
        bundle.extend(files::read(&Path::new(PUBLIC_CAS).join(name))?);
    }
    files::write(&root.join("etc/ssl/certs/ca-certificates.crt"), bundle)?;
    files::copy(
        Path::new("/usr/share/doc/ca-certificates/copyright"),
        &docs.join("ca-certificates/copyright"),
    )?;
    // Any user ID may be asked for. A member makes its data directory private.
    for directory in ["var/etcd", "var/lib/etcd", "tmp"] {
        files::mkdir(&root.join(directory))?;
        files::chmod(&root.join(directory), 0o1777)?;
    }
    Ok(root)
}

/// Stores `content` under its digest; returns its path in the layout and its descriptor.
fn blob(layout: &Path, media_type: &str, content: Vec<u8>) -> anyhow::Result<(String, Value)> {
    let unnamed = layout.join("blobs/sha256/new");
    files::write(&unnamed, &content)?;
    let digest = files::sha256(&unnamed)?;
    let path = format!("blobs/sha256/{digest}");
    std::fs::rename(unnamed, layout.join(&path))?;
    Ok((
        path,
        json!({ "mediaType": media_type, "digest": format!("sha256:{digest}"), "size": content.len() }),
    ))
}
