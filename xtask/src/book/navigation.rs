//! Derives the site's navigation from the tables of contents that the repository's READMEs already have.

use super::{Pages, links, parse, site_path};
use anyhow::{Context, ensure};
use pulldown_cmark::{Event, Tag, TagEnd};
use std::collections::BTreeSet;

const HOME: &str = "README.md";
/// The section of [`HOME`] whose tables list the pages.
const MANUAL: &str = "\n## Manual\n";

/// mdBook's `SUMMARY.md`.
///
/// Each table of the manual is a part, named by its first header. A README that they link gets a part of its own
/// after them, with the pages of its directory in the order of its tables. Every page is named by its title.
///
/// # Errors
/// When no table lists a page.
pub(super) fn summary(pages: &Pages) -> anyhow::Result<String> {
    let manual = pages.get(HOME).and_then(|text| text.split_once(MANUAL));
    let (_, manual) = manual.context("README.md has no section \"Manual\"")?;
    let unlisted = pages.keys().map(String::as_str).filter(|page| *page != HOME).collect();
    let mut summary = Summary { pages, unlisted, text: "[Overview](index.md)\n".to_owned() };
    let mut indexes = Vec::new();
    for (part, targets) in tables(HOME, manual.split("\n## ").next().unwrap_or_default()) {
        summary.text += &format!("\n# {part}\n\n");
        for page in targets.into_iter().filter(|page| pages.contains_key(page)) {
            if page.ends_with("/README.md") { indexes.push(page) } else { summary.add(&page, 0) }
        }
    }
    for index in indexes {
        if summary.unlisted.contains(index.as_str()) {
            summary.text += &format!("\n# {}\n\n", title(&pages[&index]));
            summary.add(&index, 0);
        }
    }
    ensure!(
        summary.unlisted.is_empty(),
        "not in the navigation: {}; link each in a table of README.md's manual, or of its directory's README.md",
        Vec::from_iter(summary.unlisted).join(", ")
    );
    Ok(summary.text)
}

struct Summary<'a> {
    pages: &'a Pages,
    unlisted: BTreeSet<&'a str>,
    text: String,
}

impl Summary<'_> {
    /// Lists `page` at its first mention, and below a README the pages of its directory.
    fn add(&mut self, page: &str, depth: usize) {
        if !self.unlisted.remove(page) {
            return;
        }
        let text = &self.pages[page];
        self.text += &format!("{}- [{}]({})\n", "  ".repeat(depth), title(text), site_path(page));
        let Some(directory) = page.strip_suffix("README.md") else { return };
        for child in tables(page, text).into_iter().flat_map(|(_, targets)| targets) {
            let Some(name) = child.strip_prefix(directory) else { continue };
            // A page of a subdirectory belongs below that directory's README.
            if !name.trim_end_matches("/README.md").contains('/') {
                self.add(&child, depth + 1);
            }
        }
    }
}

/// The first header of each table in `text`, which is from `page`, and the files that the table links without an anchor.
fn tables(page: &str, text: &str) -> Vec<(String, Vec<String>)> {
    let (mut tables, mut table) = (Vec::new(), None);
    for event in parse(text) {
        match (event, &mut table) {
            (Event::Start(Tag::Table(_)), _) => table = Some((String::new(), Vec::new())),
            (Event::End(TagEnd::Table), _) => tables.extend(table.take()),
            (Event::Text(text), Some((header, _))) if header.is_empty() => *header = text.into_string(),
            (Event::Start(Tag::Link { dest_url, .. }), Some((_, targets))) => {
                if let Some((target, "")) = links::resolve(page, &dest_url) {
                    targets.push(target);
                }
            }
            _ => {}
        }
    }
    tables
}

fn title(text: &str) -> &str {
    text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or("Untitled")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pages() -> Pages {
        let home = "# x\n| Why |\n|-|\n| [b](b.md) |\n\n## Manual\n\
                    | Start | |\n|-|-|\n| [a](a.md), [i](i/README.md) | see [b](b.md#x) |\n\n\
                    | Use | |\n|-|-|\n| [b](b.md), [a](a.md), [code](sim/README.md) | |\n\n\
                    ## Licence\n| Not |\n|-|\n| [c](c.md) |\n";
        let pages = [
            ("README.md", home),
            ("a.md", "# A `b`\n"),
            ("b.md", "# B\n"),
            ("i/README.md", "# I\n| Page |\n|-|\n| [z](f/z.md) [f](f/README.md) [c](../c.md) [y](y.md) |\n"),
            ("i/f/README.md", "# F\n| Page |\n|-|\n| [z](z.md) |\n"),
            ("i/f/z.md", "# Z\n"),
            ("i/y.md", "# Y\n"),
        ];
        pages.map(|(path, text)| (path.to_owned(), text.to_owned())).into()
    }

    #[test]
    fn the_tables_give_the_order() {
        let expected = "[Overview](index.md)\n\n# Start\n\n- [A `b`](a.md)\n\n# Use\n\n- [B](b.md)\n\n# I\n\n\
                        - [I](i/index.md)\n  - [F](i/f/index.md)\n    - [Z](i/f/z.md)\n  - [Y](i/y.md)\n";
        assert_eq!(summary(&pages()).unwrap(), expected);
    }

    #[test]
    fn an_unlisted_page_is_an_error() {
        let mut pages = pages();
        pages.insert("c.md".to_owned(), "# C\n".to_owned());
        assert!(summary(&pages).unwrap_err().to_string().starts_with("not in the navigation: c.md;"));
    }
}
