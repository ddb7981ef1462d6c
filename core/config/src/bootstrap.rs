//! The members that a new cluster starts with, from `--initial-cluster`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::config::{ClusterState, Config, DEFAULT_NAME};
use crate::error::Error;
use crate::settings::Origin;
use stdx::gostd::arg::quote;
use types::{Url, join_urls};

/// Names of members and their peer URLs.
pub type Members = BTreeMap<String, Vec<Url>>;

impl Config {
    /// The text of `--initial-cluster` in force: when only a name was given, that name with the advertised peer URLs;
    /// empty when the members come from discovery.
    pub fn initial_cluster(&self) -> String {
        let settings = &self.settings;
        let given = settings.get("initial-cluster");
        let (default, is_typed) = (given.flag.default, given.is_given() && given.origin != Origin::File);
        let given = settings.text("initial-cluster");
        // Outside a file the suffix alone turns the default off, as in Go.
        let suffix = settings.get("discovery-srv-name");
        let has_suffix = !suffix.text.is_empty() && suffix.origin != Origin::File;
        if (self.discovers() || has_suffix || self.discovery_url().is_some()) && given == default && !is_typed
        {
            return String::new();
        }
        if self.name == DEFAULT_NAME || given != default {
            return self.in_own_namespace(given).unwrap_or_else(|| given.to_owned());
        }
        let name = if self.name.is_empty() { DEFAULT_NAME } else { &self.name };
        let pairs = self.initial_advertise_peer_urls.iter().map(|url| format!("{name}={url}"));
        pairs.collect::<Vec<_>>().join(",")
    }

    fn discovers(&self) -> bool {
        !self.settings.text("discovery-srv").is_empty()
            || !self.settings.list("discovery-endpoints").is_empty()
    }

    /// `--discovery`, unless another flag names the members: it is then a leftover that etcd 3.7 would ignore.
    pub fn discovery_url(&self) -> Option<&str> {
        let cluster = self.settings.get("initial-cluster");
        let names_members = self.discovers() || !["", cluster.flag.default].contains(&cluster.text.as_str());
        Some(self.settings.text("discovery")).filter(|url| !url.is_empty() && !names_members)
    }

    /// Checks the settings that matter only to a member without data. One with data ignores `--discovery` and `--proxy`, as
    /// every release of Go etcd does.
    ///
    /// # Errors
    /// They ask to join an existing cluster by discovery, or for a v2 proxy, which is not a member.
    pub fn check_bootstrap(&self) -> Result<(), Error> {
        match (self.discovery_url(), self.settings.text("proxy")) {
            (Some(url), _) if self.initial_cluster_state == ClusterState::Existing => {
                Err(Error::OldDiscovery(url.to_owned()))
            }
            (_, "off") => Ok(()),
            (_, mode) => Err(Error::OldProxy(mode.to_owned())),
        }
    }

    /// The members that this one founds its cluster with, or joins. Only for a member without data: later these flags
    /// count for nothing.
    ///
    /// `addresses` maps host names to the addresses they resolve to. It is needed only where the advertised URLs and
    /// those of `--initial-cluster` name the same place in two ways; [`Config::hosts_to_resolve`] lists them.
    ///
    /// # Errors
    /// The list cannot be read, lacks this member, differs from the advertised URLs (not when joining), or names one
    /// URL twice; [`Config::check_bootstrap`] fails.
    pub fn initial_members(&self, addresses: &BTreeMap<String, String>) -> Result<Members, Error> {
        self.members_of(&self.initial_cluster(), addresses)
    }

    /// Whether `--auto-rejoin` is to add this member to the cluster of `--initial-cluster`, which has neither its name nor its
    /// peer URLs.
    pub fn joins_unlisted(&self) -> bool {
        let is_other = |(name, urls): (&String, &Vec<Url>)| {
            *name != self.name && !urls.iter().any(|url| self.initial_advertise_peer_urls.contains(url))
        };
        self.settings.bool("auto-rejoin")
            && parse_members(&self.initial_cluster())
                .is_ok_and(|all| !all.is_empty() && all.iter().all(is_other))
    }

    /// As [`Config::initial_members`], with the text `cluster`, which was found elsewhere, in place of `--initial-cluster`.
    ///
    /// # Errors
    /// As [`Config::initial_members`].
    pub fn members_of(&self, cluster: &str, addresses: &BTreeMap<String, String>) -> Result<Members, Error> {
        self.check_bootstrap()?;
        match self.initial_cluster_state {
            ClusterState::New => self.founder(cluster).members(addresses),
            ClusterState::Existing => self.founder(cluster).read().and_then(without_duplicates),
        }
    }

    /// The host names whose addresses [`Config::initial_members`] wants to know: none when the URLs are equal as text.
    pub fn hosts_to_resolve(&self) -> Vec<String> {
        if self.initial_cluster_state == ClusterState::Existing {
            return Vec::new();
        }
        self.founder(&self.initial_cluster()).hosts_to_resolve()
    }

    /// This member among the founders that `cluster` names.
    pub fn founder<'a>(&'a self, cluster: &'a str) -> Founder<'a> {
        Founder { name: &self.name, cluster, advertised: &self.initial_advertise_peer_urls }
    }
}

/// A member that founds a cluster, as its flags describe it.
#[derive(Clone, Copy, Debug)]
pub struct Founder<'a> {
    /// Its name.
    pub name: &'a str,
    /// The text of `--initial-cluster`: all founders with their peer URLs.
    pub cluster: &'a str,
    /// The peer URLs that it advertises.
    pub advertised: &'a [Url],
}

