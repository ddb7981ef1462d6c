//! Which cluster and credentials a command gets, with the contexts in a real directory.

use super::announce::changes_cluster;
use super::store::{Name, Store};
use super::{apply, create};
use crate::session::flags_from;
use cli::{Failure, Invocation, Resolved, resolve};
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

struct Home(tempfile::TempDir);

impl Home {
    /// With the contexts `dev` and `prod`, which is current.
    fn new() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        fs::write(home.path("secret"), "secret").unwrap();
        home.create("context create prod --endpoints=prod:1 --user=alice --password-file=@/secret").unwrap();
        home.create("ETCDCTL_DISCOVERY_SRV=dev.test context create dev").unwrap();
        home.store().set_current(Some(&name("prod"))).unwrap();
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn store(&self) -> Store {
        Store::locate(&self.parse("get").1).unwrap()
    }

    /// `line` may begin with variables, and `@` stands for the directory.
    fn parse(&self, line: &str) -> (Invocation, Vec<(OsString, OsString)>) {
        let line = format!("HOME=@ {line}").replace('@', self.0.path().to_str().unwrap());
        let (variables, args): (Vec<_>, Vec<_>) =
            line.split(' ').partition(|word| word.starts_with(char::is_uppercase));
        let args = args.into_iter().map(|word| word.as_bytes().to_vec()).collect();
        let Resolved::Run { invocation, .. } = resolve(&crate::tree::PROGRAM, args) else { panic!("{line}") };
        let variables = variables.into_iter().rev().map(|word| word.split_once('=').unwrap());
        (invocation, variables.map(|(name, value)| (name.into(), value.into())).collect())
    }

    fn create(&self, line: &str) -> Result<Name, Failure> {
        let (invocation, variables) = self.parse(line);
        create::create(&invocation, &variables)
    }

    /// The values that say where and as whom `get` connects.
    fn target(&self, line: &str) -> Result<String, Failure> {
        let (invocation, variables) = self.parse(format!("{line} get a").trim());
        let (mut flags, remarks) = flags_from(&invocation, &variables)?;
        assert!(!remarks.concat().contains(super::VARIABLE), "{remarks:?}");
        apply(&invocation.flags, &variables, &mut flags)?;
        let names = ["context", "endpoints", "discovery-srv", "user", "password-file"];
        let values: Vec<_> =
            names.iter().filter(|name| flags.is_given(name)).map(|name| flags.shown(name)).collect();
        Ok(values.join(" ").trim().replace(self.0.path().to_str().unwrap(), "@"))
    }
}

fn name(text: &str) -> Name {
    Name::parse(text.as_bytes()).unwrap()
}

#[track_caller]
fn rejected<T: std::fmt::Debug>(outcome: Result<T, Failure>, reason: &str) {
    let message = outcome.expect_err(reason).message;
    assert!(message.contains(reason), "{message}");
}

#[test]
fn a_command_with_endpoints_gets_nothing_from_a_context_that_it_does_not_name() {
    let home = Home::new();
    for (line, expected) in [
        ("", "prod [prod:1] alice @/secret"),
        ("--user=", "prod [prod:1] alice @/secret"),
        ("--context=prod --password-file=/other", "prod [prod:1] alice /other"),
        ("ETCDCTL_PASSWORD=p --context=prod --user=bob", "prod [prod:1] bob"),
        ("OXETCD_PARENT_CONTEXT=dev", "dev dev.test"),
        ("OXETCD_PARENT_CONTEXT=", ""),
        ("OXETCD_PARENT_CONTEXT= ETCDCTL_CONTEXT=dev", "dev dev.test"),
        ("ETCDCTL_CONTEXT=dev", "dev dev.test"),
        ("ETCDCTL_CONTEXT=prod --context=dev", "dev dev.test"),
        ("--endpoints=own:1", "[own:1]"),
        ("--endpoints=", "[]"),
        ("--discovery-srv=own.test", "own.test"),
        ("ETCDCTL_ENDPOINTS=own:1", "[own:1]"),
        ("ETCDCTL_ENDPOINTS=", "[]"),
        ("ETCDCTL_CONTEXT=prod --endpoints=own:1", "[own:1]"),
        ("--context=prod --endpoints=http://prod:1", "prod [http://prod:1] alice @/secret"),
        ("--context=dev --endpoints=one:1", "[one:1]"),
        ("--context=prod --user=bob", "prod [prod:1] bob"),
        ("HOME=@/secret", ""),
        ("HOME=", ""),
    ] {
        assert_eq!(home.target(line).as_deref(), Ok(expected), "{line}");
    }
}

