//! An analysis in each output format.

use super::tally::Counts;
use super::{Analysis, BucketSize};
use crate::log::text as json_string;
use cli::format::Table;
use stdx::text::size_text;

/// Aligned columns, with the names last.
pub(super) fn simple(analysis: &Analysis) -> String {
    for_people(analysis, |rows| {
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..rows[0].len() - 1).map(width).collect();
        let line = |row: &Vec<String>| {
            let figures: String =
                row.iter().zip(&widths).map(|(cell, width)| format!("{cell:>width$}  ")).collect();
            format!("{figures}{}\n", row[widths.len()])
        };
        rows.iter().map(line).collect()
    })
}

pub(super) fn table(analysis: &Analysis) -> String {
    for_people(analysis, |rows| {
        let mut table = Table::new(&rows[0]);
        rows[1..].iter().for_each(|row| table.push(row));
        table.draw()
    })
}

pub(super) fn json(analysis: &Analysis) -> String {
    let counts = |Counts { keys, live_bytes, revisions, total_bytes }: &Counts| {
        format!(
            r#""keys":{keys},"liveBytes":{live_bytes},"revisions":{revisions},"totalBytes":{total_bytes}"#
        )
    };
    let prefix =
        |(name, sum): &(String, Counts)| format!(r#"{{"prefix":{},{}}}"#, json_string(name), counts(sum));
    let bucket = |BucketSize { name, entries, bytes }: &BucketSize| {
        format!(r#"{{"name":{},"entries":{entries},"bytes":{bytes}}}"#, json_string(name))
    };
    let fields = [
        format!(r#""revision":{},"compactRevision":{}"#, analysis.revision, analysis.compact_revision),
        format!(r#""dbSize":{},"dbSizeInUse":{}"#, analysis.size_bytes, analysis.in_use_bytes),
        format!(r#""prefixes":[{}]"#, analysis.prefixes.iter().map(prefix).collect::<Vec<_>>().join(",")),
        format!(r#""more":{{"prefixes":{},{}}}"#, analysis.others.0, counts(&analysis.others.1)),
        format!(r#""total":{{{}}}"#, counts(&analysis.total)),
        format!(r#""buckets":[{}]"#, analysis.buckets.iter().map(bucket).collect::<Vec<_>>().join(",")),
    ];
    format!("{{{}}}\n", fields.join(","))
}

/// `draw` gets a row of headings and the rows under it.
fn for_people(analysis: &Analysis, draw: impl Fn(&[Vec<String>]) -> String) -> String {
    let row = |name: String, Counts { keys, live_bytes, revisions, total_bytes }: Counts| {
        vec![keys.to_string(), size_text(live_bytes), revisions.to_string(), size_text(total_bytes), name]
    };
    let mut prefixes =
        vec![["KEYS", "LIVE SIZE", "REVISIONS", "TOTAL SIZE", "PREFIX"].map(String::from).to_vec()];
    prefixes.extend(analysis.prefixes.iter().map(|(name, counts)| row(name.clone(), *counts)));
    if let (more @ 1.., counts) = analysis.others {
        prefixes.push(row(format!("({more} more)"), counts));
    }
    prefixes.push(row("(total)".to_owned(), analysis.total));

    let mut buckets = vec![["ENTRIES", "SIZE", "BUCKET"].map(String::from).to_vec()];
    let used = analysis.buckets.iter().filter(|bucket| bucket.entries > 0);
    buckets.extend(
        used.map(|bucket| vec![bucket.entries.to_string(), size_text(bucket.bytes), bucket.name.clone()]),
    );

    let compacted = match analysis.compact_revision {
        0 => "never compacted".to_owned(),
        revision => format!("compacted at {revision}"),
    };
    let (in_use, size) = (size_text(analysis.in_use_bytes), size_text(analysis.size_bytes));
    let (revision, prefixes, buckets) = (analysis.revision, draw(&prefixes), draw(&buckets));
    format!("revision {revision}, {compacted}\n{in_use} in use of {size}\n\n{prefixes}\n{buckets}")
}
