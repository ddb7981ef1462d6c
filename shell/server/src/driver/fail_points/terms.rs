//! What happens at a fail point, in the notation of gofail: `2*sleep("100ms")->50%panic`.

use config::GoDuration;
use std::time::Duration;

/// What happens at a point that is reached.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Act {
    Nothing,
    /// Returns this value to the code at the point, which may ignore it.
    Return(String),
    Sleep(Duration),
    Print,
    /// The process exits.
    Panic,
}

/// When a term applies.
#[derive(Clone, Debug, PartialEq)]
enum Limit {
    /// This many more times.
    Times(u64),
    Percent(f64),
}

impl Limit {
    fn allows(&mut self) -> bool {
        match self {
            Self::Times(0) => false,
            Self::Times(left) => {
                *left -= 1;
                true
            }
            Self::Percent(percent) => {
                // Without random numbers from the system nothing happens.
                let drawn = os::entropy::next_u64().unwrap_or(u64::MAX) % 10_000;
                (drawn as f64) < *percent * 100.0
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Term {
    limits: Vec<Limit>,
    act: Act,
}

/// The terms of one point: the first that applies is what happens.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Terms {
    /// The terms as the test wrote them.
    pub text: String,
    /// How many times a term has applied.
    pub count: u64,
    terms: Vec<Term>,
}

impl Terms {
    /// Parses `text`; `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let terms = text.split("->").map(parse_term).collect::<Option<_>>()?;
        Some(Self { text: text.to_owned(), count: 0, terms })
    }

    /// Returns the action of the first term that applies, and counts it.
    pub fn next(&mut self) -> Option<Act> {
        for term in &mut self.terms {
            if term.limits.iter_mut().all(Limit::allows) {
                self.count += 1;
                return Some(term.act.clone());
            }
        }
        None
    }
}

/// Reads `[TIMES* | PERCENT%]... ACT[(VALUE)]`.
fn parse_term(text: &str) -> Option<Term> {
    let (mut limits, mut rest) = (Vec::new(), text);
    while rest.starts_with(|first: char| first.is_ascii_digit()) {
        let end = rest.find(['*', '%'])?;
        let (number, behind) = rest.split_at(end);
        limits.push(if behind.starts_with('*') {
            Limit::Times(number.parse().ok()?)
        } else {
            Limit::Percent(number.parse().ok()?)
        });
        rest = &behind[1..];
    }
    let (name, value) = match rest.split_once('(') {
        Some((name, value)) => (name, value.strip_suffix(')')?),
        None => (rest, ""),
    };
    let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
    let act = match (name, quoted) {
        ("off", _) => Act::Nothing,
        ("panic", _) => Act::Panic,
        ("print", _) => Act::Print,
        ("return", _) => Act::Return(quoted.unwrap_or(value).to_owned()),
        ("sleep", Some(span)) => Act::Sleep(GoDuration::parse(span).ok()?.as_duration()),
        ("sleep", None) => Act::Sleep(Duration::from_millis(value.parse().ok()?)),
        _ => return None,
    };
    Some(Term { limits, act })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, acts: &[Act]) {
        let mut terms = Terms::parse(text).expect("the terms are sound");
        let found: Vec<_> = std::iter::from_fn(|| terms.next()).take(acts.len()).collect();
        assert_eq!(found, acts, "{text}");
        assert_eq!(terms.count, acts.len() as u64);
    }

    #[test]
    fn the_first_term_that_applies_is_what_happens() {
        let nap = || Act::Sleep(Duration::from_millis(1500));
        check("panic", &[Act::Panic, Act::Panic]);
        check("2*sleep(\"1.5s\")->1*off->print", &[nap(), nap(), Act::Nothing, Act::Print, Act::Print]);
        check("1*sleep(1500)", &[nap()]);
        check("0%panic->return(\"no space left\")", &[Act::Return("no space left".into())]);
        check("100%return(true)", &[Act::Return("true".into())]);
        assert_eq!(Terms::parse("1*off").map(|mut terms| (terms.next(), terms.next()).1), Some(None));
    }

    #[test]
    fn malformed_terms_are_refused() {
        for text in
            ["", "5", "5*", "*panic", "explode", "sleep", "sleep(\"1\")", "panic(", "panic->", "1x*off"]
        {
            assert_eq!(Terms::parse(text), None, "{text}");
        }
    }
}
