//! `--force-new-cluster` that stays in a member's flags.

use super::files::{boot, rejection};
use crate::common::{Machine, config};
use membership::{Change, Member};
use node::BootConfig;
use std::path::Path;
use stdx::prng::Prng;
use types::MemberId;
use vfs::Disk;
use vfs::mem::{Damage, MemDisk};

fn forcing() -> BootConfig {
    BootConfig { forces_new_cluster: true, ..config() }
}

fn grow(mut machine: Machine, id: u64) -> MemDisk {
    let added =
        Member { id: MemberId(id), peer_urls: vec![format!("http://m{id}:2380")], ..Member::default() };
    machine.change(Change::Add(added)).unwrap();
    machine.disk.crash(Damage::LoseAll, &mut Prng::new(id))
}

/// The disk of one of two voters.
fn survivor() -> MemDisk {
    grow(Machine::boot(MemDisk::new(), config()).unwrap(), 1)
}

#[track_caller]
fn force(disk: &MemDisk) -> Machine {
    let machine = Machine::boot(disk.kill(), forcing()).unwrap();
    assert_eq!(machine.member.applier().cluster().members().len(), 1);
    machine
}

#[test]
fn the_flag_is_rejected_once_the_cluster_has_grown_until_the_operator_confirms_it() {
    let alone = force(&force(&survivor()).stop());
    let disk = grow(alone, 2);
    let error = rejection(&disk, forcing()).to_string();
    assert!(error.contains("would split it") && error.contains("rm /data/member/forced"), "{error}");

    let confirmed = disk.kill();
    confirmed.remove_file(Path::new("/data/member/forced")).unwrap();
    rejection(&grow(force(&confirmed), 3), forcing());

    drop(boot(&disk, config()).unwrap());
    force(&disk);
}

#[test]
fn a_forced_start_that_is_interrupted_can_be_repeated() {
    let disk = survivor();
    disk.record_images();
    drop(boot(&disk, forcing()).unwrap());
    for image in disk.take_images() {
        force(&image.disk);
        for damage in Damage::ALL {
            force(&image.disk.crash(damage, &mut Prng::new(image.op)));
        }
    }
}

#[test]
fn a_founder_with_the_flag_keeps_its_peers() {
    let mut config = forcing();
    config.initial_cluster.push(("other".into(), vec!["http://other:2380".into()]));
    let disk = MemDisk::new();
    assert_eq!(boot(&disk, config.clone()).unwrap().member.status().last.0, 2, "the two additions");
    rejection(&disk.kill(), config);
}
