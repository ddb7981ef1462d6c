//! The result of the diagnosis. Serialized, it is the output of `-w json`. The constructors make all text safe to print.

use super::cluster::{ExaminedMember, Presence};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub(super) struct Report {
    pub verdict: Verdict,
    /// In hex.
    pub cluster_id: Option<String>,
    pub members: Vec<MemberRow>,
    /// The critical ones first.
    pub findings: Vec<Finding>,
    /// What the members have logged or rejected lately, and what may explain the findings.
    pub evidence: Vec<Note>,
    /// What the production checklist asks for, and the cluster lacks. It does not affect the verdict.
    pub recommendations: Vec<Recommendation>,
    pub not_checked: Vec<Gap>,
    /// The checks that ran on all members and found nothing.
    pub passed: Vec<Check>,
    /// The checks that have nothing to examine, such as `backup` without `--backup-url`.
    pub not_applicable: Vec<Check>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Healthy,
    /// Nothing was found, but a check could not be made. Or there are warnings, and the quorum is unknown.
    Incomplete,
    Warning,
    Critical,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct MemberRow {
    pub id: String,
    pub name: String,
    /// `leader`, `voter`, `learner`, `standby` or `unknown`.
    pub role: &'static str,
    pub presence: Presence,
    pub endpoint: Option<String>,
    pub version: Option<String>,
    /// Of oxetcd.
    pub release: Option<String>,
    pub db_bytes: Option<u64>,
    pub db_in_use_bytes: Option<u64>,
    pub quota_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub(super) enum Check {
    Quorum,
    Members,
    Alarms,
    Space,
    Compaction,
    Disks,
    Links,
    Hashes,
    Versions,
    Certificates,
    State,
    Backup,
    Standby,
    Volumes,
    Settings,
    Clients,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Severity {
    /// Requests fail, or data is at risk.
    Critical,
    Warning,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Finding {
    pub severity: Severity,
    pub check: Check,
    /// A stable name for scripts.
    pub code: &'static str,
    /// The names of the members that it concerns.
    pub members: Vec<String>,
    pub message: String,
    pub fix: Vec<Step>,
    /// An election or a restart shows it too, for a moment.
    #[serde(skip)]
    pub may_pass: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Note {
    pub members: Vec<String>,
    pub message: String,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Recommendation {
    /// A stable name for scripts.
    pub code: &'static str,
    pub message: String,
}

/// An instruction, with the commands that carry it out.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Step {
    pub text: String,
    pub commands: Vec<String>,
    /// The members whose data it keeps. Steps with the same ones are one choice, and the operator takes at most one choice.
    pub keeps: Vec<String>,
    /// What the operator does beyond running the commands, and to which members: names, or else URLs.
    pub action: Option<Action>,
    pub members: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    Start,
    Stop,
    Restart,
    /// Stop them, and run the commands on the host of each.
    OnHost,
    RepairNetwork,
    /// Run the commands only to do without the member.
    Retire,
    /// Start it with the flag, and restart it without.
    ForceNewCluster,
    RemoveForceFlag,
    /// Run the commands, and start it with the settings that they print.
    Join,
    /// The whole recovery from a lost quorum, with one of them as the survivor.
    ContinueFromOne,
}

impl Step {
    pub(super) fn new(text: impl AsRef<str>, commands: impl IntoIterator<Item = String>) -> Self {
        let commands = commands.into_iter().map(safe).collect();
        Self { text: safe(text), commands, keeps: Vec::new(), action: None, members: Vec::new() }
    }

    pub(super) fn on(self, action: Action, members: &[String]) -> Self {
        Self { action: Some(action), members: members.iter().map(safe).collect(), ..self }
    }
}

/// Checks that could not be made, or not on all members.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Gap {
    pub checks: Vec<Check>,
    pub reason: String,
    /// Whether it rules out the verdict `healthy`, as it does unless `--allow-unchecked` names its checks, or no operator
    /// could close it.
    pub essential: bool,
}

impl Verdict {
    /// 1 is also the code of a command line that cannot be parsed, which must not look like a finding.
    pub(super) fn exit_code(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::Incomplete => 1,
            Self::Warning => 2,
            Self::Critical => 3,
        }
    }
}

impl Check {
    pub(super) const ALL: [Self; 16] = [
        Self::Quorum,
        Self::Members,
        Self::Alarms,
        Self::Space,
        Self::Compaction,
        Self::Disks,
        Self::Links,
        Self::Hashes,
        Self::Versions,
        Self::Certificates,
        Self::State,
        Self::Backup,
        Self::Standby,
        Self::Volumes,
        Self::Settings,
        Self::Clients,
    ];
}

impl From<Check> for &'static str {
    fn from(check: Check) -> Self {
        match check {
            Check::Quorum => "quorum",
            Check::Members => "members",
            Check::Alarms => "alarms",
            Check::Space => "space",
            Check::Compaction => "compaction",
            Check::Disks => "disks",
            Check::Links => "links",
            Check::Hashes => "hashes",
            Check::Versions => "versions",
            Check::Certificates => "certificates",
            Check::State => "state",
            Check::Backup => "backup",
            Check::Standby => "standby",
            Check::Volumes => "volumes",
            Check::Settings => "settings",
            Check::Clients => "clients",
        }
    }
}

impl Finding {
    pub(super) fn warning(check: Check, code: &'static str, message: impl AsRef<str>) -> Self {
        let (members, fix) = (Vec::new(), Vec::new());
        Self {
            severity: Severity::Warning,
            check,
            code,
            members,
            message: safe(message),
            fix,
            may_pass: false,
        }
    }

    pub(super) fn critical(check: Check, code: &'static str, message: impl AsRef<str>) -> Self {
        Self { severity: Severity::Critical, ..Self::warning(check, code, message) }
    }

    pub(super) fn about(mut self, members: &[&ExaminedMember]) -> Self {
        self.members = members.iter().map(|member| safe(&member.name)).collect();
        self
    }

    /// Adds a step that has no command.
    pub(super) fn advise(self, text: impl AsRef<str>) -> Self {
        self.run(text, [])
    }

    /// Adds a step.
    pub(super) fn run(self, text: impl AsRef<str>, commands: impl IntoIterator<Item = String>) -> Self {
        self.step(Step::new(text, commands))
    }

    /// Adds a step that the operator takes on the hosts of `members`.
    pub(super) fn act(self, text: impl AsRef<str>, action: Action, members: &[&ExaminedMember]) -> Self {
        let names: Vec<_> = members.iter().map(|member| member.name.clone()).collect();
        self.step(Step::new(text, []).on(action, &names))
    }

    pub(super) fn step(mut self, step: Step) -> Self {
        self.fix.push(step);
        self
    }

    /// Adds the steps that keep the data of the members `keeps`, and give up that of others.
    pub(super) fn choice(mut self, keeps: &[String], steps: impl IntoIterator<Item = Step>) -> Self {
        self.fix
            .extend(steps.into_iter().map(|step| Step { keeps: keeps.iter().map(safe).collect(), ..step }));
        self
    }

    /// Has the examination repeated before this is reported.
    pub(super) fn if_it_lasts(self) -> Self {
        Self { may_pass: true, ..self }
    }
}

impl Gap {
    pub(super) fn new(checks: &[Check], reason: impl AsRef<str>) -> Self {
        Self { checks: checks.to_vec(), reason: safe(reason), essential: true }
    }
}

/// `text` without credentials in URLs, and without anything that a terminal would act on.
pub(super) fn safe(text: impl AsRef<str>) -> String {
    crate::top::printable(&stdx::gostd::redact::text(text.as_ref()))
}
