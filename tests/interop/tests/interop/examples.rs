//! The examples of the client library, each for a use that people have for etcd.

use interop::{MemberSlot, Programs, ours};

#[test]
fn every_example_prints_what_it_is_to_show() {
    let examples = [
        ("discovery", "{\"10.0.0.1:80\", \"10.0.0.2:80\"}\n{\"10.0.0.2:80\", \"10.0.0.3:80\"}\n"),
        ("configuration", "told of 2 changes; the last one holds: true\n"),
        ("election", "node one leads\nnode two leads\n"),
        ("lock", "30 rounds of work\n"),
        ("messages", "[\"first\", \"second\", \"third\"]\n"),
        ("balancing", "{\"anna\": 4, \"bert\": 4, \"carl\": 4}\n{\"anna\": 6, \"carl\": 6}\n"),
        ("naming", "{\"node-1\", \"node-2\", \"node-3\", \"node-4\"}\n"),
    ];
    let names = examples.map(|(name, _)| format!("examples/{name}"));
    let Some(programs) = Programs::find(&names.each_ref().map(String::as_str)) else { return };
    let slot = MemberSlot::new("examples");
    let server = slot.start(&ours("etcd"), &[]);
    for (name, (_, expected)) in names.iter().zip(examples) {
        assert_eq!(programs.run(name, &[&slot.endpoint()]).expect_success(), expected, "{name}");
    }
    server.stop();
}
