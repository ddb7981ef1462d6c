//! Clusters of real processes while everything happens to them that can happen to machines: `cargo xtask soak`, and a short
//! form with the other tests.
//!
//! A round is a new cluster of three under load, a number of faults, and a judgement: by our witness, or by etcd's own
//! robustness validator. All of it runs in a network of its own, where members can be cut off from each other. Root also
//! gets disks that fill up and lose what was not synced.

use crate::clusters::{Witness, check_hashes};
use interop::{Cluster, Programs, Scratch, ours, skip};
use rustix::process::Signal;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Set by `cargo xtask soak`.
const MINUTES: &str = "OXETCD_SOAK_MINUTES";
/// Set for the process in the network of its own.
pub(crate) const INSIDE: &str = "OXETCD_SOAK_INSIDE";
const HOSTS: [&str; 3] = ["10.9.0.1", "10.9.0.2", "10.9.0.3"];
/// Members call each other from their own addresses, so that each way between two can be cut.
const FLAGS: [&str; 2] = ["--snapshot-count=500", "--feature-gates=SetMemberLocalAddr=true"];

#[test]
fn clusters_outlive_what_happens_to_machines() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "witness", "jury"]) else { return };
    if std::env::var_os(INSIDE).is_none() {
        return in_own_network("soak::clusters_outlive_what_happens_to_machines");
    }
    shell("ip link set lo up");
    HOSTS.iter().for_each(|host| assert!(shell(&format!("ip addr add {host}/32 dev lo"))));
    // Rules of ours come before the one that finds local addresses.
    assert!(shell("ip rule add pref 100 table local && ip rule del pref 0"));
    let minutes = std::env::var(MINUTES).ok().and_then(|text| text.parse::<u64>().ok());
    let (end, faults) =
        (Instant::now() + Duration::from_secs(60 * minutes.unwrap_or(0)), minutes.map_or(6, |_| 30));
    for round in 0.. {
        if round >= 2 && Instant::now() >= end {
            break;
        }
        run(&programs, round, faults);
    }
}

/// Whether etcd's own validator judges a round.
fn is_for_jury(round: u64) -> bool {
    !round.is_multiple_of(2)
}

/// Runs `test` again where only its own processes are, with mounts that nobody else sees.
pub(crate) fn in_own_network(test: &str) {
    let is_root = rustix::process::geteuid().is_root();
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount"]).args((!is_root).then_some("--map-root-user"));
    if !command.arg("true").status().is_ok_and(|status| status.success()) {
        return skip("namespaces are needed");
    }
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount"]).args((!is_root).then_some("--map-root-user"));
    command.arg(std::env::current_exe().expect("the test knows its program"));
    command.args([test, "--exact", "--nocapture"]);
    // The cause belongs in this test's panic, which CI repeats in its summary. A pipe would wait for processes that the test has left.
    let scratch = Scratch::new(&test.replace("::", "-"));
    let errors = scratch.path().join("stderr");
    command.env(INSIDE, "1").stderr(File::create(&errors).expect("a file can be made"));
    let status = command.status().expect("it can be started");
    let errors = String::from_utf8_lossy(&std::fs::read(errors).expect("it can be read")).into_owned();
    assert!(status.success(), "{status} in its own network:\n{errors}");
    eprint!("{errors}");
}

fn run(programs: &Programs, round: u64, faults: u64) {
    let own = ours("etcd");
    let mut cluster = Cluster::on_hosts(&format!("soak{round}"), &HOSTS, &FLAGS);
    let disks: Vec<Option<Disk>> =
        (0..cluster.len()).map(|index| Disk::mount(&cluster.data(index))).collect();
    if is_for_jury(round) {
        // A late founder recovers with an entry that Go etcd never writes, and etcd's validator must read it.
        cluster.begin(&[(&own, &[][..]); 2]);
        cluster.run(2, &own, &["--initial-cluster-state=new"]);
    } else {
        cluster.begin(&[(&own, &[][..]); 3]);
    }
    let (judge, witness) = if !is_for_jury(round) {
        ("witness", Witness::start(programs, &cluster))
    } else {
        let data: Vec<_> =
            (0..cluster.len()).map(|index| cluster.data(index).display().to_string()).collect();
        let mut command = Command::new(programs.path("jury"));
        command.args(["--endpoints", &cluster.endpoints(), "--data", &data.join(",")]);
        ("jury", Witness::call(command))
    };
    let mut choice = round + 1;
    let mut draw = |below: u64| {
        choice = choice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (choice >> 33) % below
    };
    for number in 0..faults {
        let index = usize::try_from(draw(3)).expect("three members");
        // The length of the load, not a wait for something.
        std::thread::sleep(Duration::from_millis(draw(1000)));
        let span = Duration::from_millis(200 + draw(2000));
        strike(&mut cluster, index, &own, disks[index].as_ref(), (number + round, span));
    }
    println!("round {round}, {faults} faults, {judge}: {}", witness.judge().replace('\n', "; "));
    check_hashes(programs, &cluster);
}

