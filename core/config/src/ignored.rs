//! Go etcd's flags and variables next to a configuration file. As in Go etcd they have no effect, but each is reported.

use crate::config::{ClusterState, Config};
use crate::environment;
use crate::file::FileValue;
use crate::flag::{Flag, Kind, Section};
use crate::flags;
use crate::logging::Level;
use crate::notice::Notice;
use crate::parse_members;
use crate::settings::{Origin, Setting, Settings, Value};
use extapi::facts;
use std::collections::BTreeSet;
use stdx::gostd::redact;

/// Go etcd's flags that say which cluster a member founds, joins or continues, and from which data. oxetcd's own flags for that,
/// such as `--initial-restore-url`, override the file instead.
const RECOVERY_FLAGS: [&str; 13] = [
    "name",
    "data-dir",
    "wal-dir",
    "force-new-cluster",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "initial-advertise-peer-urls",
    "discovery",
    "discovery-endpoints",
    "discovery-srv",
    "discovery-srv-name",
    "discovery-token",
];
const DISCOVERY_FLAGS: [&str; 3] = ["discovery", "discovery-endpoints", "discovery-srv"];

/// Reports Go etcd's flags of `command_line`, and its variables that differ from `file`. Notes the recovery flags in `file`.
pub(crate) fn report(
    mut command_line: Settings,
    env: &[(String, String)],
    file: &mut Settings,
    notices: &mut Vec<Notice>,
) {
    for flag in flags::by_name() {
        if flag.section == Section::Own || flag.name == "config-file" {
            continue;
        }
        let (mut notice, is_valid) = if command_line.is_given(flag.name) {
            let notice = Notice::warn("flag is ignored because a configuration file is used");
            let name = format!("--{}", flag.name);
            (notice.ignoring(&name, facts::Origin::Flag, flag.file_key).text("flag", name), true)
        } else if let Some(variable) = flag.env_name()
            && let Some(value) = environment::value_of(env, &variable)
        {
            let is_valid = command_line.set(flag, value, Origin::Environment).is_ok();
            if is_valid && command_line.get(flag.name).value == file.get(flag.name).value {
                continue;
            }
            let notice = Notice::warn("environment variable is ignored because a configuration file is used");
            // The packaged services always set some of the recovery flags' variables.
            let meant = flag.file_key.filter(|_| !RECOVERY_FLAGS.contains(&flag.name));
            (
                notice
                    .ignoring(&variable, facts::Origin::Variable, meant)
                    .text("environment-variable", variable),
                is_valid,
            )
        } else {
            continue;
        };
        let given = command_line.get(flag.name);
        if is_valid && RECOVERY_FLAGS.contains(&flag.name) && given.value != file.get(flag.name).value {
            let path = file.text("config-file");
            notice = notice.text("to-use-it", format!("set `{}` in {path}", file_line(given)));
            if given.value == Value::Bool(true) {
                // An exit would stop a member that runs with a leftover flag under Go etcd.
                notice.level = Level::Error;
            }
            file.ignored.push(given.clone());
        }
        notices.push(notice);
    }
}

impl Config {
    /// Why a member without data must not found the cluster of its configuration file: an ignored flag or variable asks for
    /// another one. `has_member` tells whether a directory holds a member's files.
    pub fn obstacle_to_founding(&self, has_member: impl Fn(&str) -> bool) -> Option<String> {
        let ignored = &self.settings.ignored;
        let find = |name: &str| ignored.iter().find(|setting| setting.flag.name == name);
        let joins =
            self.initial_cluster_state == ClusterState::New && find("initial-cluster-state").is_some();
        // The packaged services always set the variable, and may have run on that directory before they got the file.
        let is_meant =
            |dir: &&Setting| dir.origin == Origin::CommandLine || find("force-new-cluster").is_some();
        let has_data = find("data-dir").filter(is_meant).is_some_and(|dir| has_member(&dir.text));
        let is_several = |list: &Setting| parse_members(&list.text).is_ok_and(|members| members.len() > 1);
        let has_peers = find("initial-cluster").is_some_and(is_several)
            || DISCOVERY_FLAGS.iter().any(|name| find(name).is_some());
        let names_members = self.settings.is_given("initial-cluster")
            || DISCOVERY_FLAGS.iter().any(|name| !self.settings.get(name).text.is_empty());
        let is_wanted = |setting: &&Setting| match setting.flag.name {
            "data-dir" | "wal-dir" | "force-new-cluster" => has_data,
            "name" => setting.origin == Origin::CommandLine || !self.settings.is_given("name"),
            _ => true,
        };
        let lines: Vec<_> =
            ignored.iter().filter(is_wanted).map(|it| format!("`{}`", file_line(it))).collect();
        (joins || has_data || (has_peers && !names_members)).then(|| {
            format!(
                "this member has no data, and would found a new cluster, because its configuration file makes it ignore flags \
                 and variables that say otherwise. Set {} in {}. To found a new cluster, remove those flags and variables",
                lines.join(", "),
                self.settings.text("config-file")
            )
        })
    }
}

/// For a member that reads the file `path`: which keys stand for the flags of Go etcd that the advice in `text` names.
pub fn advice_for_file(text: &str, path: &str) -> Option<String> {
    let is_in_word = |character: char| character.is_ascii_alphanumeric() || "-=".contains(character);
    let words = text.split(|character| !is_in_word(character)).filter_map(|word| word.strip_prefix("--"));
    let keys: BTreeSet<_> = words.filter_map(key_of_word).collect();
    (!keys.is_empty()).then(|| format!("in {path}, {}", Vec::from_iter(keys).join(", ")))
}

/// `word` is a flag without its dashes, and perhaps with a value.
fn key_of_word(word: &str) -> Option<String> {
    let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
    let flag: &Flag =
        flags::find(name).filter(|flag| !matches!(flag.section, Section::Own | Section::Old))?;
    let key = flag.file_key?;
    Some(match (flag.kind, value) {
        (Kind::Bool, None) => format!("--{name} is `{key}: true`"),
        (Kind::Bool | Kind::OneOf(_), Some(value)) => format!("--{word} is `{key}: {value}`"),
        _ => format!("--{name} is `{key}`"),
    })
}

/// `setting` as a line of the file, without its secrets.
fn file_line(setting: &Setting) -> String {
    let (name, key) = (setting.flag.name, setting.flag.file_key.unwrap_or(setting.flag.name));
    let value = match &setting.value {
        Value::Bool(value) => FileValue::from(*value),
        Value::List(items) => {
            FileValue::list(items.iter().map(|item| redact::value(name, item).into_owned()))
        }
        _ => FileValue::from(&*redact::value(name, &setting.text)),
    };
    // A flow mapping for each level keeps it on one line.
    let nest = |inner: String, section: &str| format!("{section}: {{{inner}}}");
    let mut levels = key.rsplit('.');
    let innermost = format!("{}: {value}", levels.next().unwrap_or(key));
    levels.fold(innermost, nest)
}
