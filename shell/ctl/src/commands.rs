//! Command lines that the operator can paste: with the connection flags of this run, and without its secrets.

use crate::context::{self, Context};
use crate::session::{CLUSTER_FLAGS, LOCATING_FLAGS, variable_of};
use crate::tree::PROGRAM;
use cli::{Flags, shell_word};

/// How to call `etcdctl`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Etcdctl {
    /// The TLS and login flags of the command line. What came from the environment is still there for the next command.
    flags: String,
    /// With the flags that replace it at endpoints that it does not admit.
    context: Option<(Context, String)>,
    /// `ETCDCTL_ENDPOINTS` is set, so `--endpoints` would be an error.
    has_endpoints_variable: bool,
    /// What precedes a command for the cluster of this run.
    here: String,
    /// The second cluster of `standby switchover`.
    standby: Option<String>,
}

impl Etcdctl {
    /// `given` are the flags of the command line, and `all` also those of the environment and of `context`.
    pub(crate) fn new(given: &Flags, all: &Flags, context: Option<&Context>) -> Self {
        let is_variable = |name: &str| context.is_none() && all.is_given(name) && !given.is_given(name);
        let is_default = context.is_none() && !CLUSTER_FLAGS.iter().any(|name| all.is_given(name));
        let (mut variables, mut cluster) = (String::new(), String::new());
        for name in LOCATING_FLAGS {
            let value = shell_word(&match name {
                "endpoints" => cli::endpoints(all).unwrap_or_default().join(","),
                _ => all.shown(name),
            });
            if is_variable(name) {
                // It may have been set for this run alone.
                variables += &format!("{}={value} ", variable_of(name));
            } else if given.is_given(name) || (is_default && name == "endpoints") {
                cluster += &format!(" --{name}={value}");
            }
        }
        let mut flags = security_flags(given);
        flags.extend(context.map(|context| format!(" --{}={}", context::FLAG, context.name())));
        Self {
            here: format!("{variables}etcdctl{cluster}{flags}"),
            flags,
            context: context.map(|context| (context.clone(), security_flags(all))),
            has_endpoints_variable: is_variable("endpoints"),
            standby: given
                .is_given("standby")
                .then(|| stdx::gostd::redact::value("endpoints", &given.text("standby")).into_owned()),
        }
    }

    /// The command line that sends `command` to `endpoints`.
    pub(crate) fn at(&self, endpoints: &[&str], command: &str) -> String {
        let flags = match &self.context {
            Some((context, flags)) if !context.admits(endpoints) && context.keeps_tls(endpoints) => flags,
            _ => &self.flags,
        };
        let endpoints = shell_word(&endpoints.join(","));
        if self.has_endpoints_variable {
            format!("ETCDCTL_ENDPOINTS={endpoints} etcdctl{flags} {command}")
        } else {
            format!("etcdctl --endpoints={endpoints}{flags} {command}")
        }
    }

    /// Adds the connection flags to each `etcdctl COMMAND` in `message`.
    pub(crate) fn complete(&self, message: &str) -> String {
        let mut parts = message.split("etcdctl ");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let word =
                part.split(|it: char| !it.is_ascii_lowercase() && it != '-').next().unwrap_or_default();
            let is_command = (text.is_empty() || text.ends_with([' ', '`', '\'', '(']))
                && word != context::COMMAND.name
                && PROGRAM.root.commands.iter().any(|command| command.name == word);
            let is_for_standby = part.starts_with("standby promote") || part.starts_with("standby status");
            text += &match &self.standby {
                _ if !is_command => format!("etcdctl {part}"),
                Some(standby) if is_for_standby => self.at(&[standby.as_str()], part),
                _ => format!("{} {part}", self.here),
            };
        }
        text
    }
}

/// The TLS and login flags among `flags`. Each begins with a space.
fn security_flags(flags: &Flags) -> String {
    let names = ["cacert", "cert", "key", "password-file", "user", "auth-jwt-token"];
    let repeated = names.into_iter().filter(|name| !flags.text(name).is_empty());
    let mut text = String::new();
    for flag in repeated.filter_map(|name| cli::shell_flag(name, &flags.text(name))) {
        text += &format!(" {flag}");
    }
    if flags.bool("insecure-skip-tls-verify") {
        text += " --insecure-skip-tls-verify";
    }
    if !flags.bool("insecure-transport") {
        text += " --insecure-transport=false";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::{Resolved, resolve};

    fn etcdctl(line: &str, has_variable: bool) -> Etcdctl {
        let args = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let Resolved::Run { invocation, .. } = resolve(&PROGRAM, args) else { panic!("{line}") };
        let mut all = invocation.flags.clone();
        if has_variable {
            all.set("endpoints", "v:1").unwrap();
        }
        Etcdctl::new(&invocation.flags, &all, None)
    }

    fn check(line: &str, has_variable: bool, endpoint: &str, expected: &str) {
        assert_eq!(etcdctl(line, has_variable).at(&[endpoint], "defrag"), expected);
    }

    #[test]
    fn a_command_in_a_message_reaches_the_cluster_of_this_run() {
        for (line, has_variable, expected) in [
            ("top", false, "etcdctl --endpoints=127.0.0.1:2379"),
            ("top", true, "ETCDCTL_ENDPOINTS=v:1 etcdctl"),
            ("top --endpoints a:1,b:1 --user root:secret", false, "etcdctl --endpoints=a:1,b:1 --user=root"),
            (
                "top -d a.test --discovery-srv-name b",
                false,
                "etcdctl --discovery-srv=a.test --discovery-srv-name=b",
            ),
        ] {
            let completed = etcdctl(line, has_variable).complete("run `etcdctl alarm disarm`");
            assert_eq!(completed, format!("run `{expected} alarm disarm`"));
        }
        let switchover = etcdctl("standby switchover --endpoints p:1 --standby s:1", false);
        assert_eq!(
            switchover.complete("etcdctl doctor, or etcdctl standby promote"),
            "etcdctl --endpoints=p:1 doctor, or etcdctl --endpoints=s:1 standby promote"
        );
        let prose =
            "this etcdctl does not; see `etcdctl context list`, /etcdctl put, etcdctl --endpoints=a:1 get";
        assert_eq!(switchover.complete(prose), prose);
    }

    #[test]
    fn connection_flags_are_repeated_without_secrets() {
        let expected = "etcdctl --endpoints=a:1 --cacert=ca.pem --user=root defrag";
        check("doctor --cacert ca.pem --user root:secret", false, "a:1", expected);
        check("doctor --cacert ca.pem --user root --password secret", false, "a:1", expected);
        let expected = "ETCDCTL_ENDPOINTS=a:1 etcdctl --auth-jwt-token=\"$TOKEN\" defrag";
        check("doctor --auth-jwt-token secret", true, "a:1", expected);
    }

    #[test]
    fn a_url_cannot_add_a_command() {
        check("doctor", false, "a';$(b)", r"etcdctl --endpoints='a'\'';$(b)' defrag");
    }
}
