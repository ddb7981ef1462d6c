//! The cost of the audit log on a sole member, where it is the largest share of a put.

use anyhow::ensure;
use tokio::time::sleep;

use crate::harness::figures::OPERATIONS_PER_SECOND;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::{ALONE, Setting};
use crate::harness::target::runtime;

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let dir = Scratch::create(&run.extent.dir, "audit")?;
    let flag = format!("--audit-log={}/audit.log", dir.path().display());
    let flags = (!run.is_baseline).then_some(flag.as_str());
    let servers = run.start(&Setting { flags: flags.as_slice(), ..ALONE })?;
    let (load, length, part) =
        (Load::new(Kind::Put, &servers[0].target, 1000, 100), run.length(), "saturated");
    runtime()?.block_on(async {
        let work = async || {
            let puts = load.run(async |puts| {
                sleep(length).await;
                puts.take()
            });
            puts.await
        };
        let (usage, latencies) = run.usage_of(part, &servers, work).await?;
        run.add_costs(part, &usage, latencies.calls());
        run.add(part, OPERATIONS_PER_SECOND, latencies.calls() as f64 / length.as_secs_f64());
        if !run.is_baseline {
            let dropped = servers[0].metric("oxetcd_audit_dropped_lines_total").await?;
            ensure!(dropped == 0.0, "{dropped} audit lines were dropped, so the cost would be too low");
        }
        Ok(())
    })
}