/// One fault of member `index`, of a kind by its number, and the end of it.
fn strike(
    cluster: &mut Cluster,
    index: usize,
    own: &Path,
    disk: Option<&Disk>,
    (number, span): (u64, Duration),
) {
    match (number % 6, disk) {
        (0, _) => {
            cluster.server(index).signal(Signal::STOP);
            std::thread::sleep(span);
            cluster.server(index).signal(Signal::CONT);
        }
        (1, _) => {
            // Neither end hears the other; clients reach all.
            for other in HOSTS.iter().filter(|host| **host != HOSTS[index]) {
                for (from, to) in [(HOSTS[index], *other), (*other, HOSTS[index])] {
                    assert!(shell(&format!("ip rule add pref 10 from {from} to {to} blackhole")));
                }
            }
            std::thread::sleep(span);
            while shell("ip rule del pref 10 2>/dev/null") {}
        }
        (2, _) => {
            // One way only.
            let other = HOSTS[(index + 1) % HOSTS.len()];
            assert!(shell(&format!("ip rule add pref 10 from {} to {other} blackhole", HOSTS[index])));
            std::thread::sleep(span);
            assert!(shell("ip rule del pref 10"));
        }
        (3, Some(disk)) => {
            disk.fill();
            std::thread::sleep(span);
            disk.make_room();
            cluster.kill(index);
            cluster.run(index, own, &[]);
        }
        (4, Some(disk)) => {
            // The process first: it must not acknowledge what a disk without power takes.
            cluster.kill(index);
            disk.lose_power();
            cluster.run(index, own, &[]);
        }
        _ => {
            cluster.kill(index);
            std::thread::sleep(span / 4);
            cluster.run(index, own, &[]);
        }
    }
}

/// A file system of a member's own, in a file.
pub(crate) struct Disk {
    image: PathBuf,
    at: PathBuf,
}

impl Disk {
    /// Puts one at `at`; nothing if that is not allowed.
    pub(crate) fn mount(at: &Path) -> Option<Self> {
        let disk = Self { image: at.with_extension("ext4"), at: at.to_owned() };
        let (image, at) = (disk.image.display(), disk.at.display());
        let is_made = shell(&format!("truncate -s 600M {image} && mkfs.ext4 -q -F {image} && mkdir -p {at}"));
        (is_made && disk.attach()).then_some(disk)
    }

    fn attach(&self) -> bool {
        shell(&format!("mount -o loop {} {} 2>/dev/null", self.image.display(), self.at.display()))
    }

    /// Whoever writes waits until [`Disk::go_on`].
    pub(crate) fn hang(&self) {
        assert!(shell(&format!("fsfreeze --freeze {}", self.at.display())));
    }

    pub(crate) fn go_on(&self) {
        assert!(shell(&format!("fsfreeze --unfreeze {}", self.at.display())));
    }

    fn fill(&self) {
        let stat = rustix::fs::statvfs(&self.at).expect("it is mounted");
        let free = stat.f_bavail * stat.f_frsize;
        // Somebody else may take the last bytes at the same time.
        shell(&format!("fallocate -l {free} {}/filler 2>/dev/null", self.at.display()));
    }

    fn make_room(&self) {
        assert!(shell(&format!("rm -f {}/filler", self.at.display())));
    }

    /// Everything that was not synced is gone, the journal of the file system included.
    fn lose_power(&self) {
        // FS_IOC_SHUTDOWN without a flush of the log.
        let shut_down = "import fcntl, os, struct, sys\n\
             fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";
        let status = Command::new("python3").args(["-c", shut_down]).arg(&self.at).status();
        assert!(status.is_ok_and(|status| status.success()), "the disk cannot be switched off");
        assert!(shell(&format!("umount {}", self.at.display())) && self.attach());
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Nobody who waits for a disk that hangs can be ended.
        shell(&format!("fsfreeze --unfreeze {0} 2>/dev/null; umount -l {0} 2>/dev/null", self.at.display()));
    }
}

/// Runs a line of the shell; returns whether it succeeded.
pub(crate) fn shell(line: &str) -> bool {
    Command::new("sh").args(["-c", line]).status().expect("there is a shell").success()
}
