//! Meters and their summary, against exact counts and against the loads that they must tell apart.

use extapi::usage;
use extapi::usage::report::{MemberReport, Vitals};
use extapi::usage::{Holding, Kind, Lag, Meter, Operation, ROWS_MAX, Sample, Summary};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use stdx::prng::Prng;

const SECOND: u64 = 1_000_000_000;
const SLOW: Duration = Duration::from_millis(100);

fn get<'a>(client: &'a str, key: &'a str, now_ns: u64) -> Sample<'a> {
    let (method, key, kind) = ("Range", key.as_bytes(), Kind::Read);
    Sample {
        client,
        method,
        key,
        kind,
        received_bytes: 30,
        sent_bytes: 1000,
        keys: 1,
        now: Instant::from_nanos(now_ns),
        ..Sample::default()
    }
}

fn summary(meters: &[Meter], now_ns: u64) -> Summary {
    let mut summary = Summary::new(Instant::ZERO, Instant::from_nanos(now_ns));
    meters.iter().for_each(|meter| summary.add(meter));
    summary
}

fn total(summary: &Summary, rate: f64) -> u64 {
    (rate * summary.window_seconds()).round() as u64
}

#[test]
fn a_few_clients_and_prefixes_are_counted_exactly_within_the_window() {
    for seed in 0..10 {
        let mut random = Prng::new(seed);
        let mut meters = [Meter::new(seed, SLOW), Meter::new(!seed, SLOW)];
        let (mut now_ns, mut all) = (SECOND, Vec::new());
        for step in 0..2000 {
            now_ns +=
                if random.chance(1, 300) { random.below(20 * SECOND) } else { random.below(SECOND / 20) };
            let (client, prefix) =
                (format!("user:{}", random.below(8)), format!("/app/{}/", random.below(8)));
            let (key, sent_bytes, is_rejected) =
                (format!("{prefix}{step}"), random.below(9999), random.chance(1, 9));
            let sample = Sample { sent_bytes, is_rejected, ..get(&client, &key, now_ns) };
            meters[random.below(2) as usize].account(&sample);
            all.push((now_ns, client, prefix, sent_bytes, is_rejected));
            if step % 50 != 0 {
                continue;
            }
            let at_ns = now_ns + random.below(13 * SECOND);
            let summary = summary(&meters, at_ns);
            let window_ns = (summary.window_seconds() * 1e9).round() as u64;
            assert!((at_ns.min(10 * SECOND)..=12 * SECOND).contains(&window_ns), "seed {seed}");
            let (mut clients, mut prefixes) =
                (BTreeMap::<String, [u64; 3]>::new(), BTreeMap::<String, u64>::new());
            for (_, client, prefix, sent, is_rejected) in
                all.iter().filter(|(at, ..)| at + window_ns >= at_ns)
            {
                let sums = clients.entry(client.clone()).or_default();
                *sums = [sums[0] + 1, sums[1] + sent, sums[2] + u64::from(*is_rejected)];
                *prefixes.entry(prefix.clone()).or_default() += 1;
            }
            let rows = summary.clients(&[], |_| None);
            assert!(rows.is_empty() || (rows.iter().map(|row| row.share).sum::<f64>() - 1.0).abs() < 1e-9);
            let counted = rows.into_iter().map(|row| {
                let rates = [row.requests_per_second, row.sent_bytes_per_second, row.rejected_per_second];
                (row.client, rates.map(|rate| total(&summary, rate)))
            });
            assert_eq!(counted.collect::<BTreeMap<_, _>>(), clients, "seed {seed}");
            let rows = summary.busiest_prefixes().into_iter();
            let counted = rows.map(|row| (row.prefix, total(&summary, row.reads_per_second)));
            assert_eq!(counted.collect::<BTreeMap<_, _>>(), prefixes, "seed {seed}");
            let requests = meters
                .iter()
                .map(|meter| meter.rates(Instant::ZERO, Instant::from_nanos(at_ns)).requests)
                .sum();
            assert_eq!(total(&summary, requests), prefixes.values().sum::<u64>(), "seed {seed}");
        }
    }
}

