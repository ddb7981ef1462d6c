//! The fault matrix: clientv3, the `client` crate, and clientv3 through each grpc-proxy, side by side under the same faults.
//!
//! Each subject sends the same number of puts and linearizable reads, and has a watch and a lease. With oxetcd's client and proxy:
//!
//! - no put is applied twice, no acknowledged put is lost, and no read is stale;
//! - the watch skips and repeats nothing, and catches up;
//! - the lease survives, and its keep-alive goes on;
//! - as many puts and as many reads succeed as with Go's. Each time a fault strikes, the requests in flight and two more are excused.
//!
//! CI runs some of the faults, and `cargo xtask client-matrix` all. `OXETCD_FAULTS` selects them, as `all` or `resets,learner`.

mod faults;
mod load;
mod record;
mod site;
mod subject;
mod verdict;

use faults::FAULTS;
use interop::Programs;
use std::io::Write;

#[test]
fn client_and_proxy_are_no_worse_than_gos_under_any_fault() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7", "subject", "nginx"]) else {
        return;
    };
    if site::haproxy().is_none() {
        return interop::skip("haproxy is not installed");
    }
    let (mut matrix, mut failures) = (Vec::new(), Vec::new());
    // A fault mostly waits, so all run at once.
    std::thread::scope(|scope| {
        let programs = &programs;
        let start = |(name, fault): (&'static str, faults::Fault)| {
            let thread = std::thread::Builder::new().name(name.to_owned());
            (name, thread.spawn_scoped(scope, move || fault(programs)).unwrap())
        };
        for (name, run) in selected_faults().into_iter().map(start).collect::<Vec<_>>() {
            let Ok(evidence) = run.join() else {
                failures.push(format!("{name}: panicked; see above"));
                continue;
            };
            failures.extend(verdict::failures(&evidence).iter().map(|failure| format!("{name}: {failure}")));
            matrix.push((name, evidence));
        }
    });
    // The test runner would capture `eprint!`.
    std::io::stderr().write_all(format!("\n{}", verdict::table(&matrix)).as_bytes()).unwrap();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

fn selected_faults() -> Vec<(&'static str, faults::Fault)> {
    let names = std::env::var("OXETCD_FAULTS").unwrap_or_else(|_| faults::DEFAULT.to_owned());
    if names == "all" {
        return FAULTS.to_vec();
    }
    let known: Vec<_> = FAULTS.iter().map(|fault| fault.0).collect();
    let find = |name| FAULTS.iter().find(|fault| fault.0 == name).copied();
    let unknown = |name| panic!("unknown fault {name:?}; use `all` or some of {}", known.join(","));
    names.split(',').map(|name| find(name).unwrap_or_else(|| unknown(name))).collect()
}
