//! What a restore with `--config-file` must know of the members' continuous backup.

use crate::member_file;
use archive::{RestoreRecord, Store};
use cli::{Failure, Flags, Progress, shell_word, warn};
use objects::Target;
use types::ClusterId;

/// The highest revision in the archive at the file's `backup-url`; 0 if there is none, or after a warning.
pub(super) fn highest_revision_for_file(flags: &Flags) -> Result<u64, Failure> {
    let Some(url) = member_file::optional_backup_url(flags)? else { return Ok(0) };
    // Without retries, as the archive may be lost with the cluster.
    let read = || -> Result<u64, String> {
        let target = Target::parse(&url)?;
        let store = target.open()?;
        let timelines = archive::timelines(&*store).map_err(|error| error.to_string())?;
        let newest = timelines.iter().map(|timeline| timeline.end().revision).max();
        Ok(highest_revision(&*store, newest.ok_or_else(|| format!("{target} holds no backup"))?))
    };
    Ok(Progress::during("listing the archive", read).unwrap_or_else(|why| {
        warn_of_unchecked("the archive", &why);
        0
    }))
}

/// The highest revision of the restores that `store` has on record, and of its timelines, which reach `newest`.
pub(crate) fn highest_revision(store: &dyn Store, newest: i64) -> u64 {
    let records = RestoreRecord::list(store).unwrap_or_else(|error| {
        warn_of_unchecked("earlier restores", &error.to_string());
        Vec::new()
    });
    records.iter().map(|record| record.revision).fold(newest.unsigned_abs(), u64::max)
}

fn warn_of_unchecked(source: &str, why: &str) {
    Progress::erase();
    warn(format!(
        "Warning: cannot check --bump-revision against the revisions of {source}: {why}. If clients have seen a higher \
         revision than the restored one, their watches miss writes without an error; restart those clients"
    ));
}

/// How `cluster`, which was restored from a snapshot, becomes the owner of the file's archive.
pub(super) fn take_over_steps(flags: &Flags, cluster: ClusterId) -> Option<String> {
    // The restore has read the file already.
    member_file::optional_backup_url(flags).ok()??;
    let file = shell_word(&flags.text(member_file::FLAG.name));
    Some(format!(
        "The cluster will be a guest of its continuous backup, so restores and standbys will not get its writes. Unless this is a \
         drill, start it, look up the last timeline of cluster {cluster}, and take the archive over:\n  \
         etcdutl backup list --config-file {file} -w table\n  \
         etcdutl backup take-over --config-file {file} --timeline TIMELINE"
    ))
}
