//! Reads a transaction, and rejects input with a request that would be lost.

use super::sections::{Line, Section};
use super::{REQUESTS, compare, parse_request, words};
use cli::Failure;
use proto::etcdserverpb as pb;
use std::io::BufRead;
use stdx::gostd::arg::{escape, to_lossy};

/// A transaction as far as the input has it.
#[derive(Debug, Default)]
pub(super) struct Draft {
    request: pb::TxnRequest,
    /// Whether an empty line has ended each of the three sections.
    pub is_complete: bool,
    has_comments: bool,
    has_failure_heading: bool,
    likely_mistakes: Vec<String>,
    line_count: usize,
}

impl Draft {
    /// Reads up to the end of the third section or of the input, and calls `begin` before each section.
    pub(super) fn read(input: &mut impl BufRead, begin: impl Fn(Section)) -> Result<Self, Failure> {
        let mut draft = Self::default();
        for section in Section::ALL {
            begin(section);
            loop {
                let Some(text) = draft.next_line(input)? else { return Ok(draft) };
                match Line::of(&text) {
                    Line::Empty => break,
                    Line::Heading(named) if named != section => {
                        return Err(Failure::input(format!(
                            "line {} is the heading of the {}, but is among the {}; {ONE_EMPTY_LINE}",
                            draft.line_count,
                            named.name(),
                            section.name()
                        )));
                    }
                    line @ (Line::Heading(_) | Line::Comment) => {
                        draft.has_comments = true;
                        draft.has_failure_heading |= line == Line::Heading(Section::Failure);
                    }
                    Line::Item(text) => draft.add(section, text)?,
                }
            }
        }
        draft.is_complete = true;
        Ok(draft)
    }

    /// Examines what follows the third section, which Go's etcdctl ignores.
    pub(super) fn check_rest(&mut self, input: &mut impl BufRead) -> Result<(), Failure> {
        let mut first_ignored = None;
        while let Some(text) = self.next_line(input)? {
            let Line::Item(text) = Line::of(&text) else { continue };
            if is_request(text) || is_comparison(text) {
                return Err(Failure::input(format!(
                    "line {} is after the third empty line, which ends the transaction, so nothing was run; \
                     {ONE_EMPTY_LINE}",
                    self.line_count
                )));
            }
            first_ignored.get_or_insert(self.line_count);
        }
        if let Some(number) = first_ignored {
            cli::warning(format!("ignored the text from line {number} on, which is after the transaction"));
        }
        Ok(())
    }

    /// Rejects a likely mistake, unless Go's etcdctl accepts the input: a script may rely on that.
    pub(super) fn finish(mut self) -> Result<pb::TxnRequest, Failure> {
        let pb::TxnRequest { compare, success, failure } = &self.request;
        let works_with_go = self.is_complete && !self.has_comments;
        if !self.is_complete && success.is_empty() && failure.is_empty() {
            return Err(Failure::input(
                "EOF before any request; write the comparisons, an empty line, and the requests",
            ));
        }
        let has_only_failure = success.is_empty() && !failure.is_empty();
        if compare.is_empty() && !failure.is_empty() {
            let mistake = format!(
                "the requests after the second empty line run only if a comparison fails, and there is none; {ONE_EMPTY_LINE}"
            );
            if has_only_failure {
                return Err(Failure::input(mistake));
            }
            self.likely_mistakes.push(mistake);
        }
        if has_only_failure && !works_with_go && !self.has_failure_heading {
            return Err(Failure::input(
                "all requests are after the second empty line, and run only if a comparison fails; remove an empty line, \
                 or confirm it with the line `# failure` before them",
            ));
        }
        for mistake in self.likely_mistakes {
            if !works_with_go {
                return Err(Failure::input(mistake));
            }
            cli::warning(format!("ignored a likely mistake: {mistake}"));
        }
        Ok(self.request)
    }

    fn add(&mut self, section: Section, text: &str) -> Result<(), Failure> {
        if let Some(mistake) = words::likely_mistake(text).filter(|_| section != Section::Compares) {
            self.likely_mistakes.push(format!("line {}: {mistake}", self.line_count));
        }
        let request = &mut self.request;
        let added = match section {
            Section::Compares => parse_comparison(&to_lossy(text)).map(|it| request.compare.push(it)),
            Section::Success => parse_request(text).map(|it| request.success.push(it)),
            Section::Failure => parse_request(text).map(|it| request.failure.push(it)),
        };
        added.map_err(|failure| {
            let hint = match section {
                Section::Compares if is_request(text) => {
                    "; put an empty line before the requests, even if there is no comparison"
                }
                Section::Success | Section::Failure if is_comparison(text) => {
                    "; comparisons go before the first empty line"
                }
                _ => "",
            };
            Failure { message: failure.message + hint, ..failure }
        })
    }

