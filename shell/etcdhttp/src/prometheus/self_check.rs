//! What only the member's host can show: its settings, volumes and TLS files, and who fails to connect.

use super::Sources;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let found = sources.member.self_check.lock().clone();
    for (name, value) in &found.settings {
        page.gauge("oxetcd_setting_info", "The settings that etcdctl doctor examines.")
            .labelled(&[("name", name), ("value", value)], true);
    }
    for (directory, bytes) in found.free_bytes {
        page.gauge("oxetcd_disk_free_bytes", "Usable space on the volume of the database or the WAL.")
            .labelled(&[("directory", directory)], bytes);
    }
    for (name, files) in found.tls_files {
        let labels = [("use", name)];
        page.gauge("oxetcd_tls_files_usable", "Whether a start could load the TLS files as they are now.")
            .labelled(&labels, files.are_usable);
        if let Some((begin, end)) = files.validity {
            page.gauge("oxetcd_tls_not_before_seconds", "When the certificate becomes valid, in Unix time.")
                .labelled(&labels, begin as f64);
            page.gauge("oxetcd_tls_not_after_seconds", "When the certificate expires, in Unix time.")
                .labelled(&labels, end as f64);
            page.gauge("oxetcd_tls_self_signed", "Whether the certificate is its own issuer.")
                .labelled(&labels, files.is_self_signed);
        }
        for (file, validity) in [("chain", files.chain_ca_validity), ("trusted", files.trusted_ca_validity)] {
            let Some((begin, end)) = validity else { continue };
            let labels = [("file", file), ("use", name)];
            page.gauge(
                "oxetcd_tls_ca_not_before_seconds",
                "When the first CA to expire became valid, in Unix time.",
            )
            .labelled(&labels, begin as f64);
            page.gauge(
                "oxetcd_tls_ca_not_after_seconds",
                "When the first CA of a file expires, in Unix time.",
            )
            .labelled(&labels, end as f64);
        }
    }
    page.gauge("oxetcd_build_info", "The release of oxetcd.")
        .labelled(&[("release", types::OWN_VERSION)], true);
    if let Some(expiry) = found.client_tls.and_then(|server| server.first_client_expiry()) {
        page.gauge(
            "oxetcd_client_certificate_not_after_seconds",
            "The earliest expiry among the certificates of connected clients, in Unix time.",
        )
        .value(expiry as f64);
    }
    let events = observe::events::Events::current();
    let rejections =
        page.counter("oxetcd_rejections_total", "Rejected requests and connections, and dropped lines.");
    for cause in observe::events::Cause::ALL {
        rejections.labelled(&[("cause", cause.label())], events.total(*cause));
    }
    let peers = &sources.member.stats.peers;
    page.counter("oxetcd_peer_foreign_requests_total", "Raft requests from members of another cluster.")
        .value(peers.foreign_requests());
    let members = sources.view.iter().flat_map(|view| view.state.cluster.members());
    for peer in members.filter(|member| member.id != sources.member.id) {
        page.gauge("oxetcd_peer_redial_failing", "Whether new connections to a connected peer fail.")
            .labelled(&[("Remote", &peer.id.to_string())], peers.is_redial_failing(peer.id));
    }
}