#[test]
fn a_command_that_may_mean_two_clusters_is_rejected() {
    let home = Home::new();
    for (line, reason) in [
        ("--cacert=ca.crt", "add --context=prod or --endpoints"),
        ("--user=root:secret", "add --context=prod or --endpoints"),
        ("--auth-jwt-token=t", "add --context=prod or --endpoints"),
        ("--password=secret", "add --context=prod or --endpoints"),
        ("ETCDCTL_PASSWORD=secret", "ETCDCTL_PASSWORD is set"),
        ("ETCDCTL_PASSWORD_FILE=/other", "ETCDCTL_PASSWORD_FILE is set"),
        ("--context=prod --endpoints=prod:1,one:1", "--endpoints may be another cluster"),
        ("--context=prod --discovery-srv=own.test", "--discovery-srv may be another cluster"),
        ("--context=dev --discovery-srv-name=other", "--discovery-srv-name may be another cluster"),
        ("ETCDCTL_USER=root", "ETCDCTL_USER is set"),
        ("ETCDCTL_ENDPOINTS=own:1 --context=prod", "ETCDCTL_ENDPOINTS is set"),
        ("ETCDCTL_ENDPOINTS=own:1 ETCDCTL_CONTEXT=prod", "unset one of them"),
        ("ETCDCTL_CONTEXT=", "invalid ETCDCTL_CONTEXT"),
        ("--context=", "the name of a context"),
        ("--context=../contexts/prod", "the name of a context"),
        ("--context=prd", "there is no context prd"),
        ("--context=prod --cacert=", "empty string"),
    ] {
        rejected(home.target(line), reason);
    }
}

#[test]
fn a_child_without_a_context_knows_that_the_shell_has_one() {
    let home = Home::new();
    assert!(super::has_default(&home.parse("OXETCD_PARENT_CONTEXT= get").1));
    assert!(!super::has_default(&home.parse("OXETCD_PARENT_CONTEXT= HOME=@/other get").1));
}