    fn next_line(&mut self, input: &mut impl BufRead) -> Result<Option<String>, Failure> {
        let mut line = Vec::new();
        if input.read_until(b'\n', &mut line).map_err(Failure::input)? == 0 {
            return Ok(None);
        }
        self.line_count += 1;
        if self.line_count == 1 && matches!(line[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
            return Err(Failure::input("the input is UTF-16; save it as UTF-8"));
        }
        if self.line_count == 1 && !line.ends_with(b"\n") && line.contains(&b'\r') {
            return Err(Failure::input("the lines of the input end with CR alone; save it with LF or CRLF"));
        }
        Ok(Some(escape(&line)))
    }
}

fn parse_comparison(text: &str) -> Result<pb::Compare, Failure> {
    let comparison = compare::parse(text)?;
    if compare::has_rest(text) {
        cli::warning("ignored the text after the value of a comparison; write one comparison per line");
    }
    Ok(comparison)
}

/// By its first word, which may be abbreviated.
fn is_request(text: &str) -> bool {
    let first = text.split_ascii_whitespace().next().unwrap_or(text);
    REQUESTS.root.commands.iter().any(|command| command.name.starts_with(first))
}

fn is_comparison(text: &str) -> bool {
    compare::parse(&to_lossy(text)).is_ok()
}

const ONE_EMPTY_LINE: &str = "put exactly one empty line between the sections, and none within them";

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of comparisons, success requests and failure requests. `?` stands for a comparison.
    fn read(text: &str) -> Result<[usize; 3], Failure> {
        let text = text.replace('?', "mod(\"a\") > \"0\"");
        let mut input = text.as_bytes();
        let mut draft = Draft::read(&mut input, |_| {})?;
        draft.check_rest(&mut input)?;
        draft.finish().map(|it| [it.compare.len(), it.success.len(), it.failure.len()])
    }

    #[test]
    fn the_example_in_the_help_is_accepted() {
        let (_, example) = crate::txn::COMMAND.details.split_once("<<'EOF'\n").unwrap();
        assert_eq!(read(example.split_once("EOF").unwrap().0), Ok([1, 1, 2]));
    }

    #[test]
    fn every_request_arrives_in_its_section() {
        for (text, expected) in [
            ("?\n\nput a 1\n\nput a 2\n\n", [1, 1, 1]),
            ("?\n\nput a 1\n\nput a 2\n", [1, 1, 1]),
            ("?\n\nput a 1\n\nput a 2", [1, 1, 1]),
            ("?\n\nput a 1\n\n", [1, 1, 0]),
            ("?\n\nput a 1\nput b 1", [1, 2, 0]),
            ("?\n\n\nput a 2\n\n", [1, 0, 1]),
            ("?\n\n\n\n", [1, 0, 0]),
            ("\nput a \"open\nput b 1 # note\n\n\n", [0, 2, 0]),
            ("\nput a \"it's # fine\" --prev-kv\nput '#' it's\nput c #", [0, 3, 0]),
            ("\n\n\n", [0, 0, 0]),
            ("\nput a 1\n", [0, 1, 0]),
            ("\nput a 1\n\nget a\n\n", [0, 1, 1]),
            ("  ?  \n \t\n  get a  \n", [1, 1, 0]),
            ("\u{feff}?\r\n\r\nput a 1\r\n\r\nput a 2\r\n", [1, 1, 1]),
            ("\u{feff}\r\nput a 1", [0, 1, 0]),
            ("# failure is rare\n?\n\nput a #1\n  # put b 1\nput c 1\n", [1, 2, 0]),
            ("# compares:\n?\n\n# success requests:\n\n# Failure\nput a 2\n", [1, 0, 1]),
            ("?\n\nput a 1\n\n\n\n\n# done\nexit\n", [1, 1, 0]),
        ] {
            assert_eq!(read(text), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn input_that_would_lose_or_misplace_a_request_is_rejected() {
        for (text, reason) in [
            ("", "EOF before any request"),
            ("?", "EOF before any request"),
            ("?\n\n", "EOF before any request"),
            ("?\n\nput a 1\n\n\nput a 2\n", "line 6 is after the third"),
            ("?\n\n\n\nput a 1", "line 5 is after the third"),
            ("\nput a 1\n\n\nother text\n?\n", "line 6 is after the third"),
            ("\n\nput a 1\n\n", "only if a comparison fails"),
            ("\nput a 1\n\nput b 1\n", "only if a comparison fails"),
            ("?\n\n\nput a 1\n", "remove an empty line"),
            ("?\n\n# then\n\nput a 1\n\n", "remove an empty line"),
            ("\nput a \"two\n# lines\"\n\n\n", "line 2: a quote is not closed"),
            ("?\n\nget a # note\n", "line 3: # is an argument"),
            ("?\r\rput a 1\r", "CR alone"),
            ("put a 1\n", "malformed comparison: put a 1; put an empty line before"),
            ("?\nput a \"f(x)\"\n\n\n\n", "put an empty line before"),
            ("\n?\n\nput a 1\n", "comparisons go before the first empty line"),
            (
                "?\n\nput a 1\n# failure requests (get, put, del):\nput b 1\n",
                "line 4 is the heading of the failure",
            ),
            ("?\n\n\n# success requests:\nput a 1\n", "but is among the failure requests"),
        ] {
            let failure = read(text).unwrap_err();
            assert!(failure.code == 3 && failure.message.contains(reason), "{text:?}: {failure}");
        }
        assert!(Draft::read(&mut &b"\xff\xfe\n\0"[..], |_| {}).unwrap_err().message.contains("UTF-16"));
    }
}
