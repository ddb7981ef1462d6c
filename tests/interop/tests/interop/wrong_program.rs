//! A command that is given to the wrong one of the three programs names the right one.

use interop::Programs;

#[test]
fn the_program_that_has_the_command_is_named() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    for (line, code, hint) in [
        ("etcdctl init --member a=b", 1, Some("run `etcdutl init`")),
        ("etcdctl -w json cert list --dir pki", 1, Some("run `etcdutl cert list`")),
        ("etcdctl snapshot get file key", 1, Some("run `etcdutl snapshot get`")),
        ("etcdctl snapshot get --help", 0, Some("run `etcdutl snapshot get`")),
        ("etcdutl snapshot save file", 1, Some("run `etcdctl snapshot save`")),
        ("etcdctl help hashkv", 0, Some("run `etcdutl hashkv`")),
        ("etcdctl grpc-proxy start", 1, Some("run `etcd grpc-proxy start`")),
        ("etcdutl --endpoints a:1 member list", 1, Some("run `etcdctl member list`")),
        ("etcdutl snapshot save file --endpoints a:1", 1, Some("run `etcdctl snapshot save`")),
        ("etcdutl defrag --endpoints=a:1", 1, Some("--endpoints is a flag of `etcdctl defrag`")),
        ("etcd put key value", 1, Some("run `etcdctl put`")),
        ("etcd --endpoints a:1 endpoint health", 2, Some("run `etcdctl endpoint health`")),
        ("etcd --enable-pprof snapshot restore file", 1, Some("run `etcdutl snapshot restore`")),
        ("etcd defrag", 1, Some("run `etcdctl defrag` or `etcdutl defrag`")),
        ("etcd --name put --bogus", 2, None),
        ("etcdctl snapshot bogus", 1, None),
        ("etcdutl defrag --bogus", 1, None),
        ("etcdutl version", 0, None),
    ] {
        let words: Vec<_> = line.split(' ').collect();
        let outcome = programs.run(words[0], &words[1..]);
        let note = outcome.stderr.lines().last().filter(|line| line.starts_with("Note: "));
        let is_expected = hint.map_or(note.is_none(), |hint| note.is_some_and(|note| note.ends_with(hint)));
        assert!(outcome.code() == code && is_expected, "{line}: {outcome:?}");
    }
}
