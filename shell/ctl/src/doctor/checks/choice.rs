//! All advice that takes data out of service. It shows what each side holds, keeps a copy, and offers each side. How many members
//! agree says nothing about which data the operator wants: two empty members outvote a restored one.

use super::super::cluster::{ExaminedMember, Presence};
use super::super::facts::{Read, Visit};
use super::super::report::{Action, Finding, Step};
use super::{Exam, certificates};
use cli::shell_word;
use proto::etcdserverpb as pb;

/// A member of any cluster, running or not.
#[derive(Clone)]
pub(super) struct Holder<'a> {
    pub name: String,
    peer_urls: Vec<String>,
    is_learner: bool,
    visit: Option<&'a Visit>,
    keys: Option<f64>,
    revision: Option<i64>,
}

/// Members that hold the same data, as far as known.
pub(super) type Side<'a> = Vec<Holder<'a>>;

const KEYS: &str = "etcd_debugging_mvcc_keys_total";
const SHOW_DATA: &str = "etcdutl snapshot status -w table DATA_DIR/member/snap/db";

impl<'a> Holder<'a> {
    pub(super) fn of_member(member: &ExaminedMember<'a>) -> Self {
        Self {
            name: member.name.clone(),
            peer_urls: member.moved_to.as_ref().unwrap_or(&member.peer_urls).clone(),
            is_learner: member.is_learner,
            visit: member.visit,
            keys: member.metric(KEYS),
            revision: member.vitals.as_ref().map(|it| it.revision),
        }
    }

    pub(super) fn of_visit(visit: &'a Visit) -> Self {
        let own = visit.listed().iter().find(|member| Some(member.id) == visit.member_id());
        Self {
            name: own.map_or(&visit.url, |member| &member.name).clone(),
            peer_urls: own.map_or_else(|| vec!["PEER_URL".to_owned()], |member| member.peer_ur_ls.clone()),
            is_learner: visit.status.as_ref().is_ok_and(|status| status.is_learner),
            visit: Some(visit),
            keys: visit.metrics.as_ref().ok().and_then(|it| it.value(KEYS)),
            revision: visit.status.as_ref().ok().and_then(|status| Some(status.header?.revision)),
        }
    }

    /// As `m1 has 10 keys at revision 11`.
    pub(super) fn holdings(&self) -> String {
        let name = &self.name;
        match (self.keys, self.revision) {
            (Some(1.0), Some(revision)) => format!("{name} has 1 key at revision {revision}"),
            (Some(keys), Some(revision)) => format!("{name} has {keys} keys at revision {revision}"),
            (None, Some(revision)) => format!("{name} is at revision {revision}"),
            (_, None) => format!("the data of {name} is unknown"),
        }
    }

    /// Whether both are, or once were, on one host.
    fn has_place_of(&self, name: &str, peer_urls: &[String]) -> bool {
        self.name == name || self.peer_urls.iter().any(|url| peer_urls.contains(url))
    }
}

fn names<'a>(holders: impl IntoIterator<Item = &'a Holder<'a>>) -> Vec<String> {
    holders.into_iter().map(|holder| holder.name.clone()).collect()
}

fn holdings(holders: &[Holder]) -> String {
    holders.iter().map(Holder::holdings).collect::<Vec<_>>().join("; ")
}

/// The choice between sides that all run.
pub(super) fn between(exam: &Exam, finding: Finding, sides: &[Side]) -> Finding {
    let all = sides.concat();
    let mut finding = finding
        .advise(format!(
            "Only you can tell which data is right, since the larger side may be the wrong one: {}",
            holdings(&all)
        ))
        .run("Stop the clients' writes, and save each side", sides.iter().filter_map(|side| save(exam, side)))
        .run("To list the keys and values of a file", ["etcdutl snapshot get FILE".to_owned()]);
    for (at, side) in sides.iter().enumerate() {
        let others = [&sides[..at], &sides[at + 1..]].concat().concat();
        let steps = match serving_quorum(side) {
            Some(list) => rejoin(exam, side, list, &others),
            None => {
                let Some(survivor) = side.iter().max_by_key(|it| (!it.is_learner, it.revision)) else {
                    continue;
                };
                continue_from(exam, survivor, &all, restore(exam, survivor))
            }
        };
        finding = finding.choice(&names(side), steps);
    }
    finding
}