#[test]
fn each_kind_of_offender_ranks_above_steady_point_reads() {
    let once = get("offender", "/big/", 9 * SECOND);
    let holding = Holding { client: "offender".to_owned(), ..Holding::default() };
    let loads = [
        (vec![Sample { method: "Txn", sent_bytes: 128 * 30_000_000, ..once }], None),
        (vec![Sample { method: "LeaseRevoke", kind: Kind::Other, keys: 200_000, ..once }], None),
        (vec![Sample { keys: 1_000_000, ..once }], None),
        (vec![Sample { is_rejected: true, ..once }; 200], None),
        (vec![], Some(Holding { memory_bytes: 20 << 20, ..holding.clone() })),
        (vec![], Some(Holding { watchers: 10_000, ..holding })),
    ];
    for (samples, holding) in loads {
        let mut meter = Meter::new(1, SLOW);
        // The victim waits longer than the offender.
        let victim =
            |number| Sample { took: Duration::from_secs(2), ..get("victim", "/a", number * SECOND / 900) };
        (0..8100).for_each(|number| meter.account(&victim(number)));
        samples.iter().for_each(|sample| meter.account(sample));
        (8100..10_700).for_each(|number| meter.account(&victim(number)));
        let clients = summary(&[meter], 11_900_000_000).clients(holding.as_slice(), |_| None);
        assert_eq!([&clients[0].client, &clients[1].client], ["offender", "victim"], "{clients:?}");
        assert_eq!(clients[0].method, samples.first().map_or("", |sample| sample.method));
    }
}

#[test]
fn a_flood_of_names_hides_neither_a_heavy_request_nor_its_own_prefix() {
    for seed in 0..3 {
        let (mut random, mut meter) = (Prng::new(seed), Meter::new(seed, SLOW));
        let address = "10.0.0.7:4000".parse().ok();
        let heavy_at = random.below(100_000);
        for number in 0..100_000 {
            let (name, now_ns) = (format!("{:x}", random.next_u64()), number * 10_000);
            meter.account(&get(&name, &format!("/jobs/{name}/state"), now_ns));
            if number == heavy_at {
                meter.account(&Sample {
                    sent_bytes: 30_000_000,
                    address,
                    ..get("heavy", "/big/list/", now_ns)
                });
            }
        }
        let summary = summary(&[meter], SECOND);
        let (clients, prefixes) = (summary.clients(&[], |_| None), summary.busiest_prefixes());
        assert_eq!((clients[0].client.as_str(), clients[0].address.as_str()), ("heavy", "10.0.0.7:4000"));
        assert_eq!(clients.len(), ROWS_MAX);
        assert_eq!([&prefixes[0].prefix, &prefixes[1].prefix], ["/jobs/", "/big/list/"], "seed {seed}");
        assert!((90_000.0..110_000.0).contains(&prefixes[0].reads_per_second), "seed {seed}: {prefixes:?}");
        assert_eq!(prefixes[1].reads_per_second, 1.0);
    }
}

#[test]
fn sampling_is_not_fooled_by_a_periodic_client() {
    let mut meter = Meter::new(5, SLOW);
    for number in 0..200_000 {
        let write = Sample { key: b"/w/k", kind: Kind::Write, ..get("c", "", number) };
        meter.account(&if number % 2 == 0 { get("c", "/r/k", number) } else { write });
    }
    let rows = summary(&[meter], SECOND).busiest_prefixes();
    for rate in [rows[0].writes_per_second, rows[1].reads_per_second] {
        assert!((90_000.0..110_000.0).contains(&rate), "{rows:?}");
    }
}

#[test]
fn the_slowest_requests_stay_for_a_minute_as_text() {
    let (mut meter, key) = (Meter::new(1, SLOW), format!("\x1b[2J{}", "k".repeat(1000)));
    for millis in (0..1000).map(|number| number * 7 % 1000) {
        meter.account(&Sample { took: Duration::from_millis(millis), ..get("cn:\u{202e}", &key, SECOND) });
    }
    let meters = [meter];
    let slow = summary(&meters, 60 * SECOND).slow_requests(1_000_000);
    assert_eq!(
        slow.iter().take(3).map(|slow| slow.took_ms.round()).collect::<Vec<_>>(),
        [999.0, 998.0, 997.0]
    );
    assert_eq!((slow[0].time_ms, slow[0].client.as_str()), (941_000, r"cn:\xe2\x80\xae"));
    assert!(
        slow[0].key.starts_with(&format!(r"\x1b[2J{}...{}#", "k".repeat(76), "k".repeat(36))),
        "{slow:?}"
    );
    assert_eq!(slow[0].key, usage::text::shorten(key.as_bytes()));
    assert_eq!(summary(&meters, 75 * SECOND).slow_requests(0), []);
}

#[test]
fn extreme_figures_saturate() {
    let mut meter = Meter::new(1, SLOW);
    let (received_bytes, sent_bytes, keys, took) = (u64::MAX, u64::MAX, u64::MAX, Duration::MAX);
    let sample = Sample { received_bytes, sent_bytes, keys, took, is_rejected: true, ..get("c", "/k/", 0) };
    (0..3).for_each(|_| meter.account(&sample));
    let summary = summary(&[meter.clone(), meter], 0);
    let holding =
        Holding { client: "c".to_owned(), memory_bytes: u64::MAX, intake_bytes: 0, watchers: u64::MAX };
    assert_eq!(summary.clients(&[holding.clone(), holding], |_| None)[0].share, 1.0);
    assert_eq!(summary.busiest_prefixes()[0].reads_per_second, 6.0);
}

