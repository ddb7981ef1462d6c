//! Rules within `core/node`: which way its modules depend, and who may move the leadership.

/// Text that the sources under a path must not contain.
struct Rule {
    under: &'static str,
    except: Option<&'static str>,
    banned: &'static [&'static str],
    why: &'static str,
}

const RULES: [Rule; 2] = [
    Rule {
        under: "core/node/src/member",
        except: None,
        banned: &["recovery::", "offline::", "runtime::", "lost_wal::", "boot::"],
        why: "a running member does not depend on what boots or repairs it",
    },
    Rule {
        under: "core/node/src/member",
        except: Some("core/node/src/member/leadership/arbiter.rs"),
        banned: &[".transfer_leader(", ".step_down(", ".campaign(", ".forget_leader(", "MsgTransferLeader"],
        why: "only the arbiter moves the leadership",
    },
];

pub(super) fn check(path: &str, text: &str, breaches: &mut Vec<String>) {
    for rule in RULES.iter().filter(|rule| path.starts_with(rule.under) && rule.except != Some(path)) {
        for (number, line) in text.lines().enumerate() {
            if let Some(banned) = rule.banned.iter().find(|banned| line.contains(*banned)) {
                breaches.push(format!("{path}:{}: contains `{banned}`; {}", number + 1, rule.why));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    fn breaches(path: &str, text: &str) -> usize {
        let mut breaches = Vec::new();
        super::check(&format!("core/node/src/{path}"), text, &mut breaches);
        breaches.len()
    }

    #[test]
    fn a_member_imports_nothing_from_recovery() {
        let text = "use crate::recovery::paths::Paths;";
        assert_eq!(["member.rs", "member/a/b.rs", "runtime.rs"].map(|path| breaches(path, text)), [1, 1, 0]);
    }

    #[test]
    fn only_the_arbiter_moves_the_leadership() {
        let paths = ["member/leadership/slow_disk.rs", "member/leadership/arbiter.rs"];
        assert_eq!(paths.map(|path| breaches(path, "replica.raft.step_down();")), [1, 0]);
    }
}