/// The choice for a member that does not serve, and whose data cannot be seen from here. `condition` begins the first sentence.
pub(super) fn for_absent(exam: &Exam, finding: Finding, member: &ExaminedMember, condition: &str) -> Finding {
    let (cluster, name) = (exam.cluster, &member.name);
    if exam.has_open_choice {
        return finding.advise(format!("Keep the data of {name} until you have chosen between the others"));
    }
    if certificates::locks_out(member, cluster.facts) {
        return certificates::renew_first(finding, &[member]);
    }
    if cluster.voter_set().is_sole(types::MemberId(member.id)) {
        let restore = "etcdutl snapshot restore BACKUP --data-dir NEW_DIR".to_owned();
        return finding
            .run(format!("{condition}, stop {name}. No other member has its data, so keep its directory. To see what it holds"), [SHOW_DATA.to_owned()])
            .run("To continue from a backup instead, in another directory", [restore]);
    }
    let finding = match cluster.examined().find(|it| it.name == *name && it.id != member.id) {
        Some(namesake) => finding.advise(format!(
            "Two members are named {name}. If volumes were swapped, swap them back instead. Below, {name} is the one whose server log \
             has the local-member-id {:x}; leave {:x} running",
            member.id, namesake.id
        )),
        None => finding,
    };
    let side: Side =
        cluster.voters().filter(|it| it.id != member.id && it.is_working()).map(Holder::of_member).collect();
    // Membership changes need a quorum.
    if cluster.has_quorum() != Some(true) || !cluster.is_quorum(|it| it.id != member.id && it.is_working()) {
        return finding.advise(format!("Keep the data of {name}: the others have no quorum without it"));
    }
    let list: Vec<_> = cluster.members.iter().map(ExaminedMember::entry).collect();
    let compare = format!(
        "{condition}, choose which data to keep. {}. To see what {name} has, stop it and run on its host",
        holdings(&side[..1])
    );
    let keep_it = [
        Step::new(
            "Only if it has data that the others have lost, as after their restore or wipe. Save theirs",
            save(exam, &side),
        ),
        by_hand(&format!("Stop all members, and continue from {name}"), std::slice::from_ref(name)),
    ];
    finding
        .run(compare, [SHOW_DATA.to_owned()])
        .choice(&names(&side), rejoin(exam, &side, &list, &[Holder::of_member(member)]))
        .choice(std::slice::from_ref(name), keep_it)
}

/// The last resort without a quorum. `newest` is the running member with the longest Raft log.
pub(super) fn of_survivor(exam: &Exam, finding: Finding, newest: &ExaminedMember) -> Finding {
    let all: Side = exam
        .cluster
        .members
        .iter()
        .filter(|it| it.presence != Presence::Unstarted)
        .map(Holder::of_member)
        .collect();
    let is_emptied = |holder: &Holder| {
        exam.cluster.members.iter().any(|it| it.name == holder.name && it.state == Some("recovering"))
    };
    let others = names(all.iter().filter(|it| it.name != newest.name && !is_emptied(it)));
    let finding =
        finding.run(format!("{LAST_RESORT}: {}. {COMPARE_DISKS}", holdings(&all)), compare_disks()).choice(
            std::slice::from_ref(&newest.name),
            continue_from(exam, &Holder::of_member(newest), &all, force(exam, newest)),
        );
    if others.is_empty() {
        return finding;
    }
    finding.choice(
        &others,
        [by_hand("If one of them has the better data, stop all members and continue from that one", &others)],
    )
}

/// The last resort if no member shows its data. `candidates` are names or URLs.
pub(super) fn of_unseen_survivor(finding: Finding, candidates: &[String]) -> Finding {
    let step = by_hand("Stop all members, and continue from the one whose data you want", candidates);
    finding.run(format!("{LAST_RESORT}. {COMPARE_DISKS}"), compare_disks()).choice(candidates, [step])
}

const LAST_RESORT: &str = "Only if a quorum cannot be brought back, and does not run elsewhere, continue from one member. That loses \
                           the writes that its disk lacks, even if it was the leader";
const COMPARE_DISKS: &str = "To see the keys and the last WAL entry of a stopped member, run on its host";

fn compare_disks() -> [String; 2] {
    [SHOW_DATA.to_owned(), "etcdutl verify DATA_DIR".to_owned()]
}

