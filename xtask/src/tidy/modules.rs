//! Rules within a crate: which way the modules of `core/node` and `bench` depend, and who may move the leadership.

/// Text that the sources under a path must not contain.
struct Rule {
    under: &'static str,
    except: Option<&'static str>,
    banned: &'static [&'static str],
    why: &'static str,
}

const RULES: [Rule; 5] = [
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
    Rule {
        under: "bench/src/harness",
        except: None,
        banned: &["scenarios::", "report::", "commands::"],
        why: "the harness is below the scenarios, the report and the commands",
    },
    Rule {
        under: "bench/src/scenarios",
        except: None,
        banned: &["report::", "commands::"],
        why: "the scenarios are below the report and the commands",
    },
    Rule {
        under: "bench/src/report",
        except: None,
        banned: &["commands::"],
        why: "the report is below the commands",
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
    fn breaches_in(package: &str, path: &str, text: &str) -> usize {
        let mut breaches = Vec::new();
        super::check(&format!("{package}/src/{path}"), text, &mut breaches);
        breaches.len()
    }

    fn breaches(path: &str, text: &str) -> usize {
        breaches_in("core/node", path, text)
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

    #[test]
    fn a_layer_of_bench_imports_nothing_from_those_above_it() {
        let paths = ["harness/run.rs", "scenarios/shapes/kv.rs", "report.rs", "commands/table.rs"];
        let check = |text| paths.map(|path| breaches_in("bench", path, text));
        assert_eq!(check("use crate::harness::load::Load;"), [0, 0, 0, 0]);
        assert_eq!(check("use crate::scenarios::Scenario;"), [1, 0, 0, 0]);
        assert_eq!(check("use super::super::report::data::Row;"), [1, 1, 0, 0]);
        assert_eq!(check("crate::commands::table::find(name)"), [1, 1, 1, 0]);
    }
}
