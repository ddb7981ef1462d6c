//! Three members with mTLS are saturated with values as large as pods, while they compact and a fourth member joins.

use std::thread::sleep;
use std::time::{Duration, Instant};

use proto::etcdserverpb::MemberAddRequest;

use crate::harness::client::Client;
use crate::harness::cluster::leader;
use crate::harness::figures::OPERATIONS_PER_SECOND;
use crate::harness::load::Load;
use crate::harness::pki::Pki;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::{QUOTA, Server, Setting, THREE};
use crate::harness::target::runtime;
use crate::harness::usage::Usage;
use crate::scenarios::compaction::compact;
use crate::scenarios::large::{UNTIL_IT_SERVES, compressible};

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let scratch = Scratch::create(&run.extent.dir, "large-values")?;
    let pki = Pki::create(scratch.path())?;
    let setting = Setting { pki: Some(&pki), flags: &[QUOTA], ..THREE };
    let members = run.start(&setting)?;
    let leader = &members[leader(&members)?];
    let load = Load { key_space: run.extent.many / 100, value_size: 15_000, ..compressible(leader) };
    load.call_all(load.key_space)?;
    let pids = members.iter().map(Server::pid).collect::<anyhow::Result<Vec<_>>>()?;
    let (length, before, began) = (10 * run.length(), Usage::of(&pids)?, Instant::now());
    let (program, tools, dir, mut joined_ms) = (run.program, run.tools, &run.extent.dir, 0.0);
    let join = || {
        sleep(JOIN_DELAY);
        let add = |url| {
            let request = MemberAddRequest { peer_ur_ls: vec![url], is_learner: false };
            runtime()?.block_on(async {
                Client::connect(&load.target).await?.unary("etcdserverpb.Cluster/MemberAdd", &request).await
            })
        };
        let setting = Setting { flags: &[QUOTA, "--initial-cluster-state=existing"], ..setting };
        let began = Instant::now();
        let mut new = Server::join(program, tools, dir, &setting, &members, add)?;
        new.wait_until_it_serves()?;
        anyhow::Ok((new, began.elapsed()))
    };
    let latencies = load.beside(|| {
        std::thread::scope(|scope| {
            let joining = scope.spawn(join);
            while began.elapsed() < length || !joining.is_finished() {
                sleep(COMPACTION_PAUSE);
                compact(&load.target)?;
            }
            let (_member, took) = joining.join().map_err(|_| anyhow::anyhow!("the join has panicked"))??;
            joined_ms = took.as_secs_f64() * 1000.0;
            Ok(())
        })
    })?;
    run.add("", OPERATIONS_PER_SECOND, latencies.calls() as f64 / began.elapsed().as_secs_f64());
    run.add_cluster_costs(&Usage::of(&pids)?.since(&before), latencies.calls());
    run.add_latencies("", &latencies);
    run.add("", UNTIL_IT_SERVES, joined_ms);
    Ok(())
}

/// etcd adds a voter only after its members have been connected for 5 s.
const JOIN_DELAY: Duration = Duration::from_secs(6);
const COMPACTION_PAUSE: Duration = Duration::from_secs(3);
