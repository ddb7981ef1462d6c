//! `verify`: looks for corruption in a stopped data directory or a snapshot file.

use crate::print::Format;
use crate::{database, member_file};
use cli::{Command, Failure, Flag, Invocation, Progress, print};
use node::offline_check::{self, Check, Verdict};
use os::RealDisk;

pub(crate) const COMMAND: Command = Command {
    name: "verify",
    usage: "<data directory or snapshot file>",
    about: "Checks a stopped data directory or a snapshot file for corruption",
    flags: &[
        member_file::FLAG,
        Flag::text("data-dir", "path of the data directory, instead of the argument"),
        Flag::text("wal-dir", "path of the WAL directory, if it is outside the data directory"),
    ],
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &member_file::apply(invocation)?;
    let given = |name| Some(flags.path(name)).filter(|path| !path.as_os_str().is_empty());
    let path = match (invocation.args.len(), given("data-dir")) {
        (1, None) => invocation.file(0).unwrap_or_default(),
        (0, Some(path)) => path,
        _ => return Err(Failure::arguments("verify requires one data directory or snapshot file")),
    };
    let show = match Format::of(flags)? {
        Format::Simple => text,
        Format::Json => json,
        _ => return Err(Failure::feature("verify supports the output formats simple and json")),
    };
    let (disk, wal_dir, shown) = (RealDisk::new(), given("wal-dir"), path.display());
    let kind =
        path.metadata().map_err(|error| Failure::error(format!("stat {shown}: {}", os::words(&error))))?;
    if !kind.is_file() && !path.join("member").try_exists().unwrap_or(kind.is_dir()) {
        return Err(Failure::error(format!(
            "{shown} is neither a snapshot file nor a directory that contains member/"
        )));
    }
    if kind.is_file() && wal_dir.is_some() {
        return Err(Failure::arguments("--wal-dir applies only to a data directory"));
    }
    let db = if kind.is_dir() { path.join("member/snap/db") } else { path.clone() };
    let _lock = database::lock_shared(&db, flags.duration("timeout"))?;
    let mut phase = ("", Progress::new(""));
    let mut progress = |name, done, total| {
        if phase.0 != name {
            phase = (name, Progress::new(name));
        }
        phase.1.show(done, total);
    };
    let checks = if kind.is_dir() {
        offline_check::data_dir(&disk, &path, wal_dir.as_deref(), &mut progress)
    } else {
        offline_check::snapshot_file(&disk, &path, &mut progress)
    };
    drop(phase);
    print(show(&checks));
    member_file::explain(flags, &text(&checks));
    crate::warn_if_sealed(&db);
    match worst(&checks) {
        Verdict::Verified | Verdict::Partial => Ok(()),
        Verdict::Failed => Err(Failure::error(format!("{shown} could not be verified"))),
        Verdict::Corrupt => Err(Failure::error(format!("{shown} is corrupt"))),
    }
}

fn worst(checks: &[Check]) -> Verdict {
    checks.iter().map(|check| check.verdict).max().unwrap_or(Verdict::Failed)
}

fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Verified => "ok",
        Verdict::Partial => "partial",
        Verdict::Failed => "failed",
        Verdict::Corrupt => "corrupt",
    }
}

fn text(checks: &[Check]) -> String {
    let mut lines = Vec::new();
    for check in checks {
        lines.push(format!("{:8}{}: {}\n", word(check.verdict), check.path.display(), check.detail));
        lines.extend(check.remedy.iter().map(|remedy| format!("        remedy: {remedy}\n")));
    }
    lines.concat()
}

fn json(checks: &[Check]) -> String {
    let string = |name: &str, value: &str| {
        let mut field = format!("\"{name}\":");
        stdx::json::push_string(&mut field, value);
        field
    };
    let object = |check: &Check| {
        let mut fields = vec![
            string("file", &check.path.to_string_lossy()),
            string("status", word(check.verdict)),
            string("detail", &check.detail),
        ];
        fields.extend(check.page.map(|page| format!("\"page\":{page}")));
        fields.extend(check.offset.map(|offset| format!("\"offset\":{offset}")));
        fields.extend(check.remedy.iter().map(|remedy| string("remedy", remedy)));
        format!("{{{}}}", fields.join(","))
    };
    let objects: Vec<_> = checks.iter().map(object).collect();
    format!("{{{},\"checks\":[{}]}}\n", string("status", word(worst(checks))), objects.join(","))
}
