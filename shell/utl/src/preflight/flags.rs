//! The flags that a member is started with, as oxetcd takes them.

use config::{Field, Level, Notice};
use node::preflight::{Finding, Grade};

/// What oxetcd's `etcd` would say about `args`; nothing without any.
pub(super) fn findings(args: &[Vec<u8>]) -> Vec<Finding> {
    if args.is_empty() {
        return Vec::new();
    }
    let args: Vec<String> = args.iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect();
    let read_file = |path: &str| std::fs::read_to_string(path).map_err(|error| os::words(&error));
    let (notices, refusal) = match config::parse(&args, &[], &read_file) {
        Ok((_, notices)) => (notices, None),
        Err(failure) => {
            let said = failure.stderr.lines().next().map(str::to_owned);
            let last = failure.notices.last().map(shown);
            (Vec::new(), Some(said.or(last).unwrap_or_default()))
        }
    };
    if let Some(refusal) = refusal {
        return vec![Finding::new(Grade::Obstacle, format!("oxetcd refuses the flags: {refusal}"))];
    }
    let is_about_input =
        |message: &str| ["flag ", "configuration file "].iter().any(|it| message.starts_with(it));
    let odd = notices.iter().filter(|notice| notice.level >= Level::Warn && is_about_input(&notice.message));
    let odd: Vec<Finding> = odd.map(|notice| Finding::new(Grade::Remark, shown(notice))).collect();
    if odd.is_empty() { vec![Finding::new(Grade::Fine, "oxetcd takes the flags")] } else { odd }
}

fn shown(notice: &Notice) -> String {
    let values = notice.fields.iter().map(|(_, field)| match field {
        Field::Text(text) => text.clone(),
        Field::Number(number) => number.to_string(),
    });
    format!("{}: {}", notice.message, values.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, grade: Grade, text: &str) {
        let args: Vec<_> = line.split_whitespace().map(|word| word.as_bytes().to_vec()).collect();
        let found = findings(&args);
        let is_there = found.iter().any(|finding| finding.grade == grade && finding.text.contains(text));
        assert!(is_there, "{line}: {found:?}");
    }

    #[test]
    fn flags_are_judged_as_the_server_does() {
        assert_eq!(findings(&[]), []);
        check("--name m1", Grade::Fine, "takes the flags");
        check("--max-wals x", Grade::Obstacle, "max-wals");
        check("--discovery http://a", Grade::Remark, "deprecated");
        check("--debug", Grade::Remark, "deprecated");
    }
}
