//! Faults with which a cluster still serves.

use super::{LIMIT, SECRET, SERVERS, Stage, concurrently};
use interop::{Authority, Cluster, MemberSlot, Scratch, wait_until_within};

#[test]
fn faults_that_wait_for_a_restart_or_a_login_are_named() {
    concurrently(&[
        (&SERVERS, renew_a_peer_certificate_wrongly),
        (&SERVERS, mix_jwt_keys),
        (&SERVERS, start_a_wiped_member_alone),
    ]);
}

fn renew_a_peer_certificate_wrongly(stage: &Stage) {
    let files = Scratch::new(&stage.name("pki"));
    let mut cluster = Cluster::with_slots(&stage.name("renew"), 3, &[]).map_slots(MemberSlot::with_peer_tls);
    let ca = Authority::new(files.path(), "peers");
    for index in 0..3 {
        let own = ca.sign(&format!("m{}", index + 1), &["127.0.0.1"], 1);
        let flags = format!(
            "--initial-cluster-state=new --peer-cert-file={} --peer-key-file={} --peer-trusted-ca-file={}",
            own.certificate,
            own.key,
            ca.file()
        );
        cluster.spawn_with_flags(index, &stage.etcd, &flags.split(' ').collect::<Vec<_>>());
    }
    cluster.wait_until_ready(0..3);
    stage.doctor(&cluster.endpoint(0), &[]).expect_healthy().expect_passed("certificates");

    let installed = ca.sign("m2", &["127.0.0.9"], 2);
    stage
        .doctor(&cluster.endpoint(0), &[])
        .expect(3, &["peer-certificate-rejected"])
        .says("no SAN for 127.0.0.1");
    if stage.server == "etcd" {
        cluster.server(1).wait_for("reloaded a certificate that peers will reject");
        cluster.server(1).wait_for("new connections to a connected peer are rejected");
        let foreign = Authority::new(files.path(), "strangers").sign("m2", &["127.0.0.1"], 3);
        for (from, to) in [(foreign.key, installed.key), (foreign.certificate, installed.certificate)] {
            std::fs::rename(from, to).expect("the file can be moved");
        }
        stage.doctor(&cluster.endpoint(0), &[]).expect(2, &["reconnect-fails"]).says("from m2 to m");
    }
}

fn mix_jwt_keys(stage: &Stage) {
    let (files, mut cluster) =
        (Scratch::new(&stage.name("keys")), Cluster::with_slots(&stage.name("jwt"), 3, &[]));
    for (index, key) in ["one", "one", "other"].into_iter().enumerate() {
        let file = files.path().join(index.to_string());
        std::fs::write(&file, key).expect("the file can be written");
        let token = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", file.display());
        cluster.spawn_with_flags(
            index,
            &stage.etcd,
            &[&token, "--bcrypt-cost=4", "--initial-cluster-state=new"],
        );
    }
    cluster.wait_until_ready(0..3);
    let (first, root) = (cluster.endpoint(0), format!("root:{SECRET}"));
    stage.doctor(&first, &[]).expect_healthy();
    stage.programs.etcdctl(&first).ok(&["user", "add", &root]);
    stage.programs.etcdctl(&first).ok(&["auth", "enable"]);
    stage.doctor(&first, &["--user", &root]).expect(3, &["auth-tokens-differ"]).says("m3 against m1, m2");
}

fn start_a_wiped_member_alone(stage: &Stage) {
    let mut cluster = stage.cluster("stray", 3, &[]);
    stage.programs.etcdctl(&cluster.endpoint(1)).ok(&["put", "k", "v"]);
    cluster.kill(0);
    std::fs::remove_dir_all(cluster.data(0)).expect("the directory can be removed");
    let alone = cluster.initial_cluster_flag(0..1);
    cluster.run(0, &stage.etcd, &[&alone, "--initial-cluster-state=new"]);
    wait_until_within(LIMIT, "foreign-peers", || {
        stage.doctor(&cluster.endpoint(0), &[]).codes().contains(&"foreign-peers")
    });
    let report = stage.doctor(&cluster.endpoint(1), &[]);
    report
        .expect(3, &["member-down", "several-clusters"])
        .says("m2 has 1 key at revision 2")
        .says("m1 has 0 keys");
}
