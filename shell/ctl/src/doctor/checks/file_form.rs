//! Gives advice in the form that the members read. A configuration file hides flags, so its keys take their place.
//! The data directory in such a file is filled in.

use super::super::report::{Action, safe};
use super::Exam;
use config::Kind;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Keys,
    /// Members differ, or none has responded.
    Both,
}

pub(super) fn rewrite(exam: &mut Exam) {
    let known = Vec::from_iter(exam.cluster.examined().filter(|member| !member.host.settings.is_empty()));
    let form = match known.iter().filter(|member| member.config_file().is_some()).count() {
        0 if !known.is_empty() => return,
        count if count > 0 && count == known.len() => Form::Keys,
        _ => Form::Both,
    };
    for step in exam.findings.iter_mut().flat_map(|finding| &mut finding.fix) {
        let mut named =
            known.iter().filter(|it| step.action == Some(Action::OnHost) && step.members == [&*it.name]);
        if let (Some(member), None) = (named.next(), named.next())
            && let Some(directory) =
                member.report.map(|it| it.setting("data-dir")).filter(|it| it.starts_with('/'))
        {
            let directory = safe(cli::shell_word(directory));
            step.commands.iter_mut().for_each(|command| *command = command.replace("DATA_DIR", &directory));
        }
    }
    let steps = exam.findings.iter_mut().flat_map(|finding| &mut finding.fix).map(|step| &mut step.text);
    for text in steps.chain(exam.recommendations.iter_mut().map(|it| &mut it.message)) {
        *text = Vec::from_iter(
            text.split(' ').map(|word| with_key(word, form).unwrap_or_else(|| word.to_owned())),
        )
        .join(" ");
    }
}

/// `None` unless `word` is a flag of the server that a file can set.
fn with_key(word: &str, form: Form) -> Option<String> {
    let flag = word.trim_end_matches([',', '.', ';', ':']);
    let (name, value) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
    let known = config::find_flag(name.strip_prefix("--")?)?;
    let (key, punctuation) = (known.file_key?, &word[flag.len()..]);
    match (value.or((known.kind == Kind::Bool).then_some("true")), form) {
        (Some(value), Form::Keys) => Some(format!("`{key}: {value}`{punctuation}")),
        (None, Form::Keys) => Some(format!("`{key}`{punctuation}")),
        (Some(value), Form::Both) => {
            Some(format!("{flag} (in a configuration file, `{key}: {value}`){punctuation}"))
        }
        (None, Form::Both) => None,
    }
}
