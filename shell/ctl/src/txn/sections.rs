//! Divides the input of `txn` into its three sections. An empty line ends each.

/// A part of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Compares,
    Success,
    Failure,
}

/// What a line of the input is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// It ends the section.
    Empty,
    Comment,
    /// A comment that names a section, as the prompts do.
    Heading(Section),
    /// A comparison or a request.
    Item(&'a str),
}

impl Section {
    pub(super) const ALL: [Self; 3] = [Self::Compares, Self::Success, Self::Failure];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Compares => "compares",
            Self::Success => "success requests",
            Self::Failure => "failure requests",
        }
    }
}

impl<'a> Line<'a> {
    /// Go's etcdctl rejects a line that begins with `#` or a byte order mark, so neither changes the meaning of its input.
    pub(super) fn of(text: &'a str) -> Self {
        let text = text.trim_start_matches('\u{feff}').trim();
        let Some(comment) = text.strip_prefix('#') else {
            return if text.is_empty() { Self::Empty } else { Self::Item(text) };
        };
        let title = comment.trim_matches(['#', ' ', '\t', ':']).split('(').next().unwrap_or_default();
        match title.trim().to_lowercase().as_str() {
            "compare" | "compares" | "comparisons" => Self::Heading(Section::Compares),
            "success" | "success requests" => Self::Heading(Section::Success),
            "failure" | "failure requests" => Self::Heading(Section::Failure),
            _ => Self::Comment,
        }
    }
}