/// The choice for a standby whose primary has gone on with another history.
pub(super) fn for_forked_standby(exam: &Exam, finding: Finding, member: &ExaminedMember) -> Finding {
    let (side, name) = ([Holder::of_member(member)], std::slice::from_ref(&member.name));
    let promote = member.url().map(|url| exam.etcdctl.at(&[url], "standby promote --force"));
    let follow = [
        set_aside(exam, &side),
        Step::new(
            "Start it again. If the archive has several histories, name one with --standby-timeline",
            [],
        )
        .on(Action::Start, name),
    ];
    finding
        .run(
            format!(
                "If the primary has lost its data, this may be the last copy: {}. Save it",
                holdings(&side)
            ),
            save(exam, &side),
        )
        .run("Compare that with the histories in the archive", ["etcdutl backup list STANDBY_URL".to_owned()])
        .choice(
            name,
            [Step::new("Stop the primary, keep its data directories, and promote the standby; add the --timeline that this may ask for", promote)],
        )
        .choice(&["the primary".to_owned()], follow)
}

/// The command that saves the data of `side`, to a name that no earlier run has used.
pub(super) fn save(exam: &Exam, side: &[Holder]) -> Option<String> {
    let with_status = side.iter().filter(|it| it.visit.is_some_and(|visit| visit.member_id().is_some()));
    let visit = with_status.min_by_key(|it| (it.is_learner, std::cmp::Reverse(it.revision)))?.visit?;
    // Two sides can share a name and an ID, but not a URL.
    let place = visit.url.split_once("://").map_or(&*visit.url, |(_, place)| place);
    let place = place.replace(|it: char| !it.is_ascii_alphanumeric() && it != '.', "-");
    Some(exam.etcdctl.at(&[&visit.url], &format!("snapshot save etcd-{place}-{}.db", exam.cluster.facts.now)))
}

/// The member list of `side`, if its members serve and are a quorum of that list.
fn serving_quorum<'a>(side: &[Holder<'a>]) -> Option<&'a [pb::Member]> {
    let serving: Vec<_> =
        side.iter().filter_map(|it| it.visit).filter(|it| it.read != Read::Failed).collect();
    let list = serving.iter().map(|visit| visit.listed()).find(|list| !list.is_empty())?;
    membership::voters_of(list)
        .is_quorum(|id| serving.iter().any(|it| it.member_id() == Some(id.0)))
        .then_some(list)
}

/// A forced start keeps the entries that are only in the WAL.
fn force(exam: &Exam, survivor: &ExaminedMember) -> Vec<Step> {
    let (name, own) = (&survivor.name, std::slice::from_ref(&survivor.name));
    let copy = format!("cp -a DATA_DIR/member DATA_DIR/member.{}", exam.cluster.facts.now);
    let (text, force) = match survivor.config_file() {
        Some(path) => (
            format!(
                "Then add `force-new-cluster: true` to {path}, and start {name}. When it serves, remove that line, and restart it"
            ),
            format!("etcd --config-file {}", shell_word(path)),
        ),
        None => (
            format!("Then start {name} once as below. When it serves, restart it without that flag"),
            "etcd ITS_USUAL_FLAGS --force-new-cluster".to_owned(),
        ),
    };
    let mut steps = vec![
        Step::new(format!("Copy the data of {name}, and its --wal-dir if it has one. On its host"), [copy])
            .on(Action::OnHost, own),
        Step::new(text, [force]).on(Action::ForceNewCluster, own),
    ];
    if let (Some(urls), Some(url)) = (&survivor.moved_to, survivor.url()) {
        let update = format!("member update {:x} --peer-urls={}", survivor.id, shell_word(&urls.join(",")));
        steps.push(Step::new("Correct its peer URL", [exam.etcdctl.at(&[url], &update)]));
    }
    steps
}

/// A database that differs from its peers' need not match its own Raft log. After a forced start, new members would replay that
/// log and differ again. After a restore they get the database.
fn restore(exam: &Exam, survivor: &Holder) -> Vec<Step> {
    let (now, name, own) = (exam.cluster.facts.now, &survivor.name, std::slice::from_ref(&survivor.name));
    let url = survivor.peer_urls.first().map_or("PEER_URL", String::as_str);
    let commands = [
        format!(
            "etcdutl snapshot restore DATA_DIR/member/snap/db --skip-hash-check --data-dir DATA_DIR/new.{now} --name={} \
             --initial-cluster={} --initial-advertise-peer-urls={} --initial-cluster-token={now}",
            shell_word(name),
            shell_word(&format!("{name}={url}")),
            shell_word(url)
        ),
        format!("mv DATA_DIR/member DATA_DIR/member.{now}"),
        format!("mv DATA_DIR/new.{now}/member DATA_DIR/member"),
    ];
    let text = format!(
        "Make a new cluster of the database of {name}, which has no v2 keys. If it has a --wal-dir, move that away, keep it, and add \
         the flag. This needs room for a second database and a WAL segment. On its host, as the user that runs the member"
    );
    vec![
        // After a failed restore, the member would start empty.
        Step::new(text, [commands.join(" && ")]).on(Action::OnHost, own),
        Step::new(format!("Start {name}, and wait until it serves"), []).on(Action::Start, own),
    ]
}

