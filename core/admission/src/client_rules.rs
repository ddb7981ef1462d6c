//! The limits of clients by name, from `--client-rate-limits` and the rules file.

use crate::prefix::UNLIMITED;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

/// Rules for `user:NAME`, `cn:NAME`, an IP address, `unix`, `user:*`, `cn:*` and `*`. Each client that a `*` matches has its own limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRules(BTreeMap<String, ClientRule>);

/// What a rule says about a client. `None` leaves a setting to a less specific rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientRule {
    /// Above zero.
    pub requests_per_second: Option<i64>,
    /// Of requests and responses; above zero.
    pub bytes_per_second: Option<i64>,
    /// Whether all its RPCs are rejected.
    pub is_blocked: Option<bool>,
    /// Whether the metrics name it. They need no login, so only the rules file asks for that.
    pub has_metrics: bool,
}

/// An item of `--client-rate-limits` that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid item {item:?} in --client-rate-limits: {remedy}")]
pub struct RateLimitsError {
    item: String,
    remedy: &'static str,
}

/// Parses `--client-rate-limits`: `CLIENT=N` items, in which 0 is no limit.
impl FromStr for ClientRules {
    type Err = RateLimitsError;

    fn from_str(text: &str) -> Result<Self, RateLimitsError> {
        let mut rules = Self::default();
        for item in text.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty()) {
            let invalid = |remedy| RateLimitsError { item: item.to_owned(), remedy };
            let (client, rate) =
                item.rsplit_once('=').ok_or_else(|| invalid("write CLIENT=N, such as user:bob=100"))?;
            if has_several_items(client) {
                return Err(invalid("separate the items with commas"));
            }
            let rate: u32 =
                rate.trim().parse().map_err(|_| invalid("N is a whole number of requests per second"))?;
            let requests_per_second = Some(if rate == 0 { UNLIMITED } else { rate.into() });
            rules
                .add(client, ClientRule { requests_per_second, ..ClientRule::default() })
                .map_err(invalid)?;
        }
        Ok(rules)
    }
}

/// Whether another client follows a `=N` in `client`. A name may contain `=`, as in `cn:uid=7`.
fn has_several_items(client: &str) -> bool {
    let first = client.match_indices('=').map(|(at, _)| client[at + 1..].trim_start());
    let Some(rest) = first.into_iter().find(|rest| rest.starts_with(|it: char| it.is_ascii_digit())) else {
        return false;
    };
    let rest = rest.trim_start_matches(|it: char| it.is_ascii_digit());
    let last = rest.rsplit([' ', '\t', ';', '|', '&', '+', '/']).next().unwrap_or_default();
    let lower = rest.to_ascii_lowercase();
    canonical(last.trim_start_matches(':')).is_some() || KINDS.iter().any(|kind| lower.contains(kind))
}

const KINDS: [&str; 2] = ["user:", "cn:"];

/// The name that the client has in [`crate::Clients`].
fn canonical(client: &str) -> Option<String> {
    if let Ok(address) = client.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Some(address.to_canonical().to_string());
    }
    match client.split_once(':').map(|(kind, name)| (kind.trim().to_ascii_lowercase(), name.trim())) {
        Some((kind, name)) if (kind == "user" || kind == "cn") && !name.is_empty() => {
            Some(format!("{kind}:{name}"))
        }
        _ => matches!(client, "*" | "unix").then(|| client.to_owned()),
    }
}

