//! Command lines that the operator can paste: with the connection flags of this run, and without its secrets.

use cli::Flags;

/// How to call `etcdctl`.
#[derive(Clone, Debug, Default)]
pub(super) struct Etcdctl {
    /// Each begins with a space. What came from the environment is still there for the next command.
    flags: String,
    /// `ETCDCTL_ENDPOINTS` is set, so `--endpoints` would be an error.
    has_endpoints_variable: bool,
}

impl Etcdctl {
    /// `given` are the flags of the command line.
    pub(super) fn new(given: &Flags, has_endpoints_variable: bool) -> Self {
        let names = ["cacert", "cert", "key", "password-file", "user", "auth-jwt-token"];
        let repeated = names.into_iter().filter(|name| !given.text(name).is_empty());
        let mut flags = String::new();
        for flag in repeated.filter_map(|name| cli::shell_flag(name, &given.text(name))) {
            flags += &format!(" {flag}");
        }
        if given.bool("insecure-skip-tls-verify") {
            flags += " --insecure-skip-tls-verify";
        }
        Self { flags, has_endpoints_variable }
    }

    /// Adds `flags`, which begin with a space.
    pub(super) fn with(mut self, flags: &str) -> Self {
        self.flags += flags;
        self
    }

    /// The command line that sends `command` to `endpoints`.
    pub(super) fn at(&self, endpoints: &[&str], command: &str) -> String {
        let (endpoints, flags) = (cli::shell_word(&endpoints.join(",")), &self.flags);
        if self.has_endpoints_variable {
            format!("ETCDCTL_ENDPOINTS={endpoints} etcdctl{flags} {command}")
        } else {
            format!("etcdctl --endpoints={endpoints}{flags} {command}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::{Resolved, resolve};

    fn check(line: &str, has_variable: bool, endpoint: &str, expected: &str) {
        let args = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let Resolved::Run { invocation, .. } = resolve(&crate::tree::PROGRAM, args) else { panic!("{line}") };
        assert_eq!(Etcdctl::new(&invocation.flags, has_variable).at(&[endpoint], "defrag"), expected);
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