/// Makes a cluster of `survivor` alone by the steps `founding`, and adds the rest of `known` and of the member list to it.
fn continue_from(exam: &Exam, survivor: &Holder, known: &[Holder], founding: Vec<Step>) -> Vec<Step> {
    let mut all = known.to_vec();
    for member in exam.cluster.members.iter().filter(|member| member.presence != Presence::Unstarted) {
        if !all.iter().any(|it| it.has_place_of(&member.name, &member.peer_urls)) {
            all.push(Holder::of_member(member));
        }
    }
    let mut steps = vec![Step::new("Stop all members", []).on(Action::Stop, &names(&all))];
    steps.extend(founding);
    all.retain(|it| it.name != survivor.name);
    steps.extend(rejoin(exam, std::slice::from_ref(survivor), &[], &all));
    steps
}

/// The short form of [`continue_from`], for the unlikely choice.
fn by_hand(beginning: &str, candidates: &[String]) -> Step {
    let text = format!(
        "{beginning}: copy its data directory, and start it once with --force-new-cluster. If it cannot start, restore its \
         member/snap/db with etcdutl snapshot restore --skip-hash-check. If its peer URL has changed, run member update. \
         Move the data directories of the others \
         away, keep them, and add those members again"
    );
    Step::new(text, []).on(Action::ContinueFromOne, candidates)
}

/// Gives `others` the data of `side`, which serves with the members in `list`.
fn rejoin(exam: &Exam, side: &[Holder], list: &[pb::Member], others: &[Holder]) -> Vec<Step> {
    if others.is_empty() {
        return Vec::new();
    }
    let mut urls: Vec<_> =
        side.iter().filter(|it| !it.is_learner).filter_map(|it| Some(&*it.visit?.url)).collect();
    if urls.is_empty() {
        urls.push("CLIENT_URL");
    }
    let mut steps = vec![set_aside(exam, others)];
    for other in others {
        // Names need not be unique, so a member of the side itself must not be taken for the other.
        let is_of_side = |id| side.iter().any(|it| it.visit.and_then(Visit::member_id) == Some(id));
        let candidates = || list.iter().filter(|it| !is_of_side(it.id));
        let old = (candidates().find(|it| other.has_place_of("", &it.peer_ur_ls)))
            .or_else(|| candidates().find(|it| it.name == other.name));
        let peer_urls = if other.peer_urls.is_empty() {
            "PEER_URL".to_owned()
        } else {
            shell_word(&other.peer_urls.join(","))
        };
        let is_name_taken = side.iter().any(|it| it.name == other.name);
        let name = if is_name_taken { "NEW_NAME".to_owned() } else { shell_word(&other.name) };
        let commands = match old {
            _ if other.is_learner => {
                let remove = old.map(|old| format!("member remove {:x}", old.id));
                remove
                    .into_iter()
                    .chain([format!("member add {name} --learner --peer-urls={peer_urls}")])
                    .collect()
            }
            Some(old) => vec![format!("member replace {:x} --peer-urls={peer_urls}", old.id)],
            None => vec![format!("member replace {name} --peer-urls={peer_urls}")],
        };
        let text = format!("Run this, and meanwhile start {} with the settings that it prints", other.name);
        let commands = commands.into_iter().map(|command| exam.etcdctl.at(&urls, &command));
        steps.push(Step::new(text, commands).on(Action::Join, std::slice::from_ref(&other.name)));
    }
    steps
}

/// Within the data directory, which may be a mount point.
fn set_aside(exam: &Exam, holders: &[Holder]) -> Step {
    let (names, hosts) = (names(holders), if holders.len() == 1 { "its host" } else { "each host" });
    let text = format!(
        "Stop {}. On {hosts}, move the data away and keep it; also a separate --wal-dir",
        names.join(", ")
    );
    Step::new(text, [format!("mv DATA_DIR/member DATA_DIR/member.{}", exam.cluster.facts.now)])
        .on(Action::OnHost, &names)
}