impl ClientRules {
    /// Adds the rule for a client that has none.
    ///
    /// # Errors
    /// What is wrong with the name, and the remedy.
    pub fn add(&mut self, client: &str, rule: ClientRule) -> Result<(), &'static str> {
        let client = canonical(client.trim())
            .ok_or("CLIENT is user:NAME, cn:NAME, an IP address, unix, user:*, cn:* or *")?;
        let mut later_words = client.split([',', ';', '|', ' ', '\t']).skip(1);
        if later_words.any(|word| KINDS.iter().any(|kind| word.starts_with(kind))) {
            return Err("this looks like several clients; give each its own rule");
        }
        if client.contains('*')
            && !["*", "user:*", "cn:*"].contains(&client.as_str())
            && !client.starts_with("cn:*.")
        {
            return Err("a * only stands alone, as in user:*; list the clients by name");
        }
        if self.0.insert(client, rule).is_some() { Err("list each client once") } else { Ok(()) }
    }

    /// The number of rules.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no rule.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// These rules, and those of `weaker` for the settings that they leave open under the same name.
    #[must_use]
    pub fn over(mut self, weaker: &Self) -> Self {
        for (client, rule) in &weaker.0 {
            let own = self.0.entry(client.clone()).or_default();
            *own = own.or(*rule);
        }
        self
    }

    /// The settings of the client with this name. Each comes from the most specific rule that has it.
    pub(crate) fn of_client(&self, client: &str) -> ClientRule {
        match client.split_once(':') {
            // A certificate's CN is a user under `--client-cert-auth`.
            Some(("cn", name)) => self.merge(&[client, &format!("user:{name}"), "cn:*", "user:*", "*"]),
            Some(("user", _)) => self.merge(&[client, "user:*", "*"]),
            _ => self.merge(&[client, "*"]),
        }
    }

    /// The settings of the certificate of a client that has logged in, if a rule is about it or about all certificates.
    pub(crate) fn of_certificate(&self, common_name: &str) -> Option<ClientRule> {
        let names = [&format!("cn:{common_name}"), &format!("user:{common_name}"), "cn:*"];
        (self.0.contains_key(names[0]) || self.0.contains_key("cn:*")).then(|| self.merge(&names))
    }

    /// Whether the rule for this very address blocks it, which no login or certificate lifts.
    pub(crate) fn blocks(&self, address: IpAddr) -> bool {
        self.0.get(&address.to_canonical().to_string()).is_some_and(|rule| rule.is_blocked == Some(true))
    }

    fn merge(&self, names: &[&str]) -> ClientRule {
        names.iter().filter_map(|name| self.0.get(*name).copied()).fold(ClientRule::default(), ClientRule::or)
    }
}

impl ClientRule {
    fn or(self, weaker: Self) -> Self {
        Self {
            requests_per_second: self.requests_per_second.or(weaker.requests_per_second),
            bytes_per_second: self.bytes_per_second.or(weaker.bytes_per_second),
            is_blocked: self.is_blocked.or(weaker.is_blocked),
            has_metrics: self.has_metrics || weaker.has_metrics,
        }
    }

    /// The limit on requests per second, if there is one.
    pub fn requests_max(&self) -> Option<i64> {
        self.requests_per_second.filter(|rate| *rate != UNLIMITED)
    }

    /// The limit on bytes per second, if there is one.
    pub fn bytes_max(&self) -> Option<i64> {
        self.bytes_per_second.filter(|rate| *rate != UNLIMITED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_item_counts() {
        let text = " *=1, user:*=2,User: bob = 3\r\n,CN:api=0,cn:a=b=4,[::ffff:192.0.2.1]=5,2001:DB8::1=6,cn:uid=7=8";
        let rules: ClientRules = text.parse().unwrap();
        let expected = [
            ("unix", Some(1)),
            ("user:eve", Some(2)),
            ("user:bob", Some(3)),
            ("cn:bob", Some(3)),
            ("cn:api", None),
            ("cn:a=b", Some(4)),
            ("192.0.2.1", Some(5)),
            ("2001:db8::1", Some(6)),
            ("cn:uid=7", Some(8)),
        ];
        for (client, rate) in expected {
            assert_eq!(rules.of_client(client).requests_max(), rate, "{client}");
        }
        assert_eq!("".parse::<ClientRules>().unwrap().of_client("user:bob").requests_max(), None);
    }

    #[test]
    fn a_bad_item_is_named_with_its_remedy() {
        for (text, remedy) in [
            ("100", "write CLIENT=N"),
            ("bob=1", "CLIENT is user:NAME"),
            ("user:=1", "CLIENT is user:NAME"),
            ("*=-1", "whole number"),
            ("*=1.5", "whole number"),
            ("*=1,*=2", "once"),
            ("cn:a cn:b=1", "several clients"),
        ] {
            let error = text.parse::<ClientRules>().unwrap_err().to_string();
            assert!(error.contains(remedy) && error.contains(text.rsplit(',').next().unwrap()), "{error}");
        }
    }

    #[test]
    fn a_list_with_another_separator_is_an_error() {
        for separator in [" ", "\t", ";", "; ", "|", "&", ":", "/", " + ", " - "] {
            for second in ["cn:b", "User:*", "*", "unix", "192.0.2.7", "[2001:db8::1]"] {
                let text = format!("cn:a=1{separator}{second}=2");
                let error = text.parse::<ClientRules>().expect_err(&text).to_string();
                assert!(error.contains("commas"), "{error}");
            }
        }
    }

    #[test]
    fn a_rule_keeps_the_settings_that_it_does_not_name() {
        let mut rules = ClientRules::default();
        rules.add("user:bob", ClientRule { bytes_per_second: Some(9), ..ClientRule::default() }).unwrap();
        rules.add("*", ClientRule { requests_per_second: Some(5), ..ClientRule::default() }).unwrap();
        let bob = rules.over(&"*=1".parse().unwrap()).of_client("user:bob");
        assert_eq!((bob.requests_max(), bob.bytes_max()), (Some(5), Some(9)));
    }
}