#[test]
fn lags_are_against_the_highest_commit_index_and_the_furthest_stream_is_first() {
    let member = |commit_index, applied_index| MemberReport {
        vitals: Some(Vitals { commit_index, applied_index, ..Vitals::default() }),
        ..MemberReport::default()
    };
    let mut members = [member(90, 80), member(100, 100), MemberReport::default()];
    usage::set_lags(&mut members);
    assert_eq!(members.map(|member| member.lag_entries), [Some(20), Some(0), None]);

    let lag = |lag_revisions| Lag { client: "\n".to_owned(), key: vec![0xff], watchers: 1, lag_revisions };
    let rows = usage::lagging_watchers((0..100).map(lag).collect());
    assert_eq!((rows.len(), rows[0].lag_revisions), (ROWS_MAX, 99));
    assert_eq!([&rows[0].client, &rows[0].key], [r"\x0a", r"\xff"]);
}

#[test]
fn being_connected_is_no_load() {
    let mut meter = Meter::new(1, SLOW);
    (0..10).for_each(|number| meter.account(&get("reader", "/a", number * SECOND)));
    let idle = |client: &str, bytes, watchers| Holding {
        client: client.to_owned(),
        memory_bytes: bytes,
        intake_bytes: bytes,
        watchers,
    };
    let holdings = [idle("api-server", 20 << 20, 300), idle("browser", 100 << 10, 0)];
    let clients = summary(&[meter], 10 * SECOND).clients(&holdings, |_| None);
    let rows: Vec<_> = clients.iter().map(|row| (&*row.client, row.share, row.watchers)).collect();
    assert_eq!(rows, [("reader", 1.0, 0), ("api-server", 0.0, 300)]);
}

#[test]
fn a_transaction_is_divided_among_its_operations() {
    let put = |key: &'static str, bytes| Operation {
        key: key.as_bytes(),
        kind: Kind::Write,
        bytes,
        reads_keys: false,
    };
    let list = Operation { key: b"/list/", kind: Kind::Read, bytes: 10, reads_keys: true };
    let operations = &[put("/first/k", 10), put("/big/1", 200_000), put("/big/2", 200_000), list];
    let txn =
        Sample { kind: Kind::Write, received_bytes: 400_020, sent_bytes: 90_000, ..get("c", "/first/k", 0) };
    let mut meter = Meter::new(1, SLOW);
    meter.account(&Sample { operations, ..txn });
    let rows = summary(&[meter], SECOND).busiest_prefixes();
    let rows: Vec<_> = rows
        .iter()
        .map(|row| (&*row.prefix, row.reads_per_second, row.writes_per_second, row.bytes_per_second))
        .collect();
    assert_eq!(
        rows,
        [("/big/", 0.0, 2.0, 400_000.0), ("/list/", 1.0, 0.0, 90_010.0), ("/first/", 0.0, 1.0, 10.0)]
    );
}

#[test]
fn a_failed_request_is_neither_a_read_nor_a_write() {
    let put = Sample { kind: Kind::Write, ..get("c", "/a/k", 0) };
    let operations = &[Operation { key: b"/a/k", kind: Kind::Write, ..Operation::default() }];
    let mut meter = Meter::new(1, SLOW);
    meter.account(&put);
    for sample in [put, Sample { operations, ..put }, get("c", "/a/k", 0)] {
        meter.account(&Sample { has_failed: true, ..sample });
    }
    let row = &summary(&[meter], SECOND).busiest_prefixes()[0];
    assert_eq!([row.reads_per_second, row.writes_per_second, row.failed_per_second], [0.0, 1.0, 3.0]);
}

#[test]
fn long_names_that_differ_in_the_middle_keep_their_own_rows_and_limits() {
    let names = ["a", "b"].map(|middle| format!("user:{0}{middle}{0}", "配".repeat(60)));
    let mut meter = Meter::new(1, SLOW);
    for name in [&names[0], &names[0], &names[1]] {
        meter.account(&get(name, "/k", 0));
    }
    let holdings = names.clone().map(|client| Holding { client, watchers: 1, ..Holding::default() });
    let limits_of = |name: &[u8]| (name == names[1].as_bytes()).then(usage::report::ClientLimits::default);
    let rows = summary(&[meter], SECOND).clients(&holdings, limits_of);
    let figures: Vec<_> =
        rows.iter().map(|row| (row.requests_per_second, row.watchers, row.limits.is_some())).collect();
    assert_eq!(figures, [(2.0, 1, false), (1.0, 1, true)]);
    assert_ne!(rows[0].client, rows[1].client);
}