impl Founder<'_> {
    /// All founders. `addresses` is as for [`Config::initial_members`]; [`Founder::hosts_to_resolve`] lists the names.
    ///
    /// # Errors
    /// As [`Config::initial_members`].
    pub fn members(&self, addresses: &BTreeMap<String, String>) -> Result<Members, Error> {
        let members = self.read()?;
        self.check_advertised(&members[self.name], addresses)?;
        without_duplicates(members)
    }

    /// The host names whose addresses [`Founder::members`] wants to know: none when the URLs are equal as text.
    pub fn hosts_to_resolve(&self) -> Vec<String> {
        let Ok(members) = self.read() else { return Vec::new() };
        let own = &members[self.name];
        if own == self.advertised || own.len() != self.advertised.len() {
            return Vec::new();
        }
        let urls = own.iter().chain(self.advertised);
        let hosts: BTreeSet<_> = urls.filter_map(Url::host_port).map(|(host, _)| host).collect();
        let is_name = |host: &&str| *host != LOCALHOST && host.parse::<IpAddr>().is_err();
        hosts.into_iter().filter(is_name).map(str::to_owned).collect()
    }

    /// The members, this one among them.
    fn read(&self) -> Result<Members, Error> {
        let members = parse_members(self.cluster)?;
        if members.contains_key(self.name) {
            Ok(members)
        } else {
            Err(Error::LocalName(self.name.to_owned()))
        }
    }

    fn check_advertised(&self, own: &[Url], addresses: &BTreeMap<String, String>) -> Result<(), Error> {
        let mut advertised = self.advertised.to_vec();
        advertised.sort();
        let Err(why) = compare(&advertised, own, addresses) else { return Ok(()) };
        let missing: Vec<_> = own.iter().filter(|url| !advertised.contains(url)).collect();
        if !missing.is_empty() {
            let pairs: Vec<_> = missing.iter().map(|url| format!("{}={url}", self.name)).collect();
            return Err(Error::NotAdvertised {
                missing: pairs.join(","),
                advertised: join_urls(&advertised),
                why,
            });
        }
        let extra: Vec<_> = advertised.iter().filter(|url| !own.contains(url)).cloned().collect();
        // Etcd prints the advertised URLs here, not the cluster it was given.
        let cluster = print_members(&BTreeMap::from([(self.name.to_owned(), advertised.clone())]));
        if !extra.is_empty() {
            return Err(Error::NotInCluster { missing: join_urls(&extra), advertised: cluster });
        }
        Err(Error::Unresolved { advertised: join_urls(&advertised), cluster, why })
    }
}

fn without_duplicates(members: Members) -> Result<Members, Error> {
    let mut seen = BTreeSet::new();
    if members.values().flatten().any(|url| !seen.insert(url)) {
        return Err(Error::DuplicateUrl(print_members(&members)));
    }
    Ok(members)
}

/// Compares two sorted lists, by text and then by address; the error says where they part.
fn compare(advertised: &[Url], own: &[Url], addresses: &BTreeMap<String, String>) -> Result<(), String> {
    if advertised.len() != own.len() {
        return Err(format!("len({}) != len({})", quote_list(advertised), quote_list(own)));
    }
    if advertised == own {
        return Ok(());
    }
    let resolve = |urls: &[Url]| {
        let mut resolved: Vec<_> = urls.iter().map(|url| resolve(url, addresses)).collect();
        resolved.sort();
        resolved
    };
    let (advertised, own) = (resolve(advertised), resolve(own));
    let differs = advertised.iter().zip(&own).find(|(left, right)| left != right);
    differs.map_or(Ok(()), |(left, right)| {
        Err(format!("resolved urls: {} != {}", quote(left.as_str()), quote(right.as_str())))
    })
}

/// The URL with its host as an address in canonical form. `localhost` stays as it is, as in etcd.
fn resolve(url: &Url, addresses: &BTreeMap<String, String>) -> Url {
    let Some((host, port)) = url.host_port() else { return url.clone() };
    let host = match host.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) if host == LOCALHOST => host.to_owned(),
        Err(_) => addresses.get(host).map_or(host, String::as_str).to_owned(),
    };
    url.with_host_port(&host, port)
}

/// Reads `name=url,name=url`; a name that comes again adds URLs to the member.
///
/// # Errors
/// A URL is invalid.
pub fn parse_members(text: &str) -> Result<Members, Error> {
    stdx::gostd::redact::without_password_in_error(text, members_of).map_err(Error::InitialCluster)
}

fn members_of(text: &str) -> Result<Members, String> {
    let mut members = Members::new();
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let (name, url) = pair.split_once('=').unwrap_or((pair, ""));
        let url = Url::parse(url)?;
        members.entry(name.to_owned()).or_default().push(url);
    }
    for urls in members.values_mut() {
        urls.sort();
    }
    Ok(members)
}

fn print_members(members: &Members) -> String {
    let named = members.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
    let mut pairs: Vec<_> = named.collect();
    pairs.sort();
    pairs.join(",")
}

fn quote_list(urls: &[Url]) -> String {
    let quoted: Vec<_> = urls.iter().map(|url| quote(url.as_str())).collect();
    format!("[{}]", quoted.join(" "))
}

const LOCALHOST: &str = "localhost";
