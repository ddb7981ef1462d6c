//! A member spawns through `unwind`. A panic in any other thread or task would go unnoticed.

/// The shell crates that run as part of a member.
const MEMBER_CRATES: &[&str] = &[
    "dial", "os", "profile", "tls", "net", "grpc", "rafthttp", "server", "gateway", "etcdhttp", "objects",
    "embed",
];

const UNSUPERVISED: &[&str] = &["tokio::spawn", "task::spawn", "thread::spawn", "thread::Builder", "JoinSet"];

pub(super) fn check(path: &str, text: &str, breaches: &mut Vec<String>) {
    let is_test = path.ends_with("_test.rs") || path.ends_with("/tests.rs");
    if is_test
        || path.starts_with("shell/os/src/unwind")
        || !MEMBER_CRATES.iter().any(|name| path.starts_with(&format!("shell/{name}/src/")))
    {
        return;
    }
    for (number, line) in text.lines().take_while(|line| *line != "mod tests {").enumerate() {
        if UNSUPERVISED.iter().any(|call| line.match_indices(call).any(|(at, _)| !line[..at].ends_with('_')))
        {
            breaches.push(format!(
                "{path}:{}: spawn through `unwind`, so that a panic stops the member",
                number + 1
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_members_own_code_is_checked() {
        let text = "member_thread::spawn(a);\ntokio::task::spawn_local(b);\nmod tests {\nthread::spawn(c);";
        let mut breaches = Vec::new();
        for path in ["shell/net/src/a.rs", "shell/net/src/a_test.rs", "shell/ctl/src/a.rs"] {
            super::check(path, text, &mut breaches);
        }
        assert!(matches!(&breaches[..], [only] if only.starts_with("shell/net/src/a.rs:2:")), "{breaches:?}");
    }
}