#[test]
fn only_the_ca_of_a_context_admits_other_endpoints() {
    let home = Home::new();
    for (name, ca) in [("ca", r#","cacert":"/ca""#), ("public", "")] {
        let text = format!(r#"{{"endpoints":"https://lb:1","user":"alice"{ca}}}"#);
        fs::write(home.path(&format!(".config/etcdctl/contexts/{name}.json")), text).unwrap();
    }
    for line in ["ca --endpoints=https://m:1", "ca --endpoints=m:1", "public --endpoints=https://lb:1/"] {
        home.target(&format!("--context={line}")).unwrap();
    }
    for line in [
        "ca --endpoints=http://lb:1",
        "ca --endpoints=https://m:1,http://m:2",
        "ca --endpoints=https://m:1 --cacert=/other",
        "ca --endpoints=https://m:1 --insecure-skip-tls-verify",
        "public --endpoints=https://m:1",
        "public --endpoints=lb:1",
    ] {
        rejected(home.target(&format!("--context={line}")), "may be another cluster");
    }
    // What doctor prints for the URL of a member.
    for (name, url, flags) in [
        ("ca", "https://m:1", "--context=ca"),
        ("ca", "http://m:1", "--context=ca"),
        ("public", "https://m:1", "--user=alice"),
    ] {
        let (invocation, variables) = home.parse(&format!("--context={name} doctor"));
        let mut all = invocation.flags.clone();
        let context = apply(&invocation.flags, &variables, &mut all).unwrap();
        let etcdctl = crate::commands::Etcdctl::new(&invocation.flags, &all, context.as_ref());
        assert_eq!(etcdctl.at(&[url], "defrag"), format!("etcdctl --endpoints={url} {flags} defrag"));
    }
}

#[test]
fn a_corrupt_file_fails_only_the_commands_that_need_it() {
    let home = Home::new();
    let file = home.path(".config/etcdctl/contexts/prod.json");
    for text in
        ["", "{\"endpoints\":", "{}", r#"{"endpoints":"a:1","kye":"/k"}"#, r#"{"endpoints":"a:1","key":"k"}"#]
    {
        fs::write(&file, text).unwrap();
        rejected(home.target(""), "prod.json: ");
        assert_eq!(home.target("--context=dev").unwrap(), "dev dev.test");
    }
    fs::write(&file, "\u{feff}{\"endpoints\": \"a:1\"}\r\n").unwrap();
    assert_eq!(home.target("").unwrap(), "prod [a:1]");

    fs::write(home.path(".config/etcdctl/current-context"), "").unwrap();
    rejected(home.target(""), "current-context: ");
    assert_eq!(home.target("--endpoints=own:1").unwrap(), "[own:1]");
    fs::write(&file, "").unwrap();
    assert_eq!(home.store().remove(&name("prod")), Ok(false));
    home.store().set_current(None).unwrap();
    assert_eq!(home.target("").unwrap(), "");
}

#[test]
fn a_context_is_private_and_stores_no_secret_or_relative_path() {
    let home = Home::new();
    for (flags, reason) in [
        ("--user=a", "name the cluster"),
        ("--endpoints=a:1 --user=a:secret", "stores no password"),
        ("ETCDCTL_PASSWORD=secret --endpoints=a:1 --user=a", "stores no password"),
        ("--endpoints=a:1 --auth-jwt-token=t", "stores no password"),
        ("--endpoints=a:1 --password-file=@/secret", "needs --user"),
        ("--endpoints=a:1 --cacert=@/missing", "no such file"),
        ("--endpoints=unix://socket", "absolute path"),
        ("--endpoints=ftp://a:1", "ftp://a:1"),
        ("--from=@", "no etcdctl.env"),
    ] {
        rejected(home.create(&format!("{flags} context create new")), reason);
    }
    rejected(home.create("context create prod --endpoints=a:1"), "add --replace");
    assert_eq!(home.store().names().unwrap(), [name("dev"), name("prod")]);

    fs::create_dir(home.path("admin")).unwrap();
    let text = "\u{feff}ETCDCTL_ENDPOINTS=a:1,b:1\r\nETCDCTL_USER=bob\r\nETCDCTL_PASSWORD_FILE=../secret";
    fs::write(home.path("admin/etcdctl.env"), text).unwrap();
    home.create("ETCDCTL_ENDPOINTS=other:1 context create prod --replace --from=@").unwrap();
    assert_eq!(home.target("").unwrap(), "prod [a:1,b:1] bob @/secret");
    let mode = |name| home.path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(".config/etcdctl"), mode(".config/etcdctl/contexts/prod.json")), (0o700, 0o600));
    assert_eq!(home.store().remove(&name("prod")), Ok(true));
    assert_eq!(home.target("").unwrap(), "");
}

#[test]
fn concurrent_writers_lose_no_context_and_one_of_them_gets_a_shared_name() {
    let home = Home::new();
    let create = |number| {
        home.create(&format!("context create c{number} --endpoints=h:{number}")).unwrap();
        home.create(&format!("context create shared --endpoints=h:{number}")).is_ok()
    };
    let winners: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> =
            (1..=8).map(|number| scope.spawn(move || create(number).then_some(number))).collect();
        threads.into_iter().filter_map(|thread| thread.join().unwrap()).collect()
    });
    let [winner] = winners[..] else { panic!("{winners:?}") };
    assert_eq!(home.target("--context=shared").unwrap(), format!("shared [h:{winner}]"));
    for number in 1..=8 {
        assert_eq!(home.target(&format!("--context=c{number}")).unwrap(), format!("c{number} [h:{number}]"));
    }
}

#[test]
fn only_changes_are_announced() {
    let home = Home(tempfile::tempdir().unwrap());
    for line in
        ["put", "txn", "lease revoke", "member remove", "defrag", "check perf", "import f --dry-run=false"]
    {
        assert!(changes_cluster(&home.parse(line).0), "{line}");
    }
    for line in ["get", "user get", "endpoint health", "snapshot save", "import f --dry-run", "elect -l"] {
        assert!(!changes_cluster(&home.parse(line).0), "{line}");
    }
}
